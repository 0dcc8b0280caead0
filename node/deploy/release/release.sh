#!/usr/bin/env bash
# Makes all files of a release of BINARY in DIRECTORY, and signs their checksums with the minisign key in
# SIGNING_KEY_FILE. See node/docs/development/release.md.
set -euo pipefail
source "$(dirname "$0")/../arguments.sh"

refuse() {
  echo "$0: $1" >&2
  exit 2
}

[ -r "${SIGNING_KEY_FILE:-}" ] ||
  refuse "SIGNING_KEY_FILE = '${SIGNING_KEY_FILE:-}' cannot be read: name a secret key from minisign -G"
[ -z "$(ls -A "$out")" ] || refuse "DIRECTORY = $2 is not empty: choose another one"
description=$("$binary" --version)
if [ "${TRIAL_RELEASE:-}" = 1 ]; then
  description+=", trial release"
else
  # The list of components and all other files come from this checkout.
  commit=$(git -C "$deploy" rev-parse HEAD) ||
    refuse "there is no commit to compare CONCLAVE_COMMIT with: run this in a clone, or set TRIAL_RELEASE=1"
  [[ $description == *"(commit $commit)" ]] ||
    refuse "BINARY is $description: build it with CONCLAVE_COMMIT=$commit, or set TRIAL_RELEASE=1"
  [ -z "$(git -C "$deploy" status --porcelain)" ] ||
    refuse "the checkout has changes: commit them, or set TRIAL_RELEASE=1"
fi
awk -v version="$version" '/^## / { inside = $2 == version; next } inside' "$deploy/../../CHANGELOG.md" |
  sed '/./,$!d' >"$work/notes"
[ "$(head -1 "$work/notes")" = '### Before you upgrade' ] ||
  refuse "CHANGELOG.md needs a section '## $version' that begins with '### Before you upgrade'"
cp "$work/notes" "$out/RELEASE-NOTES.md"

archive() { tar --sort=name --mtime="@$SOURCE_DATE_EPOCH" --numeric-owner --owner=0 --group=0 --mode=go=u-w "$@"; }

name=conclave-$version-$(dpkg --print-architecture)
python3 "$deploy/release/components.py" "$out/$name.cdx.json" "$work/section"
objcopy --strip-debug --add-section .dep-v0="$work/section" "$binary" "$work/conclave"
cp "$deploy/../../LICENSE" "$work"
archive --zstd -cf "$out/$name.tar.zst" -C "$work" conclave LICENSE
for script in package/deb.sh package/rpm.sh image.sh; do
  "$deploy/$script" "$work/conclave" "$out" >/dev/null
done
cp -r "$deploy/helm" "$work/chart"
set_times "$work/chart"
helm package "$work/chart" --version "$version" --app-version "$version" --destination "$out" >/dev/null
"$deploy/site.sh" "$work/docs" >&2
archive --zstd -cf "$out/conclave-$version-docs.tar.zst" -C "$work" docs

(cd "$out" && sha256sum -- *) >"$work/SHA256SUMS"
mv "$work/SHA256SUMS" "$out"
minisign -S -s "$SIGNING_KEY_FILE" -t "$description" -m "$out/SHA256SUMS"
ls "$out"
