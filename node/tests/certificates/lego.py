"""Proofs of names for lego, and its renewals (cases 25 to 27 and 37)."""

import os
import subprocess
import urllib.error
import urllib.request

import go_clients
import policy
from server import ACCOUNT, wait

# The addresses of all names, with ports 80 and 443 for the proofs.
HOST = "127.0.1.5"
MANAGEMENT = HOST + ":8055"
admin, web, db, stranger = policy.load()


def dns_server():
    """The server under test asks it, too, by the same variable."""
    unused = [f"-{name}=" for name in ("http01", "https01", "tlsalpn01", "doh", "defaultIPv6")]
    return go_clients.running(
        "pebble-challtestsrv", *unused, "-defaultIPv4", HOST, "-management", MANAGEMENT,
        "-dnsserver", os.environ["CONCLAVE_ACME_DNS_SERVER"], stdout=subprocess.DEVNULL)


def is_up():
    try:
        urllib.request.urlopen(f"http://{MANAGEMENT}/", timeout=5)
    except urllib.error.HTTPError:
        return True
    except OSError:
        return False
    return True


def certificates_for(name):
    answer = admin.call("GET", f"/certificates/{ACCOUNT}?name={name}")
    assert answer.status == 200, answer.text
    return answer.json["certificates"]


if __name__ == "__main__":
    binding = web.call("POST", f"/acme/{ACCOUNT}/bindings", {})
    assert binding.status == 201, binding.text
    with dns_server():
        wait("the DNS server", is_up)
        go_clients.run("clients", "acme", env={
            "BINDING_ID": binding.json["kid"], "BINDING_KEY": binding.json["hmac_key"],
            "CHALLENGE_HOST": HOST, "DNS_MANAGEMENT_URL": f"http://{MANAGEMENT}"})
    if os.environ.get("CONCLAVE_CASE", "") in ("", "file on port 80 proves a name"):
        assert len(certificates_for("file.corp.example")) == 1
    assert not certificates_for("wrong-file.corp.example") + certificates_for("wrong-tls.corp.example")
