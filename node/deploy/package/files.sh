#!/usr/bin/env bash
# Writes the files that both packages install below DIRECTORY.
set -euo pipefail
source "$(dirname "$0")/../arguments.sh"

put() { install -D -m 0644 "$1" "$out/usr/$2"; }

mkdir -p "$out/usr/bin"
binutils strip --strip-debug -o "$out/usr/bin/conclave" "$binary"
put "$deploy/conclave.service" lib/systemd/system/conclave.service
put "$deploy/conclave.sysusers" lib/sysusers.d/conclave.conf
put "$deploy/conclave.tmpfiles" lib/tmpfiles.d/conclave.conf
for file in conclave.toml haproxy/{voters,followers}.cfg monitoring/{alerts.yml,dashboard.json}; do
  put "$deploy/$file" "share/conclave/$file"
done
put "$deploy/../../LICENSE" share/doc/conclave/copyright
put "$deploy/../../CHANGELOG.md" share/doc/conclave/CHANGELOG.md
on_machine "$binary" completions bash | put /dev/stdin share/bash-completion/completions/conclave
on_machine "$binary" completions zsh | put /dev/stdin share/zsh/site-functions/_conclave
on_machine "$binary" completions fish | put /dev/stdin share/fish/vendor_completions.d/conclave.fish
on_machine "$binary" man-pages "$out/usr/share/man" >/dev/null
gzip -9n "$out"/usr/share/man/man?/conclave*.[15]
