"""An OpenLDAP server for tests."""

import atexit
import os
import pathlib
import socket
import subprocess
import sys
import time
import urllib.parse

sys.path.append(str(pathlib.Path(__file__).parent.parent / "support"))
from ports import free_port
from toolbox import installed, program

SCHEMAS = installed("servers/etc/ldap/schema")
MODULES = installed("servers/usr/lib/ldap")

EXAMPLE = """dn: dc=example,dc=org
objectClass: dcObject
objectClass: organization
o: Example
dc: example

"""


class Slapd:
    """A server on localhost for `dc=example,dc=org`. For TLS, it uses ca.pem, server.pem and server.key of the
    directory `work`. It stops with this process."""

    def __init__(self, work, entries, tls=True):
        self.port = free_port()
        self.work, self.server = work, None
        # This user can modify entries through a local socket, which identifies the user by the kernel.
        self.local = "ldapi://" + urllib.parse.quote(str(work / "ldapi"), safe="")
        (work / "data").mkdir()
        certificates = (f"TLSCACertificateFile {work}/ca.pem\nTLSCertificateFile {work}/server.pem\n"
                        f"TLSCertificateKeyFile {work}/server.key")
        (work / "slapd.conf").write_text(f"""
include {SCHEMAS}/core.schema
include {SCHEMAS}/cosine.schema
include {SCHEMAS}/nis.schema
include {SCHEMAS}/inetorgperson.schema
modulepath {MODULES}
moduleload back_mdb
{certificates if tls else ""}
database mdb
suffix "dc=example,dc=org"
rootdn "gidNumber={os.getgid()}+uidNumber={os.getuid()},cn=peercred,cn=external,cn=auth"
directory {work}/data
maxsize 16777216
access to attrs=userPassword by anonymous auth by * none
access to * by * read
""")
        subprocess.run([program("slapadd"), "-q", "-f", "slapd.conf"], check=True, cwd=work,
                       capture_output=True, input=(EXAMPLE + entries).encode(), timeout=60)
        self.start()
        atexit.register(self.kill)

    def start(self):
        """Starts it, and waits until it listens."""
        urls = f"ldap://127.0.0.1:{self.port} {self.local}"
        self.server = subprocess.Popen([program("slapd"), "-d", "0", "-f", "slapd.conf", "-h", urls],
                                       cwd=self.work, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        end = time.monotonic() + 20
        while True:
            try:
                socket.create_connection(("127.0.0.1", self.port), timeout=1).close()
                return
            except OSError:
                assert self.server.poll() is None and time.monotonic() < end, "slapd does not start"
                time.sleep(0.02)

    def signal(self, number):
        self.server.send_signal(number)

    def kill(self):
        self.server.kill()
        self.server.wait()

    def change(self, ldif):
        """Changes entries while the server runs, one after the other."""
        self.carry_out(ldif, program("ldapmodify"), "-Q", "-Y", "EXTERNAL", "-H", self.local)

    def change_offline(self, ldif):
        """Changes entries while the server is stopped, so that clients see all changes at once."""
        self.carry_out(ldif, program("slapmodify"), "-f", "slapd.conf")

    def carry_out(self, ldif, *command):
        done = subprocess.run(command, input=ldif, capture_output=True, text=True, timeout=60, check=False,
                              cwd=self.work)
        assert done.returncode == 0, done.stderr


def directory(work, password):
    """Starts a server with one user, Carol; returns its port."""
    return Slapd(work, f"""dn: cn=Carol,dc=example,dc=org
objectClass: inetOrgPerson
objectClass: posixAccount
cn: Carol
sn: A
uid: carol
uidNumber: 1000
gidNumber: 1000
homeDirectory: /
userPassword: {password}
""").port
