"""Cases in which a KMS is down or refuses the credentials of a node."""

import os
from pathlib import Path

from harness import secret_file, until
from sealed_node import REFUSED, Node
from transit import Transit, openbao


def node_waits_for_its_kms():
    with openbao() as bao:
        node = Node("waiting", Transit(bao)).found()
        bao.stop()
        node.assert_serves_the_secret()
        node.kill()
        reason = node.start_sealed()
        assert bao.url in reason, reason
        bao.start()
        until("the KMS answers that it is sealed", lambda: node.status()["sealed_reason"] != reason)
        bao.unseal()
        node.wait_until_unsealed()
        node.assert_serves_the_secret()
        node.kill()


def token_file_is_read_for_each_attempt_and_has_no_fallback(name, service):
    node = Node(name, service, "web-identity")
    node.run("cluster", "init")
    expired = service.workload_token
    service.token_file.unlink()
    service.requests.clear()
    reason = node.start_sealed()
    assert str(service.token_file) in reason, reason
    assert not service.requests, service.requests

    service.replace_workload_token(write=False)
    secret_file(expired, service.token_file)
    until("the refusal is reported", lambda: service.refusals and node.status()["sealed_reason"] != reason)
    assert node.status()["sealed"]
    service.replace_workload_token()
    node.wait_until_unsealed()
    node.kill()
    assert set(service.callers) == {"web-identity"}, service.callers
    assert not any(token[:40] in node.log.read_text() for token in [expired, service.workload_token])


def short_token_is_kept_alive_and_its_end_is_announced(bao):
    transit, node = Transit(bao), Node("renewal")
    node.use(transit, "token")
    node.found().wait_for_warning(False)
    transit.replace_token(period="12s")
    node.check_now()
    token, renewals = transit.token_file.read_text().strip(), set()

    def has_outlived_its_period():
        renewals.add(transit.call("auth/token/lookup", token=token)["data"].get("last_renewal_time"))
        return len(renewals - {None}) > 3

    until("the token has been renewed four times", has_outlived_its_period)
    node.wait_for_warning(False)
    transit.replace_token(ttl="1h", explicit_max_ttl="1h")

    def is_announced():
        # A renewal in the second of the token's creation is not capped yet.
        node.check_now()
        return node.problems().get("unseal-failing") == "warning"

    until("the end of the token is announced", is_announced)
    node.kill()


def revoked_credential_causes_only_a_warning(bao):
    transit, node = Transit(bao), Node("revoked")
    store = node.home / "store"
    store.mkdir()
    node.common_settings += f'[backup]\nto = "{store}"\nkey_file = "{secret_file("07" * 32)}"\n'
    node.use(transit, "token")
    node.found().wait_for_warning(False)
    token = transit.token_file.read_text().strip()
    transit.revoke_token()
    node.check_now()
    node.wait_for_warning(True)

    node.assert_serves_the_secret()
    stored = node.run("backup", "create", "--store")[0]["name"]
    assert stored in [entry["name"] for entry in node.run("backup", "list")[0]]
    file = node.home / "revoked.backup"
    assert "cannot obtain its master key" in node.run("backup", "create", "--out", file)[1]

    transit.replace_token()
    node.check_now()
    node.wait_for_warning(False)
    assert node.run("backup", "verify", "--deep", file)[0]["intact"]
    node.kill()
    assert token not in node.log.read_text()


def rejected_secret_id_does_not_lock_the_role(bao):
    transit = Transit(bao)
    path, settings = f"auth/{transit.path('approle')}", transit.sources["approle"]
    transit.call(f"sys/{path}/tune", user_lockout_config={"lockout_threshold": "2"})
    node = Node("lockout", transit, "approle").found()
    # That check could also send the next secret ID, and the reload would then allow a second attempt.
    node.wait_for_first_check()
    secret_file("not-registered", settings["credentials_file"])
    node.check_now()
    # The warning follows several failed checks.
    node.wait_for_warning(True)
    other = transit.call(f"{path}/role/node/secret-id")["data"]["secret_id"]
    assert transit.call(f"{path}/login", role_id=settings["role_id"], secret_id=other)["auth"]
    transit.call(f"{path}/role/node/custom-secret-id", secret_id="not-registered")
    node.check_now()
    node.wait_for_warning(False)

    node.kill()
    secret_file("wrong", settings["credentials_file"])
    assert "lockout" in node.start_sealed()
    secret_file(other, settings["credentials_file"])
    node.wait_until_unsealed()
    node.kill()


def shares_are_discarded_after_ten_minutes():
    node = Node("impatient").found()
    first, second, *_ = node.run("keys", "recovery", "create", "--out", node.home / "shares")[0]["files"]
    node.kill()
    (node.home / "master.key").unlink()
    clock, usual = secret_file("+0\n"), node.environment
    node.environment = (usual or os.environ) | {
        "LD_PRELOAD": str(next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))),
        "FAKETIME_TIMESTAMP_FILE": str(clock),
        "FAKETIME_NO_CACHE": "1",
        "FAKETIME_DONT_FAKE_MONOTONIC": "0",
        "_RJEM_MALLOC_CONF": "background_thread:false",
    }
    node.start_sealed()
    node.environment = usual
    node.run("unseal", "--share", first)
    secret_file("+400\n", clock)
    assert node.run("unseal", "--share", second)[0]["accepted"] == [1, 2]
    # The time counts from the latest share.
    secret_file("+800\n", clock)
    node.run("unseal", "--share", first, code=REFUSED)
    secret_file("+1100\n", clock)
    until("the shares are discarded", lambda: node.status() and "discarded" in node.log.read_text())
    assert node.run("unseal", "--share", first)[0]["accepted"] == [1]
    node.kill()
