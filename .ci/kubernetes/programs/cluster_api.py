"""Calls the Kubernetes API from a pod, as its service account."""

import json
import os
import ssl
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any

ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
Json = dict[str, Any]


def send(method: str, path: str, body: object = None, media_type: str = "json") -> Json:
    """Returns the response, which is empty if an object to read or delete is missing. Other failures raise an OSError."""
    url = f"https://{os.environ['KUBERNETES_SERVICE_HOST']}:{os.environ['KUBERNETES_SERVICE_PORT']}{path}"
    headers = {"Authorization": f"Bearer {(ACCOUNT / 'token').read_text()}", "Content-Type": f"application/{media_type}"}
    request = urllib.request.Request(url, None if body is None else json.dumps(body).encode(), headers, method=method)
    trust = ssl.create_default_context(cafile=ACCOUNT / "ca.crt")
    # This is the default from Python 3.13 on.
    trust.verify_flags |= ssl.VERIFY_X509_STRICT
    try:
        with urllib.request.urlopen(request, timeout=40, context=trust) as response:
            return dict(json.load(response))
    except urllib.error.HTTPError as error:
        if error.code == 404 and method in ("GET", "DELETE"):
            return {}
        raise OSError(f"{method} {path}: {error.read().decode()}") from None
