"""The site has every page of node/docs, and a link to a missing heading fails its build."""

import shutil

from tools import DEPLOY, NODE, SCRATCH, attempt, from_conda, run

from_conda("mdbook", "lychee")
summary = (NODE / "docs/SUMMARY.md").read_text()
pages = [page.relative_to(NODE / "docs") for page in (NODE / "docs").rglob("*.md") if page.name != "SUMMARY.md"]
for page in pages:
    assert f"({page})" in summary, f"add {page} to node/docs/SUMMARY.md"
run(DEPLOY / "site.sh", SCRATCH / "site")
assert all((SCRATCH / "site" / page.with_suffix(".html")).exists() for page in pages)
assert "url=start/introduction.html" in (SCRATCH / "site/index.html").read_text()

for part in ("docs", "deploy"):
    shutil.copytree(NODE / part, SCRATCH / "node" / part)
shutil.copy(NODE.parent / "CHANGELOG.md", SCRATCH)
with (SCRATCH / "node/docs/operate/keys.md").open("a") as file:
    file.write("\n[dead](../recover/backup.md#no-such-heading)\n")
broken = attempt(SCRATCH / "node/deploy/site.sh", SCRATCH / "broken")
assert broken.returncode != 0 and "no-such-heading" in broken.stdout, broken
