"""An old client of ACME, Debian's certbot, whose every request goes to another voter, by HAProxy (case 24)."""

import contextlib
import json
import os
import socket
import subprocess
import tempfile

import policy
from server import ACCOUNT, call, certificates, free_port, program, run_all, sans, wait

CONFIGURATION = """
global
    log stdout format raw local0 info
defaults
    mode http
    log global
    log-format "%s %ST %HM %HU"
    timeout connect 5s
    timeout client 60s
    timeout server 60s
frontend all
    bind 127.0.0.1:{port} ssl crt {site}
    default_backend voters
backend voters
    balance roundrobin
    default-server ssl ca-file {ca} verify required verifyhost localhost
"""

admin, web, db, stranger = policy.load()
# Nobody owns the name of one's own machine, so the balancer can have a certificate for it.
admin.load("""
- !webservice
  id: conjur/internal/ca/local
  annotations: {ca/ip: 127.0.0.1}
- !permit {role: !host app/web, privileges: [issue], resource: !webservice conjur/internal/ca/local}
""")


def voters():
    with open(os.path.join(os.environ["CONCLAVE_DEV_DIR"], "nodes.json"), encoding="utf-8") as file:
        return [node["url"] for node in json.load(file)]


@contextlib.contextmanager
def balancer(work):
    """Gives its URL, and a function for the requests so far: place, status, method, path."""
    answer = call("POST", "/v1/internal/issue/local", {"ip_sans": "127.0.0.1"}, {"X-Vault-Token": web.vault_token()})
    assert answer.status == 200, answer.text
    data, port = answer.json["data"], free_port()
    site, file, log = (os.path.join(work, name) for name in ("site.pem", "haproxy.cfg", "requests"))
    with open(site, "w", encoding="ascii") as out:
        out.write("\n".join([data["certificate"], data["issuing_ca"], data["private_key"], ""]))
    servers = [f"    server n{number} {url.split('//')[1].replace('localhost', '127.0.0.1')}\n"
               for number, url in enumerate(voters())]
    with open(file, "w", encoding="ascii") as out:
        out.write(CONFIGURATION.format(port=port, site=site, ca=os.environ["CONJUR_CERT_FILE"]) + "".join(servers))

    def requests():
        with open(log, encoding="utf-8") as lines:
            return [line.split() for line in lines if line.startswith("n")]
    with open(log, "wb") as out, subprocess.Popen([program("haproxy"), "-f", file], stdout=out, stderr=out) as process:
        try:
            wait("HAProxy", lambda: socket.socket().connect_ex(("127.0.0.1", port)) == 0)
            yield f"https://127.0.0.1:{port}", requests
        finally:
            process.terminate()


def certbot_meets_no_bad_nonce_if_each_request_goes_to_another_voter():
    bound = web.call("POST", f"/acme/{ACCOUNT}/bindings", {}).json
    with tempfile.TemporaryDirectory() as work, balancer(work) as (url, requests):
        roots = os.path.join(work, "roots.pem")
        with open(roots, "w", encoding="ascii") as file:
            file.write(call("GET", f"/ca/{ACCOUNT}/internal/chain").text)
        done = subprocess.run([program("old-certbot"), "certonly", "--server",
                               f"{url}/acme/{ACCOUNT}/internal/plain/directory", "--standalone", "--non-interactive",
                               "-d", "a.corp.example", "--agree-tos", "-m", "web@corp.example", "--eab-kid",
                               bound["kid"], "--eab-hmac-key", bound["hmac_key"], "--config-dir", work, "--work-dir",
                               work, "--logs-dir", work], capture_output=True, text=True, check=False, timeout=100,
                              env={**os.environ, "REQUESTS_CA_BUNDLE": roots})
        assert done.returncode == 0, done.stdout + done.stderr
        with open(os.path.join(work, "live/a.corp.example/fullchain.pem"), encoding="ascii") as file:
            assert sans(certificates(file.read())[0]) == ["a.corp.example"]
        found = wait("the log of the balancer", lambda: len(lines := requests()) >= 8 and lines)
        places = [place for place, *_ in found]
        assert len(found) >= 8 and len(set(places)) == 3, found
        assert all(one != other for one, other in zip(places, places[1:])), found
        assert all(status[0] == "2" for _, status, *_ in found), found


if __name__ == "__main__":
    run_all([certbot_meets_no_bad_nonce_if_each_request_goes_to_another_voter])
