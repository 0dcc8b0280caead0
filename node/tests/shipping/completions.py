"""Each shell completes a command and an option with the generated script, and nothing is written into the home."""

import os
import pty
import select
import subprocess

from tools import CONCLAVE, SCRATCH, refusal, require, run


def completes(shell: list[str], set_up: str, typed: str, expected: str) -> None:
    """Types into an interactive shell, and presses the tabulator key."""
    ours, theirs = pty.openpty()
    process = subprocess.Popen(shell, stdin=theirs, stdout=theirs, stderr=theirs, start_new_session=True)
    try:
        for keys, awaited in [(f"{set_up}; PS1=ready$((1+1))\n", "ready2"), (f"{typed}\t", expected)]:
            os.write(ours, keys.encode())
            screen = b""
            while awaited.encode() not in screen:
                assert select.select([ours], [], [], 120)[0], (shell, awaited, screen)
                screen += os.read(ours, 4096)
    finally:
        process.kill()
        process.wait()


require("zsh", "fish")
home = SCRATCH / "home"
home.mkdir()
os.environ |= {"HOME": str(home), "TERM": "xterm", "PATH": f"{CONCLAVE.parent}:{os.environ['PATH']}"}
for name in ("bash", "zsh", "fish"):
    run(CONCLAVE, "completions", name)
assert not list(home.iterdir())
assert "bash, zsh, fish" in refusal(2, CONCLAVE, "completions", "csh")

for start, rest in [("conclave cluster tra", "nsfer-leader"), ("conclave cluster seed --mi", "nutes"),
                    ("conclave user ldap-sync hi", "story")]:
    completes(["bash", "--norc", "-i"], "source <(conclave completions bash)", start, rest)
    completes(["zsh", "-fi"], "autoload compinit; compinit -u; source <(conclave completions zsh)", start, rest)
    assert rest in run("fish", "--no-config", "-c", f"conclave completions fish | source; complete -C '{start}'")
