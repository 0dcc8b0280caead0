#!/usr/bin/env python3
"""Checks that the recorded logs notice a wrong decision at every feature-level gate of the state machine.

A gate is a comparison with a feature level. The script copies the repository, lets an environment variable override each
gate, builds the storage tests once, and replays the logs for each gate. See node/docs/development/recorded-logs.md.
"""

import argparse
import json
import os
import re
import shutil
import subprocess
import sys
from collections import Counter
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
# The directories to search, each with its name for the domain crate.
SOURCES = {"storage/domain/src": "crate", "storage/src": "conclave_domain"}
TEST = "recorded::replay::released_entries_keep_their_results"

OPERAND = r"\*?\w+(?:\s*(?:\.|::)\w+|\([\w&., ]*\))*"
# Comments and strings are matched first, so that nothing inside them counts as a comparison.
COMPARISON = re.compile(rf"""//.*|'\\?"'|"(?:\\[\s\S]|[^"\\])*"|({OPERAND})\s+(?:[<>]=?|[=!]=)\s+({OPERAND})""")

SWITCH = """
/// Reports the first use of each gate, and overrides the gate that the environment selects.
pub fn gate(number: usize, result: bool) -> bool {
    use std::sync::{LazyLock, Once};
    static REACHED: [Once; GATE_COUNT] = [const { Once::new() }; GATE_COUNT];
    static SELECTED: LazyLock<Option<(usize, Option<bool>)>> = LazyLock::new(|| {
        let text = std::env::var("GATE").ok()?;
        let (number, value) = text.split_once('=')?;
        Some((number.parse().ok()?, value.parse().ok()))
    });
    REACHED[number].call_once(|| eprintln!("reached gate {number}"));
    SELECTED.filter(|(selected, _)| *selected == number).map_or(result, |(_, value)| value.unwrap_or(!result))
}
"""


def copy_repository(tree: Path) -> None:
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    for name in subprocess.check_output(command, cwd=ROOT, text=True).split("\0"):
        if (ROOT / name).is_file():
            (tree / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(ROOT / name, tree / name)


def instrument(tree: Path) -> list[str]:
    """Wraps each gate in a call of the switch, and returns the gates' descriptions."""
    files = {path: crate for source, crate in SOURCES.items() for path in sorted((tree / source).rglob("*.rs"))}
    declarations = next(text for text in map(Path.read_text, files) if "pub const NEWEST: u32" in text)
    names = "|".join(re.findall(r"pub const (\w+): u32", declarations))
    level = re.compile(rf"\b(?:{names}|level|feature_level\(\))$")
    gates: list[str] = []
    for path, crate in files.items():
        text, pieces, end = path.read_text(), [], 0
        for match in COMPARISON.finditer(text.partition("#[cfg(test)]\nmod tests {")[0]):
            if match[1] and any(map(level.search, match.groups())):
                pieces += [text[end : match.start()], f"{crate}::gate({len(gates)}, {match[0]})"]
                end = match.end()
                line = text.count("\n", 0, match.start()) + 1
                gates.append(f"{path.relative_to(tree)}:{line}: {' '.join(match[0].split())}")
        if pieces:
            path.write_text("".join(pieces) + text[end:])
    with (tree / "storage/domain/src/lib.rs").open("a") as library:
        library.write(SWITCH.replace("GATE_COUNT", str(len(gates))))
    return gates


def build(tree: Path, target: Path) -> str:
    """Returns the test executable. Selecting the workspace reuses the dependencies that are already built."""
    command = ["cargo", "test", "--quiet", "--no-run", "--workspace", "--test=storage", f"--target-dir={target}"]
    command += ["--message-format=json-render-diagnostics"]
    command += [f"--config=profile.dev.package.conclave-{name}.opt-level=0" for name in ("domain", "policy", "storage")]
    messages = map(json.loads, subprocess.check_output(command, cwd=tree).splitlines())
    return next(str(one["executable"]) for one in messages if one.get("target", {}).get("name") == "storage")


def replay(executable: str, override: str) -> subprocess.CompletedProcess[str]:
    command = [executable, "--exact", "--nocapture", TEST]
    return subprocess.run(command, env={**os.environ, "GATE": override}, capture_output=True, text=True, check=False)


def check(executable: str, gates: list[str], values: list[str]) -> Counter[str]:
    """Prints a verdict for each gate and value, and returns how often each verdict occurred."""
    baseline = replay(executable, "")
    reached = set(map(int, re.findall(r"reached gate (\d+)", baseline.stderr)))
    if baseline.returncode != 0 or not reached:
        sys.exit(f"{TEST} must pass before any gate is inverted:\n{baseline.stdout}{baseline.stderr}")
    verdicts: Counter[str] = Counter()
    for number, gate in enumerate(gates):
        for value in values:
            verdict, place = "never reached", None
            if number in reached:
                result = replay(executable, f"{number}={value}")
                verdict = "survived" if result.returncode == 0 else "killed"
                place = re.search(r"(\S+, )?entry \d+", result.stderr)
            verdicts[verdict] += 1
            print(f"{verdict:13} {value:8} {gate}" + (f" ({place[0]})" if place else ""), flush=True)
    return verdicts


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--each-side", action="store_true", help="force each gate to true, and then to false")
    values = ["true", "false"] if parser.parse_args().each_side else ["inverted"]
    target = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()
    tree = target / "inverted-gates"
    shutil.rmtree(tree, ignore_errors=True)
    copy_repository(tree)
    gates = instrument(tree)
    verdicts = check(build(tree, target), gates, values)
    print(", ".join(f"{verdicts[verdict]} {verdict}" for verdict in ("killed", "survived", "never reached")))
    sys.exit(1 if verdicts["survived"] else 0)


if __name__ == "__main__":
    main()
