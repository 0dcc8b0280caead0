"""Runs Java programs that trust given roots."""

import os
import subprocess
import tempfile

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.serialization import pkcs12

import server
from server import certificates

# Most of the time goes into starting.
FAST = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xshare:auto"]


def run_java(program, roots, *arguments, packages=None, options=()):
    """Returns what a program of the folder `java` prints. `packages` is the folder of its libraries."""
    with tempfile.TemporaryDirectory() as work:
        store = os.path.join(work, "roots")
        entries = [pkcs12.PKCS12Certificate(root, f"root{number}".encode())
                   for number, root in enumerate(certificates(roots))]
        with open(store, "wb") as file:
            file.write(pkcs12.serialize_java_truststore(entries, serialization.BestAvailableEncryption(b"roots")))
        libraries = ["-cp", os.path.join(packages, "*")] if packages else []
        command = [server.program("java"), *FAST, *options, f"-Djavax.net.ssl.trustStore={store}",
                   "-Djavax.net.ssl.trustStorePassword=roots",
                   *libraries, os.path.join(os.path.dirname(os.path.abspath(__file__)), "java", program), *arguments]
        return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True, timeout=100).stdout
