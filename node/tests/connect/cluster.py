"""The CA of the mesh while nodes fail, in a cluster of three voters and a follower. Argument: OpenBao's program."""

import os
import signal
import sys
import time

from mesh import DEFAULTS, Mesh, run_all, verify
from nodes import configure_anywhere, kill_leader, nodes, wait, wait_back
from openbao import Bao
from own_root import make_root

ROOTS, LEAF = "/v1/connect/ca/roots", "/v1/agent/connect/ca/leaf/"

Mesh().wait_ready()


def everywhere(path):
    """What each node answers."""
    return {node["name"]: Mesh(node["url"]).get(path).body for node in nodes()}


def all_nodes_give_the_same_and_sign_after_the_leader_is_killed():
    roots = Mesh().get(ROOTS).body
    configuration = Mesh().configuration()
    killed = kill_leader()
    start = time.monotonic()
    others = [Mesh(node["url"]) for node in nodes()
              if node["role"] == "voter" and node["name"] != killed["name"]]

    def sign():
        return next((answer for one in others
                     if (answer := one.get(LEAF + "after-the-kill")).status == 200), None)
    leaf = wait("a new certificate", sign).json
    print(f"a certificate was signed {time.monotonic() - start:.1f} s after the kill")
    wait_back(killed)
    assert set(everywhere(ROOTS).values()) == {roots}
    assert Mesh(nodes()[0]["url"]).configuration() == configuration
    assert verify(leaf["CertPEM"], [Mesh(nodes()[0]["url"]).active_root()["RootCert"]]) is None
    assert len(set(everywhere(LEAF + "after-the-kill").values())) == 1, "one certificate, one key"


def a_rotation_goes_on_under_the_next_leader():
    life = 8
    any_node = Mesh(nodes()[0]["url"])
    short = {**DEFAULTS, "LeafCertTTL": f"{life}s", "SkipValidate": True}
    for _ in range(2):
        # The first of the two has signed only certificates that end soon.
        old = any_node.active_root()
        root, key = make_root(any_node.domain)
        rotated = time.monotonic()
        configure_anywhere({**short, "RootCert": root, "PrivateKey": key})
    roots = any_node.get(ROOTS).body
    wait_back(kill_leader())
    any_node = Mesh(nodes()[0]["url"])
    after_the_kill = any_node.get(ROOTS).body
    if time.monotonic() < rotated + 2 * life - 2:
        assert after_the_kill == roots, "both roots, and what leads from one to the other"
    wait("the old root goes",
         lambda: all(root["ID"] != old["ID"] for root in any_node.roots()), 2 * life + 60)
    assert time.monotonic() > rotated + 2 * life - 2, "not before its certificates have ended"
    configure_anywhere({**DEFAULTS, "RootCert": root, "PrivateKey": key})


def a_follower_gives_certificates_while_all_voters_are_down():
    [follower] = [node for node in nodes() if node["role"] == "follower"]
    voters = [node["pid"] for node in nodes() if node["role"] == "voter"]
    follower = Mesh(follower["url"])
    any_voter = Mesh(nodes()[0]["url"])
    leaf = any_voter.leaf("web")
    # Until the certificate arrives, the follower responds with an error in plain text.
    wait("the follower has it", lambda: (answer := follower.get(LEAF + "web")).status == 200 and answer.json == leaf)
    roots = follower.get(ROOTS).body
    for pid in voters:
        os.kill(pid, signal.SIGSTOP)
    try:
        assert follower.leaf("web") == leaf
        assert follower.get(ROOTS).body == roots
        answer = follower.get(LEAF + "never-asked-for")
        assert answer.status >= 500 and answer.text, answer.text
    finally:
        for pid in voters:
            os.kill(pid, signal.SIGCONT)
    wait("voters sign again", lambda: any_voter.get(LEAF + "later").status == 200)


def the_intermediate_of_a_vault_is_kept_by_the_next_leader():
    bao = Bao(sys.argv[1])
    try:
        configure_anywhere({**DEFAULTS, "Address": bao.url, "Token": bao.token,
                            "RootPKIPath": "root", "IntermediatePKIPath": "inter"}, "vault")
        root = Mesh(nodes()[0]["url"]).active_root()
        wait_back(kill_leader())
        time.sleep(2)
        assert Mesh(nodes()[0]["url"]).active_root() == root
        leaf = Mesh(nodes()[0]["url"]).leaf("signed-by-vault")
        assert verify(leaf["CertPEM"], [root["RootCert"]], strict=False) is None
    finally:
        bao.stop()


run_all([all_nodes_give_the_same_and_sign_after_the_leader_is_killed,
         a_rotation_goes_on_under_the_next_leader,
         a_follower_gives_certificates_while_all_voters_are_down,
         the_intermediate_of_a_vault_is_kept_by_the_next_leader])
