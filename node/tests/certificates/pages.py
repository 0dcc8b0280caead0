"""Runs the commands of the pages about certificates. Arguments: the directory of the pages, and conclave."""

import os
import re
import subprocess
import sys
import tempfile
import textwrap
from pathlib import Path

from cryptography import x509
from server import ACCOUNT, Case, Client, certificates, run_all, sans, wait

PAGES, CONCLAVE = sys.argv[1:]
admin = Client()


def blocks(page, language):
    with open(os.path.join(PAGES, page), encoding="utf-8") as file:
        found = re.findall(rf"```{language}\n(.*?)```", file.read(), re.DOTALL)
    assert found, page
    return [textwrap.dedent(block) for block in found]


def run(script, folder, client=admin, **variables):
    env = {**os.environ, "PATH": f"{os.path.dirname(CONCLAVE)}:{os.path.dirname(sys.executable)}:{os.environ['PATH']}",
           "CONJUR_AUTHN_LOGIN": client.login, "CONJUR_AUTHN_API_KEY": client.key, "XDG_CONFIG_HOME": folder,
           "REQUESTS_CA_BUNDLE": os.environ["CONJUR_CERT_FILE"], **variables}
    return subprocess.run(["bash", "-euo", "pipefail", "-c", script], check=True, cwd=folder, env=env, text=True,
                          stdout=subprocess.PIPE, timeout=60).stdout


def leaf_in(folder, directory):
    """Returns the certificate that `cert issue` wrote, after verifying it with the root next to it."""
    run("openssl verify -CAfile ca.crt -untrusted tls.crt tls.crt", os.path.join(folder, directory))
    return certificates(Path(folder, directory, "tls.crt").read_text(encoding="ascii"))[0]


def chain_of_a_declared_ca_is_public_and_a_host_gets_certificates():
    shop = admin.load(blocks("certificates/issuing.md", "yaml")[0])["shop"]
    admin.load(blocks("certificates/issuing.md", "yaml")[1])
    issue, show_chain, issue_for_csr, list_issued, revoke, sign = blocks("certificates/issuing.md", "sh")
    with tempfile.TemporaryDirectory() as folder:
        wait("the CA", lambda: run(show_chain, folder).count("BEGIN CERTIFICATE") == 2)
        leaf = certificates(run(sign, folder, shop))[0]
        assert sans(leaf) == ["shop", f"spiffe://conjur/{ACCOUNT}/internal/host/shop"]
        assert not any(isinstance(extension.value, x509.ExtendedKeyUsage) for extension in leaf.extensions)
        assert "shop" in run(list_issued, folder)
        run(issue + issue_for_csr, folder, shop)
        issued = leaf_in(folder, "tls")
        assert sans(issued) == ["shop.corp.example"]
        assert sans(leaf_in(folder, "api-tls")) == ["api.corp.example"]
        run(revoke.replace("0a:1b:2c", f"{issued.serial_number:032x}"), folder, shop)
        assert "shop.corp.example" in run("conclave cert issued --state Revoked", folder)
        list_cas, rotate, _, _, _ = blocks("certificates/cas.md", "sh")
        assert "internal:root" in run(rotate + list_cas, folder)


def certbot_registers_with_a_binding():
    create, order = blocks("certificates/acme.md", "sh")
    with tempfile.TemporaryDirectory() as folder:
        os.mkdir(os.path.join(folder, "letsencrypt"))
        with open(os.path.join(folder, "letsencrypt/cli.ini"), "w", encoding="ascii") as file:
            file.write(f"config-dir={folder}/c\nwork-dir={folder}/w\nlogs-dir={folder}/l\nnon-interactive=true\n")
        printed = run(create, folder)
        kid, key = (re.search(rf"^{name} +(\S+)", printed, re.MULTILINE)[1] for name in ("kid", "HMAC key"))
        run(order.replace("HMAC-KEY", key).replace("KEY-ID", kid), folder)
        with open(os.path.join(folder, "c/live/web.corp.example/cert.pem"), encoding="ascii") as file:
            assert sans(certificates(file.read())[0]) == ["web.corp.example"]


def declared_certificate_is_written_to_files():
    admin.load(blocks("certificates/declared.md", "yaml")[0])
    follow, reissue = blocks("certificates/declared.md", "sh")
    with tempfile.TemporaryDirectory() as folder:
        follow = follow.replace("/etc/nginx/tls", folder + "/tls").replace("nginx -s reload", "touch reloaded").strip()
        wait("the certificate", lambda: admin.call(
            "GET", f"/secrets/{ACCOUNT}/variable/apic%2Fgateway%2Ftls.crt").status == 200)
        run(follow + " --once", folder)
        assert os.path.exists(os.path.join(folder, "reloaded"))
        with open(os.path.join(folder, "tls/tls.crt"), encoding="ascii") as file:
            assert sans(certificates(file.read())[0]) == ["gateway.corp.example"]
        run(reissue, folder)


def workload_gets_svids():
    web = admin.load("- !policy {id: app, body: [!host web]}\n" + blocks("certificates/spiffe.md", "yaml")[0])["app/web"]
    certificate, token = blocks("certificates/spiffe.md", "sh")
    with tempfile.TemporaryDirectory() as work:
        assert '"spiffe_id":"spiffe://corp.example/app/web"' in run(token, work, web)
        run(certificate, work, web)
        assert sans(leaf_in(work, "svid")) == ["spiffe://corp.example/app/web"]


def external_ca_signs_a_declared_one():
    admin.load("- !webservice {id: conjur/company/ca, annotations: {ca/signed-by: outside}}")
    list_cas, _, _, request, import_chain = blocks("certificates/cas.md", "sh")
    sign = """
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=Outer -keyout key -out root.pem
        openssl req -x509 -in company.csr -CA root.pem -CAkey key | cat - root.pem > company-chain.pem
    """
    with tempfile.TemporaryDirectory() as folder:
        assert "CN=Outer" in run(request + sign + import_chain + list_cas, folder)


def each_kind_of_certificate_has_its_own_commands():
    cluster, services, mesh = blocks("certificates/overview.md", "sh")
    config = os.path.join(os.environ["CONCLAVE_DEV_DIR"], "n1/conclave.toml")
    with tempfile.TemporaryDirectory() as folder:
        assert "cluster-ca" in run(cluster + blocks("operate/cluster-certificates.md", "sh")[0], folder, CONCLAVE_CONFIG=config)
        assert "internal/web" in run(services, folder)
        run(mesh, folder)
        assert len(set(certificates(run("cat ca.pem mesh-roots.pem", folder)))) == 2


if __name__ == "__main__":
    ca = chain_of_a_declared_ca_is_public_and_a_host_gets_certificates
    run_all([ca, Case(certbot_registers_with_a_binding, needs=[ca]),
             Case(declared_certificate_is_written_to_files, needs=[ca]), Case(workload_gets_svids, needs=[ca]),
             external_ca_signs_a_declared_one, Case(each_kind_of_certificate_has_its_own_commands, needs=[ca])])
