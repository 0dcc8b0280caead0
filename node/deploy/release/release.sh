#!/usr/bin/env bash
# Makes all files of a release in DIRECTORY, and signs their checksums with the minisign key in SIGNING_KEY_FILE.
# Without a BINARY, it builds one for amd64 and one for arm64. See node/docs/development/release.md.
set -euo pipefail
source "$(dirname "$0")/../common.sh"

[ $# -ge 1 ] || refuse 'pass DIRECTORY [BINARY...]'
mkdir -p "$1"
out=$(realpath "$1")
binaries=("${@:2}")
[ -r "${SIGNING_KEY_FILE:-}" ] ||
  refuse "SIGNING_KEY_FILE = '${SIGNING_KEY_FILE:-}' cannot be read: name a secret key from minisign -G"
[ -z "$(ls -A "$out")" ] || refuse "DIRECTORY = $1 is not empty: choose another one"
if [ "${TRIAL_RELEASE:-}" != 1 ]; then
  # The list of components and all other files come from this checkout.
  commit=$(git -C "$deploy" rev-parse HEAD) ||
    refuse "there is no commit to compare CONCLAVE_COMMIT with: run this in a clone, or set TRIAL_RELEASE=1"
  for path in "${binaries[@]}"; do
    select_binary "$path"
    [[ $description == *"(commit $commit)" ]] ||
      refuse "BINARY is $description: build it with CONCLAVE_COMMIT=$commit, or set TRIAL_RELEASE=1"
  done
  [ -z "$(git -C "$deploy" status --porcelain)" ] ||
    refuse "the checkout has changes: commit them, or set TRIAL_RELEASE=1"
fi
if [ $# -eq 1 ]; then
  for architecture in amd64 arm64; do
    binaries+=("$("$deploy/release/build.sh" "$architecture")")
  done
fi
select_binary "${binaries[0]}"
awk -v version="$version" '/^## / { inside = $2 == version; next } inside' "$deploy/../../CHANGELOG.md" |
  sed '/./,$!d' >"$work/notes"
[ "$(head -1 "$work/notes")" = '### Before you upgrade' ] ||
  refuse "CHANGELOG.md needs a section '## $version' that begins with '### Before you upgrade'"
cp "$work/notes" "$out/RELEASE-NOTES.md"

archive() { tar --sort=name --mtime="@$SOURCE_DATE_EPOCH" --numeric-owner --owner=0 --group=0 --mode=go=u-w "$@"; }

cp "$deploy/../../LICENSE" "$work"
for path in "${binaries[@]}"; do
  select_binary "$path"
  name=conclave-$version-$architecture
  python3 "$deploy/release/components.py" "$machine-unknown-linux-gnu" "$out/$name.cdx.json" "$work/section"
  binutils objcopy --strip-debug --add-section .dep-v0="$work/section" "$binary" "$work/conclave"
  archive --zstd -cf "$out/$name.tar.zst" -C "$work" conclave LICENSE
  "$deploy/package/deb.sh" "$work/conclave" "$out"
  "$deploy/package/rpm.sh" "$work/conclave" "$out"
  "$deploy/image.sh" "$work/conclave" "$work/images"
done >/dev/null
python3 "$deploy/release/image_index.py" "$work/layout" "$work"/images/*
archive -cf "$out/conclave-$version.oci.tar" -C "$work/layout" blobs index.json oci-layout
cp -r "$deploy/helm" "$work/chart"
set_times "$work/chart"
helm package "$work/chart" --version "$version" --app-version "$version" --destination "$out" >/dev/null
"$deploy/site.sh" "$work/docs" >&2
archive --zstd -cf "$out/conclave-$version-docs.tar.zst" -C "$work" docs

(cd "$out" && sha256sum -- *) >"$work/SHA256SUMS"
mv "$work/SHA256SUMS" "$out"
[ "${TRIAL_RELEASE:-}" != 1 ] || description+=", trial release"
minisign -S -s "$SIGNING_KEY_FILE" -t "$description" -m "$out/SHA256SUMS"
ls "$out"
