"""Tests that voters move to new addresses: one at a time behind HAProxy, whose names for them change in DNS, and all at
once. Its arguments are the program and a directory."""

import contextlib
import json
import signal
import socket
import subprocess
import threading
import types

from machines import ACCOUNT, WORK, Client, Load, Machine, free_port, intact, leads, level, run, until

from toolbox import program  # isort: skip

addresses = {}


def serve_names(server):
    """Answers queries for IPv4 addresses from `addresses`."""
    while True:
        query, client = server.recvfrom(512)
        end = query.index(b"\0", 12) + 5
        address = addresses.get(query[13:13 + query[12]].decode())
        is_known = address is not None and query[end - 4:end - 2] == b"\0\1"
        answer = b"\xc0\x0c\0\1\0\1\0\0\0\1\0\4" + socket.inet_aton(address) if is_known else b""
        header = query[:2] + b"\x81\x80\0\1\0" + bytes([is_known]) + b"\0\0\0\0"
        server.sendto(header + query[12:end] + answer, client)


def place(machine, subnet, discovery=()):
    """Writes the configuration of a machine at its address in a subnet."""
    ip = addresses[machine.name] = f"127.0.{subnet}.{machine.name[1]}"
    machine.peer = f"{ip}:{machine.ports[0]}"
    machine.url = f"https://{machine.name}.conclave.test:{machine.ports[1]}"
    machine.config.write_text(
        f'[node]\nname = "{machine.name}"\ndata = "data"\nmaster_key_file = "master.key"\ndisk_reserve_mb = 64\n'
        f'[peer]\nlisten = "{machine.peer}"\ndiscovery_addresses = {json.dumps(discovery)}\n'
        f'[api]\nlisten = "{ip}:{machine.ports[1]}"\nurl = "{machine.url}"\nproxy_protocol_from = ["127.0.0.0/8"]\n'
        '[tls]\nnames = ["localhost"]\n'
        "[raft]\nheartbeat_ms = 100\nelection_min_ms = 600\nelection_max_ms = 1200\n")


def new_machine(name):
    machine = Machine(name)
    machine.ports = free_port(), free_port()
    place(machine, 1)
    return machine


def wait_until_recorded(voters):
    expected = sorted(machine.peer for machine in voters)
    for machine in voters:
        until(f"the addresses on {machine.name}",
              lambda on=machine: sorted(one["peer_address"] for one in on.status()["members"]) == expected)
    level(voters)


def server_states():
    with socket.socket(socket.AF_UNIX) as admin:
        admin.connect(str(WORK / "haproxy.sock"))
        admin.sendall(b"show stat -1 4 -1\n")
        rows = [line.split(",") for line in admin.makefile() if "," in line]
    return {row[1]: (row[17], row[36], row[4]) for row in rows}


@contextlib.contextmanager
def balancer(voter):
    names = socket.socket(type=socket.SOCK_DGRAM)
    names.bind(("127.0.0.1", 0))
    threading.Thread(target=serve_names, args=(names,), daemon=True).start()
    port, file = free_port(), WORK / "haproxy.cfg"
    options = ["--bind", f"127.0.0.1:{port}", "--nameserver", f"127.0.0.1:{names.getsockname()[1]}"]
    generated = voter.run("cluster", "haproxy", *options)[0]["configuration"]
    # The machine's own resolver must not be asked for these names.
    file.write_text(generated.replace("init-addr libc,none", "init-addr none"))
    environment = {"RUN_AS": "", "ADMIN_SOCKET": str(WORK / "haproxy.sock")}
    with subprocess.Popen([program("haproxy"), "-f", file], env=environment) as process:
        try:
            until("HAProxy's socket", (WORK / "haproxy.sock").exists)
            yield types.SimpleNamespace(url=f"https://localhost:{port}")
        finally:
            process.terminate()


def wait_until_served(machine):
    until(lambda: f"{machine.name} in {server_states()}", lambda: server_states()[machine.name][:2] == ("UP", "L7OK"))


def move_one_at_a_time(voters, admin, front):
    load = Load(admin, admin, [front, front], [front], b"moving")
    for machine in voters:
        machine.run("cluster", "drain")
        until("the drain", lambda name=machine.name: server_states()[name][0] != "UP" and server_states()[name][2] == "0")
        machine.end()
        place(machine, 2)
        machine.start()
        wait_until_served(machine)
    print(f"{load.end()} rounds of requests, and none failed")
    wait_until_recorded(voters)


def move_all_at_once(voters, admin, front):
    admin.write(front.url, b"before the move")
    cluster_id = voters[0].status()["cluster_id"]
    for machine in voters:
        machine.end(signal.SIGKILL)
        place(machine, 3)
    for machine in voters:
        place(machine, 3, [voter.peer for voter in voters])
        machine.start()
    wait_until_recorded(voters)
    assert admin.read(front.url) == b"before the move"
    admin.write(front.url, b"after the move")

    # The log has the new addresses, so the setting is no longer needed.
    for machine in voters:
        machine.end()
        place(machine, 3)
    for machine in voters:
        machine.start()
    assert admin.read(front.url) == b"after the move"
    assert voters[0].status()["cluster_id"] == cluster_id


def wrong_address_is_refused(voters):
    machine = voters[2]
    machine.end()
    machine.config.write_text(machine.config.read_text().replace("[peer]", f'[peer]\nadvertise = "127.0.4.3:{machine.ports[0]}"'))
    machine.start()
    for node in (machine, voters[0]):
        until("the warning", lambda on=node: "move-failing" in json.dumps(on.status()))
    wait_until_recorded(voters)


def main():
    voters = [new_machine(name) for name in ("n1", "n2", "n3")]
    founded, _ = voters[0].run("cluster", "init", "--account", ACCOUNT)
    voters[0].start()
    until("leadership", lambda: leads(voters[0]))
    for machine in voters[1:]:
        machine.run("cluster", "join", "--seed", voters[0].seed(machine))
        machine.start()
    level(voters)
    admin = Client(founded["root_certificate"], "admin", founded["account"]["api_key"])
    with balancer(voters[0]) as front:
        for machine in voters:
            wait_until_served(machine)
        admin.ask(front.url, f"/policies/{ACCOUNT}/policy/root", b"- !variable app/password", admin.token(front.url))
        move_one_at_a_time(voters, admin, front)
        move_all_at_once(voters, admin, front)
    wrong_address_is_refused(voters)
    until("six moves in the audit trail", lambda: len(intact(voters[0], "move-member")) == 6)


run(main)
