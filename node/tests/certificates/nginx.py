"""nginx with the files that `conclave cert follow` keeps: a new certificate without a failed request (case 45). The
argument is the program."""

import os
import socket
import ssl
import subprocess
import sys
import tempfile
import threading

from cryptography import x509

import policy
from server import ACCOUNT, free_port, program, wait

NGINX = program("nginx")
NAME = "shop.corp.example"
CONFIGURATION = """
daemon off; pid {work}/pid; error_log {work}/error.log;
events {{ worker_connections 256; }}
http {{
  access_log off;
  client_body_temp_path {work}/1; proxy_temp_path {work}/2; fastcgi_temp_path {work}/3;
  uwsgi_temp_path {work}/4; scgi_temp_path {work}/5;
  server {{
    listen 127.0.0.1:{port} ssl;
    ssl_certificate {work}/tls/tls.crt;
    ssl_certificate_key {work}/tls/tls.key;
    location / {{ return 200 "fine"; }}
  }}
}}
"""

admin, *_ = policy.load()
admin.load(f"""
- !policy
  id: shop
  annotations: {{certificate/profile: internal/web, certificate/names: {NAME}}}
  body: [!variable tls.crt, !variable tls.key, !variable ca.crt]
- !permit {{role: !policy shop, privileges: [issue], resource: !webservice conjur/internal/ca/web}}
""")


def ask(port, roots):
    """The serial number of the certificate that a new connection gets, after a complete answer."""
    with socket.create_connection(("127.0.0.1", port), timeout=10) as plain:
        with ssl.create_default_context(cafile=roots).wrap_socket(plain, server_hostname=NAME) as connection:
            connection.sendall(b"GET / HTTP/1.1\r\nHost: shop\r\nConnection: close\r\n\r\n")
            answer = b""
            while block := connection.recv(4096):
                answer += block
            assert answer.startswith(b"HTTP/1.1 200") and answer.endswith(b"fine"), answer
            return x509.load_der_x509_certificate(connection.getpeercert(True)).serial_number


def main(work):
    port = free_port()
    configuration, roots = os.path.join(work, "nginx.conf"), os.path.join(work, "tls/ca.crt")
    with open(configuration, "w", encoding="ascii") as file:
        file.write(CONFIGURATION.format(work=work, port=port))
    reload = f"test ! -e {work}/pid || {NGINX} -e stderr -c {configuration} -s reload"
    follow = [sys.argv[1], "cert", "follow", "shop", "--dir", work + "/tls", "--every", "1", "--exec", reload]
    stop, served, faults = threading.Event(), [], []

    def load():
        while not stop.is_set():
            try:
                served.append(ask(port, roots))
            except (OSError, AssertionError) as error:
                faults.append(error)
    with subprocess.Popen(follow) as following:
        wait("the files", lambda: os.path.exists(roots))
        with subprocess.Popen([NGINX, "-e", "stderr", "-c", configuration]) as nginx:
            threads = [threading.Thread(target=load) for _ in range(4)]
            try:
                wait("nginx", lambda: os.path.exists(work + "/pid") and os.path.getsize(work + "/pid"))
                for thread in threads:
                    thread.start()
                for count in range(1, 4):
                    wait("answers with the next certificate", lambda count=count: len(set(served)) == count)
                    assert admin.call("POST", f"/certificates/{ACCOUNT}/shop/renew").status == 202
                wait("the last one", lambda: len(set(served)) == 4)
            finally:
                stop.set()
                for thread in threads:
                    if thread.ident:
                        thread.join()
                nginx.terminate()
                following.terminate()
    assert not faults, faults[:3]
    print(f"{len(served)} requests, {len(set(served))} certificates, none failed")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        os.chmod(directory, 0o755)
        main(directory)
