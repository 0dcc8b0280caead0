"""An OpenBao development server with TLS, whose root token is `root`."""

import contextlib
from collections.abc import Iterator

from tools import SCRATCH, background, require, run, toolbox, until

BAO = toolbox.program("bao")
ROOT_CERTIFICATE = SCRATCH / "vault-ca.pem"


def address_of(pid: int) -> str | None:
    for line in run("ss", "-Hltnp").splitlines():
        if f"pid={pid}," in line:
            return f"https://{line.split()[3]}"
    return None


@contextlib.contextmanager
def openbao(program: str = BAO) -> Iterator[str]:
    """Yields the URL of the server. The program can also be Vault."""
    require("ss")
    # Without the port for clusters, it listens on one port only.
    config = SCRATCH / "bao.hcl"
    config.write_text("disable_clustering = true\n")
    with background("bao", program, "server", "-dev-tls", f"-dev-tls-cert-dir={SCRATCH}", "-dev-root-token-id=root",
                    "-dev-no-store-token", "-dev-listen-address=127.0.0.1:0", f"-config={config}") as process:
        yield until("OpenBao listens", lambda: address_of(process.pid))
