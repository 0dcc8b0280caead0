"""Prints the event stream at a URL with httpx-sse, as one JSON object per line."""

import json
import os
import sys

import httpx
from httpx_sse import connect_sse

headers = json.loads(os.environ["HEADERS"])
with httpx.Client(timeout=30) as client, connect_sse(client, "GET", sys.argv[1], headers=headers) as source:
    for message in source.iter_sse():
        print(json.dumps({"event": message.event, "id": message.id, "data": message.json()}), flush=True)
