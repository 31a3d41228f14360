#!/usr/bin/env python3
"""Follows one key through its life in a real cloud: real.py TARGET

Needs `conclave` as an admin and user of the target's keyring, a running bridge, and `aws`, `az` or `gcloud` with the right to use keys.
The target must be added with --without-approvals. At the end, the script orders the deletion of its copies. Their originals stay."""

import base64
import json
import os
import subprocess
import sys
import tempfile
import time

PATIENCE_S = 600


def run(*command: str, given: bytes = b"") -> bytes:
    return subprocess.run(command, input=given, capture_output=True, check=True).stdout


def aws(copy: dict, verb: str, option: str, field: str, data: bytes, *more: str) -> bytes:
    with tempfile.NamedTemporaryFile(buffering=0) as file:
        file.write(data)
        key = ["--region", copy["id"].split(":")[3], "--key-id", copy["id"]]
        return base64.b64decode(json.loads(run("aws", "kms", verb, *key, option, f"fileb://{file.name}", *more, "--output", "json"))[field])


def at_aws(copy: dict, verb: str, data: bytes) -> bytes:
    return aws(copy, verb, *(("--plaintext", "CiphertextBlob") if verb == "encrypt" else ("--ciphertext-blob", "Plaintext")), data)


def at_azure(copy: dict, verb: str, data: bytes) -> bytes:
    """A ciphertext of Azure does not name its version, so this one has the version's id before it."""
    key, value = (copy["id"], base64.b64encode(data).decode()) if verb == "encrypt" else data.decode().split()
    answer = json.loads(run("az", "keyvault", "key", verb, "--id", key, "--algorithm", "RSA-OAEP-256", "--value", value, "--output", "json"))
    return f"{answer['kid']} {answer['result']}".encode() if verb == "encrypt" else base64.b64decode(answer["result"])


def at_google(copy: dict, verb: str, data: bytes) -> bytes:
    return run("gcloud", "kms", verb, "--key", copy["id"], "--plaintext-file", "-", "--ciphertext-file", "-", given=data)


def has_our_material(cloud: str, copy: dict, sealed: bytes) -> bool:
    """At Azure, the original opens a ciphertext of the copy. Elsewhere, both make the same code."""
    if cloud == "azure":
        return run("conclave", "asymmetric-decrypt", copy["key"], given=base64.b64decode(sealed.split()[1])) == b"version 4"
    if cloud == "google":
        key_ring, _, key = copy["id"].partition("/cryptoKeys/")
        _, project, _, region, _, key_ring = key_ring.split("/")
        place = ["--project", project, "--location", region, "--keyring", key_ring, "--key", key, "--version", copy["versions"][0]["id"]]
        code = run("gcloud", "kms", "mac-sign", *place, "--input-file", "-", "--signature-file", "-", given=b"check")
    else:
        code = aws(copy, "generate-mac", "--message", "Mac", b"check", "--mac-algorithm", "HMAC_SHA_256")
    return code.hex() in run("conclave", "mac", copy["key"], given=b"check").decode()


def until(what: str, look):
    """Clouds show a change late."""
    end = time.monotonic() + PATIENCE_S
    print(what, end=": ", flush=True)
    while not (found := look()):
        if time.monotonic() > end:
            sys.exit("FAILED. Does the bridge run? See `conclave cloud diff`")
        time.sleep(2)
    print("ok")
    return found


def live(target: str, pushed: list[str]) -> None:
    def listed() -> dict:
        return json.loads(run("conclave", "cloud", "list", "--target", target, "--output", "json"))

    def settled(key: str, state: str) -> dict | None:
        return next((it for it in listed()["keys"] if it["key"] == key and it["state"] == state and not it["differences"]), None)

    def push(algorithm: str) -> str:
        key = f"{target.split('/')[0]}/check-{os.urandom(4).hex()}"
        run("conclave", "key", "create", key, "--exportable", "--algorithm", algorithm)
        run("conclave", "cloud", "push", key, "--to", target)
        pushed.append(key)
        return key

    def opens(sealed: bytes) -> bytes | None:
        try:
            return use(copy, "decrypt", sealed)
        except subprocess.CalledProcessError:
            return None

    cloud = listed()["targets"][0]["cloud"]
    use = {"aws": at_aws, "azure": at_azure, "google": at_google}[cloud]
    key, sealed = push("rsa-oaep-3072" if cloud == "azure" else "aes-256-gcm"), []
    for version in range(1, 5):
        if version > 1:
            run("conclave", "key", "rotate", key)
        copy = until(f"version {version} of {key} arrives", lambda: settled(key, "enabled"))
        sealed.append(use(copy, "encrypt", b"version %d" % version))
    other = key if cloud == "azure" else push("hmac-sha-256")
    shown = until(f"{other} arrives", lambda: settled(other, "enabled"))
    until("the cloud has our material", lambda: has_our_material(cloud, shown, sealed[-1]))
    # Each push shows that the retirement has stopped the cloud, and not an expired token.
    for options, state in [((), "disabled"), (("--delete",), "deleting")]:
        run("conclave", "cloud", "retire", key, "--from", target, *options)
        until(f"the copy is {state}, and opens nothing", lambda: settled(key, state) and not any(map(opens, sealed)))
        run("conclave", "cloud", "push", key, "--to", target)
        until("after a push, it opens all four ciphertexts", lambda: [opens(it) for it in sealed] == [b"version %d" % it for it in range(1, 5)])


if __name__ == "__main__":
    if len(sys.argv) != 2 or sys.argv[1].startswith("-"):
        sys.exit(__doc__)
    keys = []
    try:
        live(sys.argv[1], keys)
    except subprocess.CalledProcessError as error:
        sys.exit(f"FAILED: {' '.join(error.cmd[:3])}: {error.stderr.decode()}")
    finally:
        if keys:
            subprocess.run(["conclave", "cloud", "retire", *keys, "--from", sys.argv[1], "--delete"], check=False)
