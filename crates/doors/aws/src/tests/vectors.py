"""Prints vectors.json: requests that botocore has signed. Run it with botocore installed."""

import datetime
import json
from unittest import mock

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

CREDENTIALS = Credentials("cvc1.00112233445566778899aabbccddeeff.app", "a secret for tests")
NOW = datetime.datetime(2026, 2, 28, 23, 58, 0)
BODY = '{"KeyId": "alias/MyApp", "Plaintext": "aGk="}'


def sign(params=None, extra=(), region="eu-west-1"):
    request = AWSRequest("POST", "https://kms.example:8200/", data=BODY.encode(), params=params)
    headers = [("X-Amz-Target", "TrentService.Encrypt"), ("Content-Type", "application/x-amz-json-1.1"), *extra]
    for name, value in headers:
        request.headers.add_header(name, value)
    with mock.patch("botocore.auth.get_current_datetime", return_value=NOW):
        SigV4Auth(CREDENTIALS, "kms", region).add_auth(request)
    headers = [("Host", "kms.example:8200"), *request.headers.items()]
    uri = request.prepare().url.removeprefix("https://kms.example:8200").replace("+", "%20")
    return {"uri": uri, "headers": [f"{name}:{value}" for name, value in headers], "body": BODY}


print(json.dumps({
    "plain": sign(),
    "query": sign(params=[("b", "2"), ("a-b", "x y/\u00e9~"), ("a", "2"), ("a", "1"), ("empty", "")]),
    "repeated": sign(extra=[("X-Note", "  b   c "), ("X-Note", "a")], region="cn-north-1"),
    "unsigned-payload": sign(extra=[("X-Amz-Content-SHA256", "UNSIGNED-PAYLOAD")]),
}, indent=2))
