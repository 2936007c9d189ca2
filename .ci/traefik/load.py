"""Sends requests until a file appears, and exits with 1 if one failed or a version of a job never answered.

Usage: load.py ADDRESS:PORT FILE LAST_VERSION HOST...
"""

import sys
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from http.client import HTTPConnection, HTTPException
from pathlib import Path

CLIENTS_PER_HOST = 3
REQUEST_TIMEOUT_SECONDS = 10
RUN_TIMEOUT_SECONDS = 3600
FAILURES_SHOWN = 10


@dataclass
class Results:
    """The outcomes of the requests to one host name."""

    versions: list[str] = field(default_factory=list)
    failures: list[str] = field(default_factory=list)


def send_requests(address: str, host: str, finished: Path, results: Results) -> None:
    """Sends one request after another on a connection that stays open. No request is repeated."""
    connection = HTTPConnection(address, timeout=REQUEST_TIMEOUT_SECONDS)
    deadline = time.monotonic() + RUN_TIMEOUT_SECONDS
    while not finished.exists() and time.monotonic() < deadline:
        try:
            connection.request("GET", "/", headers={"Host": host})
            response = connection.getresponse()
            body = response.read().decode()
            if response.status == 200:
                results.versions.append(body)
                continue
            failure = f"status {response.status}"
        except (OSError, HTTPException) as error:
            connection.close()
            failure = repr(error)
        results.failures.append(f"{time.strftime('%X')} {failure}")
        time.sleep(0.05)


def report(host: str, results: Results, last_version: int) -> bool:
    """Prints the results of a host name, and returns whether it passed."""
    lost = len(results.failures)
    print(f"{host}: {lost} of {lost + len(results.versions)} requests lost")
    for failure in results.failures[:FAILURES_SHOWN]:
        print(f"  {failure}")
    missing = sorted({str(version) for version in range(1, last_version + 1)} - set(results.versions))
    if missing:
        print(f"  these versions never answered: {', '.join(missing)}")
    return not lost and not missing


def main() -> int:
    """Runs the clients, and returns the exit code."""
    address, finished, last_version, *hosts = sys.argv[1:]
    results = {host: Results() for host in hosts}
    with ThreadPoolExecutor(len(hosts) * CLIENTS_PER_HOST) as pool:
        clients = [pool.submit(send_requests, address, host, Path(finished), results[host]) for host in hosts * CLIENTS_PER_HOST]
    for client in clients:
        client.result()
    verdicts = [report(host, results[host], int(last_version)) for host in hosts]
    return 0 if all(verdicts) else 1


if __name__ == "__main__":
    sys.exit(main())
