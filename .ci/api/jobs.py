"""Lists jobs with the client that openapi-python-client generates."""

import os
import ssl
from pathlib import Path

from roost_client import AuthenticatedClient
from roost_client.api.jobs import list_jobs

client = AuthenticatedClient(
    base_url=os.environ["API"],
    token=Path("token").read_text().strip(),
    verify_ssl=ssl.create_default_context(cafile="ca.crt"),
)
for job in list_jobs.sync(client=client):
    print(job.name, job.count)
