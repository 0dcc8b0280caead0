"""Audit records reach a real syslog-ng by mutual TLS (RFC 5425), even if it was down, killed or stuck, and requests
never wait for it. Also tests a source that splits records at newlines. Runs inside `conclave dev --run`; its arguments
are a directory for files, and `outputs` for the outputs of nodes or `collector` for the collector of the cluster."""

import contextlib
import json
import os
import pathlib
import signal
import subprocess
import sys
import time

import around
import newcomers
from around import ACCOUNT, FOLDER, LOGIN, SECRET, authenticate, by_name, exchange, free_port
from slow_relay import delayed

SCRATCH = pathlib.Path(sys.argv[1])
RECEIVED = SCRATCH / "received.log"
SENDERS = ["n1", "f1"]
PATIENCE_S = 120

CONFIG = """@version: 3.35
options {{ keep-hostname(yes); stats-freq(0); }};
source nodes {{
  syslog(ip("127.0.0.1") port({port}) transport("tls")
    tls(key-file("{folder}/siem.key") cert-file("{folder}/siem.crt") ca-file("{folder}/ca.crt")
        peer-verify(required-trusted)));
}};
source by_lines {{
  network(ip("127.0.0.1") port({lines_port}) transport("tls") flags(syslog-protocol)
    tls(key-file("{folder}/siem.key") cert-file("{folder}/siem.crt") ca-file("{folder}/ca.crt")
        peer-verify(required-trusted)));
}};
destination kept_by_lines {{
  file("{folder}/lines.log" template("${{HOST}} ${{PID}} ${{MSGID}} ${{.SDATA.meta@43868.number}} ${{MESSAGE}}\n"));
}};
log {{ source(by_lines); destination(kept_by_lines); }};
destination kept {{
  file("{folder}/received.log" template("${{PRIORITY}} ${{HOST}} ${{PROGRAM}} ${{PID}} ${{MSGID}} \
${{.SDATA.meta@43868.node}} ${{.SDATA.meta@43868.sequence}} ${{.SDATA.meta@43868.number}} \
${{.SDATA.action@43868.operation}} ${{MESSAGE}}\\n"));
}};
log {{ source(nodes); destination(kept); }};
"""

OUTPUT = """
[[audit.output]]
to = "syslog"
address = "localhost:{port}"
ca_file = "{folder}/{ca}.crt"
certificate_file = "{folder}/node.crt"
key_file = "{folder}/node.key"
"""


def openssl(*words):
    subprocess.run([around.program("openssl"), *words], check=True, capture_output=True)


def authority(name):
    openssl("req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "1",
            "-subj", f"/CN={name}", "-keyout", str(SCRATCH / f"{name}.key"), "-out", str(SCRATCH / f"{name}.crt"))


def certificate(name):
    extension = SCRATCH / f"{name}.ext"
    extension.write_text("subjectAltName=DNS:localhost\nextendedKeyUsage=serverAuth,clientAuth\n")
    openssl("req", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", f"/CN={name}",
            "-keyout", str(SCRATCH / f"{name}.key"), "-out", str(SCRATCH / f"{name}.csr"))
    openssl("x509", "-req", "-in", str(SCRATCH / f"{name}.csr"), "-CA", str(SCRATCH / "ca.crt"),
            "-CAkey", str(SCRATCH / "ca.key"), "-CAcreateserial", "-days", "1", "-extfile", str(extension),
            "-out", str(SCRATCH / f"{name}.crt"))


def until(what, holds):
    return around.until(what, holds, PATIENCE_S)


def read(name, count):
    """Reads a secret several times without errors; returns the request ids."""
    url = by_name()[name]["url"]
    _, token = authenticate(url)
    return {exchange(url, SECRET, token)[0] for _ in range(count)}


def ready(name):
    try:
        read(name, 1)
    except OSError:
        return False
    return True


def configure(name, text):
    """Appends to a node's configuration and kills it, so that the development cluster restarts it."""
    with (FOLDER / name / "conclave.toml").open("a") as file:
        file.write(text)
    pid = by_name()[name]["pid"]
    os.kill(pid, signal.SIGKILL)
    until(f"{name} does not come back", lambda: by_name()[name]["pid"] not in (None, pid))
    until(f"{name} does not serve", lambda: ready(name))


@contextlib.contextmanager
def collector(port, lines_port):
    (SCRATCH / "syslog-ng.conf").write_text(CONFIG.format(port=port, lines_port=lines_port, folder=SCRATCH))
    files = [f"{letter}{SCRATCH}/syslog-ng.{end}" for letter, end in
             [("--persist-file=", "persist"), ("--pidfile=", "pid"), ("--control=", "ctl"), ("--cfgfile=", "conf")]]
    with (SCRATCH / "syslog-ng.out").open("ab") as out:
        process = subprocess.Popen([around.program("syslog-ng"), "--foreground", "--no-caps", "--stderr",
                                    *files], stdout=out, stderr=out)
    try:
        yield process
    finally:
        process.send_signal(signal.SIGCONT)
        process.kill()
        process.wait(10)


def received():
    """The record numbers by request id, and all lines."""
    places, lines = {}, []
    text = RECEIVED.read_text(errors="replace") if RECEIVED.exists() else ""
    for line in text.splitlines():
        words = line.split(" ")
        if len(words) > 8:
            lines.append(line)
            places.setdefault(words[3], set()).add(words[7])
    return places, lines


def received_by_lines():
    """The fields of each complete line from the source that splits at newlines."""
    path = SCRATCH / "lines.log"
    return [line.split(" ", 4) for line in path.read_text().split("\n")[:-1]] if path.exists() else []


def arrive(asked):
    def all_there():
        places, _ = received()
        return all(one in places for one in asked)

    until(f"of {len(asked)} records some are missing", all_there)
    places, _ = received()
    # A record may arrive twice, but there must not be two different records of a request.
    assert all(len(places[one]) == 1 for one in asked)


def prepare():
    preparation = [os.environ.get("CONCLAVE", "conclave"), "variable", "set", "-i", "app/db/password", "-f", "-"]
    subprocess.run(preparation, input=b"s3cret", check=True, stdout=subprocess.DEVNULL)
    for name in ["ca", "stranger"]:
        authority(name)
    for name in ["siem", "node"]:
        certificate(name)


def is_failing(on):
    return "audit-collector" in newcomers.conclave("cluster", "status", on=on).stdout


def leader_keeps_reporting_the_outage():
    """Only a change of leader may interrupt the report, because the job then starts again."""
    leader = newcomers.leader()
    if leader is None:
        return False

    def leadership():
        status = newcomers.status(on=leader)
        return status["part"], status["term"]

    before = leadership()
    if not is_failing(leader):
        return False
    is_steady = all(is_failing(leader) for _ in range(20))
    assert is_steady or leadership() != before, f"the report ends while {leader} is {before}"
    return is_steady


def wait_until_chained(asked, on):
    def is_chained():
        trail = newcomers.done("audit", "query", "--operation", "fetch", "--output", "json", on=on)
        return all(one in trail for one in asked)

    until("the records are not in the chain", is_chained)


def cluster_collector():
    port, lines_port = free_port(), free_port()
    ca = (SCRATCH / "ca.crt").read_text()
    # The leader presents the cluster certificate.
    trusted = ca + pathlib.Path(around.CERT).read_text()
    (SCRATCH / "ca.crt").write_text(trusted)
    for refused in [str(SCRATCH / "ca.crt"), " " + ca + (SCRATCH / "ca.key").read_text()]:
        run = newcomers.conclave("config", "set", "audit.collector_ca", refused)
        assert run.returncode != 0 and "PRIVATE" not in run.stdout + run.stderr, run
    for refused in ["localhost", "tls://localhost:6514"]:
        assert "6514" in newcomers.conclave("config", "set", "audit.collector", refused).stderr
    settings = SCRATCH / "collector.toml"
    settings.write_text(f'[audit]\ncollector = "localhost:{port}"\ncollector_ca = """\n{ca}"""\n')
    with collector(port, lines_port):
        newcomers.done("config", "apply", settings)
        until("the leader does not connect", lambda: read("f1", 1) and received()[1])
        arrive(read("f1", 20))

    lost = until("there is no leader", newcomers.leader)
    others = [name for name in ["n1", "n2", "n3", "f1"] if name != lost]
    asked = read(lost, 20)
    wait_until_chained(asked, others[0])
    # This collector completes each handshake, and then refuses the cluster certificate.
    (SCRATCH / "ca.crt").write_text(ca)
    with collector(port, lines_port):
        until("status does not name the job", leader_keeps_reporting_the_outage)
    (SCRATCH / "ca.crt").write_text(trusted)
    newcomers.hand_over(lost)
    around.kill_for_good(by_name()[lost])
    until("nobody else leads", lambda: newcomers.leader() not in (None, lost))
    newcomers.done("cluster", "remove", lost, on=others[0])
    for name in others:
        asked |= read(name, 20)
    with collector(port, lines_port):
        arrive(asked)
        until("the job keeps failing", lambda: not is_failing(others[0]))
    numbers = {int(line.split(" ")[7]) for line in received()[1]}
    assert numbers == set(range(min(numbers), max(numbers) + 1)), sorted(numbers)
    hosts = {line.split(" ")[1] for line in received()[1] if line.split(" ")[3] in asked}
    assert len(hosts) == 4 and hosts > set(others), hosts
    print(f"none of {len(numbers)} records is missing")
    check_resending("f1", min(numbers) - 1, port, lines_port)
    check_slow_resending(others[0], port, lines_port)
    check_restore(others[0], port, lines_port)


def check_resending(on, last, port, lines_port):
    """The records up to `last` precede the first collector, so only this command sends them."""
    command = ["audit", "resend", "--from", "2", "--to", str(last - 1)]

    def early_numbers():
        return {number for line in received()[1] if (number := int(line.split(" ")[7])) <= last}

    failed = newcomers.conclave(*command, on=on)
    assert failed.returncode == 1 and f"--from 2 --to {last - 1}" in failed.stderr, "the collector is down"
    with collector(port, lines_port):
        refused = newcomers.conclave("audit", "resend", "--from", "999999", on=on)
        assert refused.returncode == newcomers.REFUSED and "999999" in refused.stderr, refused
        newcomers.done(*command, on=on)
        until("records are not sent again", lambda: early_numbers() == set(range(2, last)))
        until("no record names the range", lambda: any(f" 2 to {last - 1} " in line for line in received()[1]))
        assert any("began to send" in line for line in received()[1]), "an interrupted resend would leave no record"


def check_slow_resending(on, port, lines_port):
    """All records fit into the buffers at once, and the collector then needs longer than one deadline to read them."""

    def newest():
        return json.loads(newcomers.done("audit", "verify", "--output", "json", on=on))["chain"]["last"]

    first, url = newest(), by_name()[on]["url"]
    last = first + 2000
    around.set_up(url, "".join(f"- !variable bulk/{number}\n" for number in range(last - first)), {}, [])
    until("the records are not in the chain", lambda: newest() >= last)
    with collector(port, lines_port), delayed(f"127.0.0.1:{port}", 0, rate=60_000) as address:
        newcomers.done("config", "set", "audit.collector", address.replace("127.0.0.1", "localhost"), on=on)
        newcomers.done("audit", "resend", "--from", first, "--to", last, on=on)
        until("records are missing", lambda: set(range(first, last + 1)) <= {
            int(line.split(" ")[7]) for line in received()[1]})
    newcomers.done("config", "set", "audit.collector", f"localhost:{port}", on=on)


def check_restore(on, port, lines_port):
    """A restored cluster delivers the records that the collector had not received at the time of the backup."""
    asked, backup = read(on, 20), newcomers.SCRATCH / "cluster.backup"
    wait_until_chained(asked, on)
    newcomers.done("backup", "create", "--out", backup, on=on)
    newcomers.done("config", "unset", "audit.collector", on=on)
    newcomers.blank("restored")
    newcomers.done("restore", backup, "--backup-key-file", FOLDER / on / "master.key", on="restored")
    with collector(port, lines_port), newcomers.serving("restored"):
        arrive(asked)
        until("the record of the restore is missing", lambda: any(
            line.split(" ")[8] == "restore" for line in received()[1]))


def node_outputs():
    port, lines_port = free_port(), free_port()
    for name in SENDERS:
        configure(name, OUTPUT.format(port=port, folder=SCRATCH, ca="ca"))
    lines = SCRATCH / "n2.log"
    by_lines = OUTPUT.format(port=lines_port, folder=SCRATCH, ca="ca") + 'framing = "lines"\n'
    configure("n2", f'{by_lines}\n[[audit.output]]\nto = "file"\npath = "{lines}"\n')
    # A collector with an untrusted certificate gets nothing.
    configure("n3", OUTPUT.format(port=port, folder=SCRATCH, ca="stranger"))

    # The collector is not running yet.
    asked = {name: read(name, 20) for name in [*SENDERS, "n2", "n3"]}
    sent = asked["n1"] | asked["f1"]
    with collector(port, lines_port) as process:
        arrive(sent)
        # The collector is killed while it receives records.
        for name in SENDERS:
            sent |= read(name, 20)
        process.kill()
        process.wait(10)
        for name in SENDERS:
            sent |= read(name, 20)
    with collector(port, lines_port) as process:
        arrive(sent)
        # The collector accepts connections but reads nothing; requests must not slow down.
        process.send_signal(signal.SIGSTOP)
        for name in SENDERS:
            start = time.monotonic()
            sent |= read(name, 100)
            print(f"100 reads on {name} beside a stuck collector: {time.monotonic() - start:.1f} s")
        process.send_signal(signal.SIGCONT)
        arrive(sent)
        checkpoint = "the cluster's checkpoints are missing"
        until(checkpoint, lambda: any(" audit-checkpoint " in line for line in received()[1]))
        until("the records of n2 are missing", lambda: asked["n2"] <= {words[1] for words in received_by_lines()})

    places, kept = received()
    fetched = [line.split(" ", 9) for line in kept if line.split(" ")[3] in sent and " fetch " in line]
    assert fetched, kept[:3]
    makers = {}
    for priority, host, program, _, msgid, node, sequence, number, operation, message in fetched:
        assert (priority, program, msgid, operation) == ("info", "conjur", "fetch", "fetch"), kept[:3]
        assert host in SENDERS and int(sequence) > 0 and int(number) > 0, (host, sequence, number)
        assert makers.setdefault(host, int(node)) == int(node), (node, host)
        assert message == f"{ACCOUNT}:user:{LOGIN} fetched {ACCOUNT}:variable:app/db/password", message
    assert sorted(makers) == sorted(SENDERS) and len(set(makers.values())) == 2, makers
    assert not asked["n3"] & set(places), "an untrusted collector received records"
    until("the file lacks records", lambda: all(one in lines.read_text() for one in asked["n2"]))
    split = received_by_lines()
    assert all(words[0] == "n2" and int(words[3]) > 0 for words in split), split[:3]
    print(f"{len(sent)} records came to syslog-ng")


try:
    prepare()
    {"outputs": node_outputs, "collector": cluster_collector}[sys.argv[2]]()
except BaseException:
    print((SCRATCH / "syslog-ng.out").read_text(errors="replace")[-4000:], file=sys.stderr)
    raise
