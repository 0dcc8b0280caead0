"""The nodes of the cluster that a script runs in. `conclave dev` starts those again that a script kills."""

import json
import os
import signal
import time

from mesh import Mesh
from waiting import until


def nodes():
    with open(os.path.join(os.environ["CONCLAVE_DEV_DIR"], "nodes.json"), encoding="utf-8") as file:
        return json.load(file)


def wait(what, condition, seconds=60):
    return until(what, condition, seconds)


def leader():
    return next((node for node in nodes() if node["part"] == "leader"), None)


def others_of(name):
    return [node for node in nodes() if node["name"] != name]


def kill_leader():
    """Returns the node that was killed."""
    killed = wait("a leader", leader)
    os.kill(killed["pid"], signal.SIGKILL)
    return killed


def wait_back(killed):
    """Until a killed node is back, and one of the nodes leads."""
    def are_up():
        found = nodes()
        if any(node["pid"] == killed["pid"] for node in found):
            return False
        parts = [node["part"] for node in found]
        return parts.count("leader") == 1 and all(
            node["pid"] and node["part"] in ("leader", "standby", "follower") for node in found)
    wait("all nodes", are_up)


def configure_anywhere(config, provider="consul", seconds=60):
    """As an operator does while nodes fail: tries one after the other until one takes it."""
    end = time.monotonic() + seconds
    while True:
        for node in nodes():
            try:
                answer = Mesh(node["url"]).configure(config, provider)
            except OSError as error:
                reason = error
                continue
            if answer.status == 200:
                return
            reason = f"{answer.status} {answer.text}"
        assert time.monotonic() < end, reason
        time.sleep(0.1)
