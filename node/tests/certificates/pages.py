"""Runs the commands of the pages about issuing certificates. Arguments: the directory of the pages, and conclave."""

import os
import re
import subprocess
import sys
import tempfile

from server import ACCOUNT, Case, Client, certificates, run_all, sans, wait

PAGES, CONCLAVE = sys.argv[1:]
admin = Client()


def blocks(page, language):
    with open(os.path.join(PAGES, page), encoding="utf-8") as file:
        found = re.findall(rf"```{language}\n(.*?)```", file.read(), re.DOTALL)
    assert found, page
    return found


def run(script, folder, client=admin):
    env = {**os.environ, "PATH": f"{os.path.dirname(CONCLAVE)}:{os.path.dirname(sys.executable)}:{os.environ['PATH']}",
           "CONJUR_AUTHN_LOGIN": client.login, "CONJUR_AUTHN_API_KEY": client.key, "XDG_CONFIG_HOME": folder,
           "REQUESTS_CA_BUNDLE": os.environ["CONJUR_CERT_FILE"]}
    return subprocess.run(["bash", "-euo", "pipefail", "-c", script], check=True, cwd=folder, env=env, text=True,
                          stdout=subprocess.PIPE, timeout=60).stdout


def chain_of_a_declared_ca_is_public_and_a_host_gets_a_certificate_with_curl():
    shop = admin.load(blocks("issuing.md", "yaml")[0])["shop"]
    admin.load("- !permit {role: !host shop, privileges: [sign], resource: !webservice conjur/internal/ca}")
    show_chain, list_issued, _, sign = blocks("issuing.md", "sh")
    with tempfile.TemporaryDirectory() as folder:
        wait("the CA", lambda: run(show_chain, folder).count("BEGIN CERTIFICATE") == 2)
        leaf = certificates(run(sign, folder, shop))[0]
        assert sans(leaf) == ["shop", f"spiffe://conjur/{ACCOUNT}/internal/host/shop"]
        assert "shop" in run(list_issued, folder)
        list_cas, rotate, _ = blocks("issuing/cas.md", "sh")
        assert "internal:root" in run(rotate + list_cas, folder)


def certbot_registers_with_a_binding():
    create, order = blocks("issuing/acme.md", "sh")[0].split("\n", 1)
    create = create.replace("app/web", "shop")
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
    admin.load("- !policy apic")
    admin.load(blocks("issuing/declared.md", "yaml")[0])
    follow = blocks("issuing/declared.md", "sh")[0]
    with tempfile.TemporaryDirectory() as folder:
        follow = follow.replace("/etc/nginx/tls", folder + "/tls").replace("nginx -s reload", "touch reloaded").strip()
        wait("the certificate", lambda: admin.call(
            "GET", f"/secrets/{ACCOUNT}/variable/apic%2Fgateway%2Ftls.crt").status == 200)
        run(follow + " --once", folder)
        assert os.path.exists(os.path.join(folder, "reloaded"))
        with open(os.path.join(folder, "tls/tls.crt"), encoding="ascii") as file:
            assert sans(certificates(file.read())[0]) == ["gateway.corp.example"]


def workload_gets_a_token():
    web = admin.load("- !policy {id: app, body: [!host web]}\n" + blocks("issuing/spiffe.md", "yaml")[0])["app/web"]
    with tempfile.TemporaryDirectory() as work:
        assert '"spiffe_id":"spiffe://corp.example/app/web"' in run(blocks("issuing/spiffe.md", "sh")[0], work, web)


if __name__ == "__main__":
    ca = chain_of_a_declared_ca_is_public_and_a_host_gets_a_certificate_with_curl
    run_all([ca, Case(certbot_registers_with_a_binding, needs=[ca]),
             Case(declared_certificate_is_written_to_files, needs=[ca]), Case(workload_gets_a_token, needs=[ca])])
