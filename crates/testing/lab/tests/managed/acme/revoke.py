"""revoke.py <directory URL> <CA file> <chain> <key>: revokes a certificate with its own P-256 key (RFC 8555, 7.6)."""

import base64
import json
import ssl
import subprocess
import sys
import urllib.request

directory_url, ca_file, chain, key = sys.argv[1:]
client = urllib.request.build_opener(
    urllib.request.ProxyHandler({}),
    urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=ca_file)),
)


def openssl(*arguments, given=b""):
    return subprocess.run(["openssl", *arguments], input=given, stdout=subprocess.PIPE, check=True).stdout


def encoded(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def signature(message):
    """JWS wants the two integers of an ECDSA signature in 32 bytes each, and openssl writes them in DER."""
    der = openssl("dgst", "-sha256", "-sign", key, given=message.encode())
    first_end = 4 + der[3]
    integers = der[4:first_end], der[first_end + 2 :]
    return b"".join(int.from_bytes(one, "big").to_bytes(32, "big") for one in integers)


directory = json.load(client.open(directory_url))
point = openssl("pkey", "-in", key, "-pubout", "-outform", "DER")[-64:]
header = {
    "alg": "ES256",
    "jwk": {"kty": "EC", "crv": "P-256", "x": encoded(point[:32]), "y": encoded(point[32:])},
    "nonce": client.open(directory["newNonce"]).headers["Replay-Nonce"],
    "url": directory["revokeCert"],
}
request = {"certificate": encoded(openssl("x509", "-in", chain, "-outform", "DER"))}
protected, payload = (encoded(json.dumps(part).encode()) for part in (header, request))
body = {"protected": protected, "payload": payload, "signature": encoded(signature(f"{protected}.{payload}"))}
client.open(
    urllib.request.Request(directory["revokeCert"], json.dumps(body).encode(), {"Content-Type": "application/jose+json"})
)
