"""What wrong clocks must not do, with one voter and with three. Its arguments are the program and a directory."""

import base64
import json
import signal
import subprocess

from fake_time import ACCOUNT, CA_POLICY, DAY, WORK, Case, Cluster, declaration, run, run_all, time_of, until

import databases  # isort: skip

RETENTION_JOBS = ["audit-retention", "history-retention", "journal-retention", "backups"]
USAGE, REFUSED, WARNING = 2, 7, 9
ISSUER_POLICY = """
- !policy
  id: conjur/issuers/db
  annotations: {issuer/type: postgresql, issuer/roles: shop_ro}
  body: [!variable url, !variable username, !variable password]
"""


def run_retention_jobs(node):
    """Returns once each has finished a round that began during this call."""

    def successes():
        jobs = {job["name"]: job["last_success_at"] for job in node.status()["jobs"] if job["member"] == node.name}
        return [time_of(jobs[name]) if jobs.get(name) else 0 for name in RETENTION_JOBS]

    def has_run_since(before):
        node.run("config", "reload")
        return all(now > then + 1 for now, then in zip(successes(), before, strict=True))

    for _ in range(2):
        before = successes()
        until("a round of each job", lambda before=before: has_run_since(before))


def age_by_two_days(cluster):
    for _ in range(2):
        cluster.leave_traces()
        cluster.advance(DAY)
        cluster.confirm_time()


def fast_clock_of_the_leader_deletes_nothing(cluster):
    leader = cluster.leader()
    cluster.set_error(leader, 400 * DAY)
    until("the clock to be noticed", lambda: {"clock-offset", "retention-lagging"} & leader.problems())
    run_retention_jobs(leader)
    leader.run("backup", "create", "--store")
    cluster.set_error(leader, 0)
    cluster.assert_nothing_deleted_early()
    cluster.wait_healthy()


def new_leader_with_a_fast_clock_deletes_nothing(cluster):
    former = cluster.leader()
    fast = next(node for node in cluster.nodes if node != former)
    cluster.set_error(fast, 40 * DAY)
    until("the clock to be noticed", lambda: not fast.is_ready())
    fast.run("backup", "create", "--store")
    former.run("cluster", "transfer-leader", "--to", fast.name)
    run_retention_jobs(fast)
    cluster.set_error(fast, 0)
    cluster.assert_nothing_deleted_early()
    cluster.wait_healthy()


def all_clocks_ahead_delete_nothing_even_after_a_restart(cluster):
    for node in cluster.nodes:
        node.end()
    for node in cluster.nodes:
        cluster.set_error(node, 400 * DAY)
        node.start()
    leader = cluster.leader()
    until("the warning", lambda: "retention-lagging" in leader.problems())
    leader.run("cluster", "confirm-time", cluster.today(), code=REFUSED)
    leader.run("cluster", "confirm-time", "today", code=USAGE)
    run_retention_jobs(cluster.leader())
    for node in cluster.nodes:
        cluster.set_error(node, 0)
    cluster.assert_nothing_deleted_early()
    cluster.wait_healthy()


def backup_from_a_clock_that_was_set_back_displaces_no_daily_backup(cluster):
    def backups():
        return {one["backup"]["index"] for one in json.loads(node.lines("backup", "list")) if one["backup"]}

    (node,) = cluster.nodes
    real = node.run("backup", "create", "--store")[0]["backup"]["index"]
    cluster.advance(DAY)
    cluster.confirm_time()
    cluster.leave_traces()
    node.run("backup", "create", "--store")
    assert real in backups()
    cluster.set_error(node, -DAY)
    until("a backdated backup", lambda: cluster.now() - DAY / 2 > time_of(
        node.run("backup", "create", "--store")[0]["backup"]["made_at"]))
    assert real in backups()
    *older, _ = (node.run("backup", "create", "--store")[0]["backup"]["index"] for _ in range(4))
    assert real in backups() and len(backups() & set(older)) < len(older)
    cluster.set_error(node, 0)
    cluster.wait_healthy()


def short_jump_leaves_no_invalid_certificate(cluster):
    leader = cluster.leader()
    cluster.set_error(leader, 90 * DAY)
    until("the jump to be noticed", lambda: {"clock-offset", "retention-lagging"} & leader.problems())
    run_retention_jobs(leader)
    leader.end(signal.SIGKILL)
    cluster.set_error(leader, 0)
    leader.start()
    for days in [0, 25, 6]:
        cluster.advance(days * DAY)
        for node in cluster.nodes:
            cluster.request("/whoami", at=node)
    cluster.confirm_time()
    cluster.wait_healthy()


def node_whose_clock_makes_logins_fail_is_not_ready(cluster):
    standby = next(node for node in cluster.nodes if node != cluster.leader())
    cluster.set_error(standby, 600)
    until("a failed readiness check", lambda: not standby.is_ready())
    assert all(node.is_ready() for node in cluster.right())
    cluster.set_error(standby, 0)
    until("readiness", standby.is_ready)


def two_voters_that_disagree_pause_and_report_it(cluster):
    leader = cluster.leader()
    stopped = next(node for node in cluster.nodes if node != leader)
    stopped.end()
    cluster.set_error(leader, 400 * DAY)
    until("the warning", lambda: "time-unconfirmed" in leader.problems())
    clock = until("the job's status", lambda: next(
        (job for job in leader.status()["jobs"] if job["name"] == "clock" and job["failing"]), None))
    assert clock["last_error"] and clock["last_success_at"], clock
    stored, _ = leader.run("backup", "create", "--store")
    assert abs(time_of(stored["backup"]["made_at"]) - cluster.now()) < DAY, stored
    cluster.set_error(leader, 0)
    stopped.start()
    cluster.assert_nothing_deleted_early()
    cluster.wait_healthy()


def downtime_delays_deletions_until_the_operator_confirms_the_time(cluster):
    cluster.leave_traces()
    cluster.stop()
    cluster.advance(400 * DAY)
    for node in cluster.nodes:
        node.start()
    leader = cluster.leader()
    until("the warning", lambda: "retention-lagging" in leader.problems())
    leader.run("cluster", "status", "--check", code=WARNING)
    run_retention_jobs(cluster.leader())
    assert set(cluster.written) <= cluster.kept()["audit"]
    # The last traces are dated by the first confirmation.
    for days in [0, 400]:
        cluster.advance(days * DAY)
        cluster.confirm_time()
        cluster.leave_traces()
    cluster.wait_deleted(grace_days=400)
    cluster.wait_healthy()


def slow_clocks_after_a_downtime_do_not_age_data(cluster):
    (node,) = cluster.nodes
    for error in [0, -39 * DAY]:
        node.end()
        cluster.advance(0 if error else 40 * DAY)
        cluster.set_error(node, error)
        node.start()
        if not error:
            cluster.leave_traces()
    # The confirmation of a wrong date stands for the minutes after which the node would date its data by itself.
    node.run("cluster", "confirm-time", cluster.today(node.error), "--after-downtime")
    cluster.set_error(node, 0)
    cluster.confirm_time()
    run_retention_jobs(node)
    cluster.assert_nothing_deleted_early()


def data_of_a_cluster_that_was_founded_with_a_slow_clock_keeps_its_age():
    cluster = Cluster("slow", 1, offset=-400 * DAY)
    cluster.leave_traces()
    cluster.load(CA_POLICY)
    cluster.request(f"/ca/{ACCOUNT}/internal/chain")
    cluster.load("- !delete {record: !policy conjur/internal/ca}")

    def deletion_of_keys():
        cas = json.loads(cluster.request(f"/ca/{ACCOUNT}"))["cas"]
        return [ca["keys_deleted_at"] for ca in cas if ca["name"] == "internal" and ca.get("keys_deleted_at")]

    (planned,) = until("the CA to be missed", deletion_of_keys)
    # This stands for the minutes after which the node would date its data by itself.
    cluster.confirm_time(after_downtime=False)
    before = cluster.kept()
    cluster.advance(400 * DAY)
    until("the warning", lambda: "retention-lagging" in cluster.nodes[0].problems())
    cluster.confirm_time(after_downtime=False)
    cluster.wait_healthy()
    cluster.nodes[0].run("backup", "create", "--store")
    run_retention_jobs(cluster.nodes[0])
    after = cluster.kept()
    assert all(before[kind] <= after[kind] for kind in before), (before, after)
    (postponed,) = deletion_of_keys()
    assert 399 < (time_of(postponed) - time_of(planned)) / DAY < 401
    cluster.leave_traces()
    cluster.advance(400 * DAY)
    cluster.confirm_time()
    cluster.leave_traces()
    cluster.wait_deleted(grace_days=400)
    cluster.stop()


def restart_with_a_fast_clock_deletes_nothing_before_and_while_the_feature_level_is_raised():
    cluster = Cluster("capped", 1, level=14)
    (node,) = cluster.nodes
    cluster.leave_traces()
    until("the saved time", (node.data / "retention-time").exists)
    for level in [14, 15]:
        node.end()
        node.config.write_text(node.config.read_text().replace("level_max = 14", f"level_max = {level}"))
        cluster.set_error(node, 400 * DAY)
        node.start()
        until("the level", lambda level=level: node.status()["level"] == level)
        until("the warning", lambda: "retention-lagging" in node.problems())
        run_retention_jobs(node)
        if level == 14:
            node.run("cluster", "confirm-time", cluster.today(node.error), code=REFUSED)
        cluster.set_error(node, 0)
        cluster.assert_nothing_deleted_early()
    cluster.stop()


def clock_that_is_far_behind_is_named_as_the_cause(cluster):
    node = cluster.nodes[-1]
    node.end()
    cluster.set_error(node, -9000 * DAY)
    node.start()
    assert "clock-behind" in node.problems() and not node.is_ready()
    cluster.set_error(node, 0)
    cluster.request("/whoami", at=node)
    cluster.wait_healthy()


def renewal_waits_for_a_tenth_of_the_lifetime(cluster):
    loaded = cluster.load(CA_POLICY + declaration("eager", "certificate/ttl: P30D, certificate/renew: PT719H59M59S"))
    assert "certificate/renew" in json.dumps(json.loads(loaded)["warnings"]), loaded
    first = cluster.read("app/eager/tls.crt")
    cluster.advance(2 * DAY)
    # Its issuance shows that the job has looked at all declarations at the new time.
    cluster.load(declaration("later"))
    cluster.read("app/later/tls.crt")
    assert cluster.read("app/eager/tls.crt") == first
    cluster.advance(2 * DAY)
    until("the renewal", lambda: cluster.read("app/eager/tls.crt") != first)
    versions = json.loads(cluster.request(f"/resources/{ACCOUNT}/variable/app/eager/tls.crt"))["secrets"]
    assert len(versions) == 2, versions
    cluster.confirm_time()


def external_ca_is_reported_weeks_before_it_expires(cluster):
    def openssl(words, text=None):
        return subprocess.run(["openssl", *words.split()], input=text, cwd=WORK, capture_output=True, check=True).stdout

    cluster.load("- !policy {id: conjur/company/ca, body: [!webservice {annotations: {ca/signed-by: outside}}]}")
    openssl("req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=company -keyout ca.key -out ca.pem"
            " -days 999 -addext keyUsage=critical,keyCertSign,cRLSign")
    (WORK / "ca.ext").write_text("basicConstraints=critical,CA:true\nkeyUsage=critical,keyCertSign,cRLSign\n")
    request = cluster.client("cert", "ca", "request", "company")
    signed = openssl("x509 -req -CA ca.pem -CAkey ca.key -days 40 -extfile ca.ext", request)
    (WORK / "chain.pem").write_bytes(signed + (WORK / "ca.pem").read_bytes())
    cluster.client("cert", "ca", "import", "company", "--chain", WORK / "chain.pem")
    node = cluster.nodes[-1]
    until("the metric", lambda: 'manual_renewal_seconds_left{kind="service-ca"} 3' in cluster.request("/metrics"))
    assert not node.status()["expiring"]
    cluster.advance(11 * DAY)
    until("the warning", lambda: "manual-renewal" in node.problems())
    assert [one["name"] for one in node.status()["expiring"]] == [f"{ACCOUNT}:ca:company"]
    cluster.load("- !delete {record: !policy conjur/company/ca}")
    cluster.confirm_time()
    cluster.wait_healthy()


def token_and_lease_gain_no_lifetime_when_the_clock_is_set_back():
    cluster = Cluster("leases", 1)
    [node] = cluster.nodes
    with databases.server("postgresql-18") as database:
        cluster.load(ISSUER_POLICY)
        for name, ttl in [("long", 3600), ("short", 15)]:
            terms = f"dynamic/issuer: db, dynamic/role: shop_ro, dynamic/ttl: {ttl}"
            cluster.load(f"- !variable {{id: data/dynamic/{name}, annotations: {{{terms}}}}}")
        for name, value in database.issuer_variables().items():
            cluster.write(f"conjur/issuers/db/{name}", value)
        token = cluster.curl(node, f"/authn/{ACCOUNT}/admin/authenticate", "-d", cluster.key).stdout
        header = f'Authorization: Token token="{base64.b64encode(token).decode()}"'
        assert cluster.curl(node, "/whoami", "-H", header).returncode == 0
        long, short = (json.loads(cluster.read(f"data/dynamic/{name}"))["data"] for name in ["long", "short"])

        cluster.set_error(node, -1800)
        assert b"401" in cluster.curl(node, "/whoami", "-H", header).stderr
        until("the revocation", lambda: not database.accepts(**short))
        assert database.accepts(**long)
    cluster.stop()


def main():
    clusters = {"one": Cluster("one", 1), "three": Cluster("three", 3)}
    both, three = list(clusters), ["three"]
    table = [
        (external_ca_is_reported_weeks_before_it_expires, ["one"]),
        (age_by_two_days, both),
        (fast_clock_of_the_leader_deletes_nothing, both),
        (new_leader_with_a_fast_clock_deletes_nothing, three),
        (all_clocks_ahead_delete_nothing_even_after_a_restart, both),
        (backup_from_a_clock_that_was_set_back_displaces_no_daily_backup, ["one"]),
        (node_whose_clock_makes_logins_fail_is_not_ready, three),
        (clock_that_is_far_behind_is_named_as_the_cause, both),
        (two_voters_that_disagree_pause_and_report_it, three),
        (renewal_waits_for_a_tenth_of_the_lifetime, both),
        (short_jump_leaves_no_invalid_certificate, both),
        (slow_clocks_after_a_downtime_do_not_age_data, ["one"]),
        (downtime_delays_deletions_until_the_operator_confirms_the_time, both),
    ]
    cases = [
        Case(case, clusters[size], name=f"{case.__name__}_{size}", needs=[f"age_by_two_days_{size}"][: position > 1])
        for position, (case, sizes) in enumerate(table)
        for size in sizes
    ]
    run_all([
        *cases,
        token_and_lease_gain_no_lifetime_when_the_clock_is_set_back,
        data_of_a_cluster_that_was_founded_with_a_slow_clock_keeps_its_age,
        restart_with_a_fast_clock_deletes_nothing_before_and_while_the_feature_level_is_raised,
    ])


run(main)
