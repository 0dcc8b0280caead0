"""The site has every page of node/docs, published URLs keep working, and a dead link fails its build."""

import re
import shutil
from pathlib import Path
from urllib.parse import urljoin

from tools import DEPLOY, NODE, SCRATCH, attempt, from_conda, run

# Below a path, so that a redirect to an absolute path fails.
BASE = "https://example.com/manual/"
# What the script of a redirect needs from a browser.
WINDOW = """
const window = { location: Object.assign(new URL(process.argv[1]), { replace: console.log }) };
const document = { addEventListener: (_, listener) => listener() };
"""


def read(url: str) -> str:
    file = SCRATCH / "site" / url.removeprefix(BASE)
    assert file.exists(), f"{url} does not exist: add or correct its redirect in node/docs/book.toml"
    return file.read_text()


def follow(url: str) -> str:
    """The URL of the page that `url` leads to. A redirect must keep the fragment."""
    html = read(url)
    if refresh := re.search(r'http-equiv="refresh" content="0; URL=(.*?)"', html):
        target = urljoin(url, refresh[1])
        script = html.split("<script>")[1].split("</script>")[0]
        assert run("node", "-e", WINDOW + script, f"{url}#section").strip() == f"{target}#section", url
        return follow(target)
    return url


from_conda("mdbook", "lychee")
summary = (NODE / "docs/SUMMARY.md").read_text()
pages = [page.relative_to(NODE / "docs") for page in (NODE / "docs").rglob("*.md") if page.name != "SUMMARY.md"]
for page in pages:
    assert f"({page})" in summary, f"add {page} to node/docs/SUMMARY.md"
run(DEPLOY / "site.sh", SCRATCH / "site")
assert all((SCRATCH / "site" / page.with_suffix(".html")).exists() for page in pages)
assert follow(f"{BASE}index.html") == f"{BASE}start/introduction.html"
for published in Path(__file__).with_name("published_pages.txt").read_text().split():
    assert "<main>" in read(follow(BASE + published)), published

for part in ("docs", "deploy"):
    shutil.copytree(NODE / part, SCRATCH / "node" / part)
shutil.copy(NODE.parent / "CHANGELOG.md", SCRATCH)
with (SCRATCH / "node/docs/operate/keys.md").open("a") as file:
    file.write("\n[dead](../recover/backup.md#no-such-heading)\n")
broken = attempt(SCRATCH / "node/deploy/site.sh", SCRATCH / "broken")
assert broken.returncode != 0 and "no-such-heading" in broken.stdout, broken
