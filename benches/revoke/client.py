"""The client of both systems. It encrypts once, and decrypts until it is stopped.

hvac reads VAULT_ADDR, VAULT_TOKEN and VAULT_CACERT. Each line is a request's start, its end, and its answer.
"""

import base64
import json
import time

import hvac
import requests

PLAINTEXT = base64.b64encode(b"a secret").decode()

transit = hvac.Client(timeout=30).secrets.transit
ciphertext = transit.encrypt_data("versus", PLAINTEXT)["data"]["ciphertext"]
while True:
    start = time.monotonic()
    try:
        plaintext = transit.decrypt_data("versus", ciphertext)["data"]["plaintext"]
        answer = "DECRYPTED" if plaintext == PLAINTEXT else "wrong plaintext"
    except (hvac.exceptions.VaultError, requests.RequestException) as error:
        answer = f"{type(error).__name__}: {' '.join(getattr(error, 'errors', None) or [])}"
    print(json.dumps([start, time.monotonic(), answer]), flush=True)
    time.sleep(0.2)
