#!/usr/bin/env bash
# Builds the rpm package of BINARY in DIRECTORY, and prints its path. Needs rpmbuild.
set -euo pipefail
source "$(dirname "$0")/../arguments.sh"

"$deploy/package/files.sh" "$binary" "$work/files"
set_times "$work/files"
cp "$deploy"/package/{after-install,before-remove}.sh "$work"
rpmbuild -bb --quiet --target "$machine-linux" --define "_topdir $work" --define "_dbpath $work/database" \
  --define "conclave_version ${version//-/\~}" --define "conclave_revision ${PACKAGE_REVISION:-1}" \
  "$deploy/package/conclave.spec" >&2
package=$(find "$work/RPMS" -name '*.rpm')
mv "$package" "$out"
echo "$out/${package##*/}"
