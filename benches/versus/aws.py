"""One signed request for the door for AWS KMS (Signature Version 4). `wrk` can repeat it for 5 minutes."""

from __future__ import annotations

import base64
import configparser
import hashlib
import hmac
import json
from datetime import datetime

import wrk

REGION = "us-east-1"


def encrypt(host: str, credentials: str, key: str, plaintext: bytes, now_utc: datetime) -> wrk.Request:
    """`credentials` is the text of a credentials file. The request has no id, so each copy is a new use."""
    profiles = configparser.ConfigParser(interpolation=None)
    profiles.read_string(credentials)
    profile = profiles[profiles.sections()[0]]
    body = json.dumps({"KeyId": key, "Plaintext": base64.b64encode(plaintext).decode()})
    time = f"{now_utc:%Y%m%dT%H%M%SZ}"
    # Sorted by name. wrk adds its own headers unless they are spelled like this.
    headers = {
        "Content-Type": "application/x-amz-json-1.1",
        "Host": host,
        "X-Amz-Date": time,
        "X-Amz-Target": "TrentService.Encrypt",
    }
    names = ";".join(headers).lower()
    lines = [f"{name.lower()}:{value}" for name, value in headers.items()]
    canonical = "\n".join(["POST", "/", "", *lines, "", names, _sha256(body)])
    scope = f"{time[:8]}/{REGION}/kms/aws4_request"
    signature = f"AWS4{profile['aws_secret_access_key']}".encode()
    for part in (*scope.split("/"), f"AWS4-HMAC-SHA256\n{time}\n{scope}\n{_sha256(canonical)}"):
        signature = hmac.digest(signature, part.encode(), "sha256")
    headers["Authorization"] = (
        f"AWS4-HMAC-SHA256 Credential={profile['aws_access_key_id']}/{scope}, "
        f"SignedHeaders={names}, Signature={signature.hex()}"
    )
    return wrk.Request("/", body, headers, only_200=True)


def _sha256(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()
