"""copy_objects.py <URL of a collection> <CA certificate>: creates the items of the list on standard input, with their status.

The copies have no owners, because the garbage collector would delete them. TOKEN is the bearer token.
"""

import http.client
import json
import os
import ssl
import sys
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

CONNECTIONS = 16
HEADERS = {"Authorization": f"Bearer {os.environ['TOKEN']}", "Content-Type": "application/json"}
URL = urlsplit(sys.argv[1])


def copy(items):
    connection = http.client.HTTPSConnection(URL.netloc, context=ssl.create_default_context(cafile=sys.argv[2]))
    for item in items:
        item["metadata"] = {key: item["metadata"].get(key) for key in ("name", "generateName", "labels", "annotations")}
        for method, path in ("POST", URL.path), ("PUT", f"{URL.path}/{item['metadata']['name']}/status"):
            connection.request(method, path, json.dumps(item).encode(), HEADERS)
            response = connection.getresponse()
            answer = response.read()
            if response.status not in (200, 201):
                raise RuntimeError(f"{method} {path}: {answer.decode()}")


listed = json.load(sys.stdin)["items"]
with ThreadPoolExecutor(CONNECTIONS) as pool:
    list(pool.map(copy, (listed[first::CONNECTIONS] for first in range(CONNECTIONS))))
