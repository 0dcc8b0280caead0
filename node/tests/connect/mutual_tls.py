"""Two services speak mutual TLS, written with Consul's Go module, while their root changes again and again and the
leader is killed. Arguments: the Go program, OpenBao's program, how many rotations, how often the leader is killed."""

import os
import random
import sys
import threading
import time

from cryptography.hazmat.primitives.asymmetric import rsa

from go_services import GoServices
from mesh import DEFAULTS, Mesh
from nodes import configure_anywhere, kill_leader, nodes, wait_back
from openbao import Bao
from own_root import make_root

GO_PROGRAM, BAO_PROGRAM = sys.argv[1:3]
ROTATIONS, KILLS = int(sys.argv[3]), int(sys.argv[4])
SEED = int(os.environ.get("CONCLAVE_TEST_SEED", "1"))

mesh = Mesh().wait_ready()
chance = random.Random(SEED)


def configurations(bao, domain):
    """Own roots, a Vault, and the cluster's own, in turn."""
    number = 0
    while True:
        number += 1
        root, key = make_root(domain)
        yield "consul", {**DEFAULTS, "RootCert": root, "PrivateKey": key}
        yield "vault", {**DEFAULTS, "Address": bao.url, "Token": bao.token,
                        "RootPKIPath": f"root-{number}", "IntermediatePKIPath": f"inter-{number}"}
        yield "consul", DEFAULTS
        root, key = make_root(domain, rsa.generate_private_key(65537, 2048))
        yield "consul", {**DEFAULTS, "RootCert": root, "PrivateKey": key}


def kill_later(killed):
    time.sleep(chance.uniform(0, 1.5))
    killed.append(kill_leader())


def main():
    bao = Bao(BAO_PROGRAM)
    with GoServices(GO_PROGRAM, mesh.token, nodes()) as services:
        try:
            roots = set()
            wanted = configurations(bao, mesh.domain)
            for number in range(ROTATIONS):
                provider, config = next(wanted)
                killed = []
                killer = threading.Thread(target=kill_later, args=(killed,))
                # Kills are spread over the rotations.
                is_killed = number * KILLS // ROTATIONS != (number + 1) * KILLS // ROTATIONS
                start = time.monotonic()
                if is_killed:
                    killer.start()
                configure_anywhere(config, provider)
                if is_killed:
                    killer.join()
                    wait_back(killed[0])
                roots.add(Mesh(nodes()[0]["url"]).active_root()["ID"])
                services.wait_for(handshakes=100 * (number + 1), jobs=10 * (number + 1))
                print(f"rotation {number + 1} to {provider}: {time.monotonic() - start:.1f} s"
                      f"{', leader killed' if is_killed else ''}", flush=True)
            time.sleep(1)
        finally:
            bao.stop()
    found = services.report
    assert not found["faults"], f"{len(found['faults'])} faults, seed {SEED}"
    assert len(roots) == ROTATIONS
    assert found["handshakes"] > 100 * ROTATIONS and found["jobs"] > 10 * ROTATIONS


main()
