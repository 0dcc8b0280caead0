#!/usr/bin/env bash
# Builds the documentation site in DIRECTORY, and checks its links. Needs mdbook and lychee.
set -euo pipefail
if [ $# -ne 1 ] || [ -e "$1" ]; then
  echo "usage: $0 DIRECTORY, which must not exist yet" >&2
  exit 2
fi
out=$(realpath -m "$1")
node=$(realpath "$(dirname "$0")/..")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# Pages link to files outside node/docs, which the site has to contain.
cp -r "$node/docs" "$work/src"
mv "$work/src/book.toml" "$work"
cp -r "$node/deploy" "$work/src/deploy"
sed 's#](node/docs/#](#g; s#](node/deploy/#](deploy/#g' "$node/../CHANGELOG.md" >"$work/src/CHANGELOG.md"
find "$work/src" -name '*.md' -exec sed -i 's#\.\./deploy/#deploy/#g; s#\.\./\.\./CHANGELOG#CHANGELOG#g' {} +
mdbook build "$work" --dest-dir "$out"
# Replace mdBook's copy of the first page with the redirect to it, so that the page has one URL.
cp "$out/introduction.html" "$out/index.html"
lychee --offline --include-fragments --no-progress --root-dir "$out" "$out/**/*.html"
