"""Vault's API with its Python client (cases 15 to 18 and 22)."""

import datetime
import os
import subprocess
import tempfile

import hvac
from cryptography import x509
from hvac import exceptions

import policy
from server import ACCOUNT, URL, call, certificates, csr, new_key, program, run_all, sans, verify, wait

admin, web, db, stranger = policy.load()


def client(token=None, **more):
    return hvac.Client(url=URL, token=token, verify=os.environ["CONJUR_CERT_FILE"], **more)


def login(host=web, **more):
    found = client(**more)
    answer = found.auth.approle.login(role_id=host.login, secret_id=host.key)
    assert answer["auth"]["lease_duration"] == 3600 and answer["auth"]["renewable"], answer
    return found


def refusal(kind, function, **arguments):
    try:
        answer = function(**arguments)
    except kind as error:
        return str(error)
    raise AssertionError(f"no {kind.__name__}: {answer}")


def sign(vault, role="web", **arguments):
    request = csr(new_key(), dns=arguments.pop("dns", ["a.corp.example"]), **arguments.pop("more", {}))
    return vault.secrets.pki.sign_certificate(role, request, None, extra_params=arguments, mount_point="internal")


def certificate_with_its_chain_comes_in_vaults_form():
    vault = login()
    answer = sign(vault, dns=["a.corp.example", "b.corp.example"], more={"ips": ["10.1.2.3"]})
    data = answer["data"]
    leaf, = certificates(data["certificate"])
    assert sans(leaf) == ["10.1.2.3", "a.corp.example", "b.corp.example"]
    assert len(data["ca_chain"]) == 2 and data["issuing_ca"] == data["ca_chain"][0]
    assert verify(data["certificate"] + "\n" + data["issuing_ca"] + "\n", data["ca_chain"][1] + "\n") is None
    assert data["expiration"] == int(leaf.not_valid_after_utc.timestamp())
    assert data["serial_number"].replace(":", "") == f"{leaf.serial_number:032x}"
    assert answer["warnings"] is None


def names_and_roles_that_policy_does_not_give_are_refused_by_name():
    vault = login()
    text = refusal(exceptions.InvalidRequest, sign, vault=vault, dns=["a.corp.example", "evil.example"])
    assert "subject alternate name evil.example not allowed by this role" in text, text
    assert "unknown role: none" in refusal(exceptions.InvalidRequest, sign, vault=vault, role="none")
    text = refusal(exceptions.Forbidden, sign, vault=login(stranger))
    assert "permission denied" in text, text
    refusal(exceptions.InvalidRequest, sign, vault=vault, dns=["*.a.corp.example"], role="plain")
    sign(vault, dns=["*.a.corp.example"])


def names_that_must_be_proven_are_signed_by_acme_alone():
    answer = call("POST", "/v1/internal/sign/proven", {"csr": csr(new_key(), ["a.corp.example"])},
                  {"X-Vault-Token": web.vault_token()})
    assert answer.status == 400 and "require ACME domain validation" in answer.text, answer.text


def bad_logins_tokens_and_paths_have_vaults_codes():
    text = refusal(exceptions.InvalidRequest, client().auth.approle.login, role_id=web.login, secret_id="wrong")
    assert "invalid role or secret ID" in text, text
    refusal(exceptions.Forbidden, sign, vault=client("hvs.none"))
    refusal(exceptions.Forbidden, sign, vault=client())
    answer = call("GET", "/v1/internal/nothing", headers={"X-Vault-Token": login().token, "X-Vault-Request": "true"})
    assert answer.status == 403 and "no secrets engine" in answer.json["errors"][0], answer.text
    vault = login()
    assert vault.auth.token.lookup_self()["data"]["ttl"] > 3500
    assert vault.auth.token.renew_self()["auth"]["lease_duration"] <= 3600
    token = vault.token
    vault.auth.token.revoke_self()
    for spelling in (token, token + "=="):
        refusal(exceptions.Forbidden, sign, vault=client(spelling))


def command_line_of_openbao_logs_in_issues_and_reads() -> None:
    def bao(*arguments: str, token: str = "") -> str:
        environment = {"BAO_ADDR": URL, "BAO_CACERT": os.environ["CONJUR_CERT_FILE"], "BAO_TOKEN": token,
                       "HOME": tempfile.gettempdir()}
        return subprocess.run([program("bao"), *arguments], env=environment, stdout=subprocess.PIPE, text=True,
                              check=True).stdout
    token = bao("write", "-field=token", "auth/approle/login", f"role_id={web.login}", f"secret_id={web.key}")
    serial = bao("write", "-field=serial_number", "internal/issue/web", "common_name=cli.corp.example", token=token)
    assert serial in bao("list", "internal/certs", token=token)
    leaf, = certificates(bao("read", "-field=certificate", f"internal/cert/{serial}", token=token))
    assert sans(leaf) == ["cli.corp.example"]


def asterisk_in_the_id_of_a_host_is_no_pattern() -> None:
    host = admin.load("""
- !host "app/*"
- !permit {role: !host "app/*", privileges: [sign], resource: !webservice conjur/internal/ca/workload}
""")["app/*"]
    refusal(exceptions.InvalidRequest, sign, vault=login(host), role="workload", dns=[],
            more={"uris": ["spiffe://corp.example/app/web"]})


def tokens_of_logins_count_for_vaults_api_alone():
    token = login().token
    assert call("GET", "/whoami", headers={"Authorization": f"Bearer {token}"}).status == 401


def static_token_works_until_the_key_changes():
    vault = client(db.vault_token())
    assert sign(vault)["data"]["certificate"]
    login_path = f"/authn/{ACCOUNT}/api_key?role=host:app/db"
    assert admin.call("PUT", login_path).status == 200
    refusal(exceptions.Forbidden, sign, vault=vault)


def long_lives_are_cut_with_a_warning():
    answer = sign(login(), ttl="8760h")
    leaf, = certificates(answer["data"]["certificate"])
    left = leaf.not_valid_after_utc - datetime.datetime.now(datetime.UTC)
    assert 29 <= left.days <= 30 and "longer than the profile" in answer["warnings"][0], answer["warnings"]
    short, = certificates(sign(login(), ttl=600)["data"]["certificate"])
    assert short.not_valid_after_utc - datetime.datetime.now(datetime.UTC) <= datetime.timedelta(minutes=10)


def key_and_certificate_are_made_together():
    vault = login()
    answer = vault.secrets.pki.generate_certificate(
        "web", "a.corp.example", {"alt_names": "b.corp.example", "ip_sans": "10.0.0.9", "ttl": "10m"},
        mount_point="internal")
    data = answer.json()["data"] if hasattr(answer, "json") else answer["data"]
    leaf, = certificates(data["certificate"])
    assert sans(leaf) == ["10.0.0.9", "a.corp.example", "b.corp.example"]
    assert data["private_key_type"] == "ec" and data["private_key"].startswith("-----BEGIN EC PRIVATE KEY-----")
    from cryptography.hazmat.primitives.serialization import load_pem_private_key
    assert load_pem_private_key(data["private_key"].encode(), None).public_key() == leaf.public_key()


def workload_gets_one_spiffe_id_without_a_subject():
    answer = sign(login(), role="workload", dns=[], more={"uris": ["spiffe://corp.example/app/web"]})
    leaf, = certificates(answer["data"]["certificate"])
    names = leaf.extensions.get_extension_for_class(x509.SubjectAlternativeName)
    assert names.critical and not list(leaf.subject) and sans(leaf) == ["spiffe://corp.example/app/web"]
    refusal(exceptions.InvalidRequest, sign, vault=login(), role="workload", dns=[],
            more={"uris": ["spiffe://corp.example/app/db"]})


def revoked_certificate_is_on_the_list_and_is_shown_as_revoked():
    vault = login()
    serial = sign(vault)["data"]["serial_number"]
    refusal(exceptions.Forbidden, login(stranger).secrets.pki.revoke_certificate, serial_number=serial,
            mount_point="internal")
    answer = vault.secrets.pki.revoke_certificate(serial, mount_point="internal")
    assert answer["data"]["revocation_time"] > 0
    found = vault.secrets.pki.read_certificate(serial, mount_point="internal")
    assert found["data"]["revocation_time"] > 0
    crl = x509.load_der_x509_crl(call("GET", "/v1/internal/crl").body)
    assert crl.get_revoked_certificate_by_serial_number(int(serial.replace(":", ""), 16)) is not None
    keys = vault.secrets.pki.list_certificates(mount_point="internal")["data"]["keys"]
    assert serial in keys


def health_says_whether_the_node_can_sign():
    answer = call("GET", "/v1/sys/health")
    assert answer.status == 200 and answer.json["initialized"] and not answer.json["sealed"]
    assert call("GET", "/v1/sys/health?activecode=299").status == 299
    assert client().sys.is_initialized() and not client().sys.is_sealed()


def public_paths_need_no_token():
    wait("the CA", lambda: admin.call("GET", f"/ca/{ACCOUNT}/internal/chain").status == 200)
    for path, kind in {"ca": "application/pkix-cert", "ca/pem": "application/pem-certificate-chain",
                       "ca_chain": "application/pkix-cert", "crl": "application/pkix-crl",
                       "crl/pem": "application/x-pem-file"}.items():
        answer = call("GET", f"/v1/internal/{path}")
        assert (answer.status, answer.headers["Content-Type"]) == (200, kind), (path, answer.headers)
    x509.load_der_x509_certificate(call("GET", "/v1/internal/ca").body)
    assert "ca_chain" in call("GET", "/v1/internal/cert/ca_chain").json["data"]


if __name__ == "__main__":
    run_all([certificate_with_its_chain_comes_in_vaults_form,
             names_and_roles_that_policy_does_not_give_are_refused_by_name,
             names_that_must_be_proven_are_signed_by_acme_alone, bad_logins_tokens_and_paths_have_vaults_codes,
             command_line_of_openbao_logs_in_issues_and_reads, asterisk_in_the_id_of_a_host_is_no_pattern,
             tokens_of_logins_count_for_vaults_api_alone,
             static_token_works_until_the_key_changes, long_lives_are_cut_with_a_warning,
             key_and_certificate_are_made_together, workload_gets_one_spiffe_id_without_a_subject,
             revoked_certificate_is_on_the_list_and_is_shown_as_revoked, health_says_whether_the_node_can_sign,
             public_paths_need_no_token])
