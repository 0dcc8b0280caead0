#!/usr/bin/env bash
# Builds the container image of BINARY as an OCI archive in DIRECTORY, and prints its path. Needs umoci, and takes the
# libraries and public root certificates of the Debian system that it runs on.
set -euo pipefail
source "$(dirname "$0")/arguments.sh"

user=65532
root=$work/root
mkdir -p "$root"/{usr/bin,etc/conclave,etc/ssl/certs,tmp,var/lib/dpkg/status.d}
binutils strip --strip-debug -o "$root/usr/bin/conclave" "$binary"
loader=$(readelf --string-dump=.interp "$binary" | grep -o '/.*')
# The cache can name libraries from outside Debian's packages, which the loader in the image would not find.
on_machine "$loader" --inhibit-cache --list "$binary" | grep -o '/[^ ]*' | while read -r library; do
  install -D "$library" "$root$library"
done
# Not this machine's bundle, which may have private authorities.
cat /usr/share/ca-certificates/mozilla/*.crt >"$root/etc/ssl/certs/ca-certificates.crt"
# Scanners find the versions of the libraries here.
install -m 0644 /etc/os-release "$root/etc"
packages=({libc6,libgcc-s1}:"$architecture" ca-certificates)
[ -z "$(find "$root" -name 'libstdc++.so*')" ] || packages+=("libstdc++6:$architecture")
for package in "${packages[@]}"; do
  name=${package%:*}
  dpkg-query --status "$package" >"$root/var/lib/dpkg/status.d/$name"
  install -D -m 0644 {,"$root"}"/usr/share/doc/$name/copyright"
done
install -D -m 0644 "$deploy/../../LICENSE" "$root/usr/share/doc/conclave/copyright"
echo "conclave:x:$user:$user::/var/lib/conclave:/nonexistent" >"$root/etc/passwd"
echo "conclave:x:$user:" >"$root/etc/group"
echo 'hosts: files dns' >"$root/etc/nsswitch.conf"
chmod 1777 "$root/tmp"

archive() { tar --sort=name --mtime="@$SOURCE_DATE_EPOCH" --numeric-owner --owner="$1" --group="$1" "${@:2}"; }

cd "$work"
archive 0 -cf layer.tar -C "$root" .
mkdir -m 0700 "$root/var/lib/conclave"
archive "$user" -rf layer.tar -C "$root" ./var/lib/conclave
image=layout:$version
created=$(date -u -d "@$SOURCE_DATE_EPOCH" +%FT%TZ)
umoci init --layout layout
umoci new --image "$image"
umoci raw add-layer --history.created "$created" --image "$image" layer.tar
umoci config --no-history --image "$image" --created "$created" \
  --os linux --architecture "$architecture" --config.user "$user:$user" \
  --config.entrypoint /usr/bin/conclave --config.cmd server \
  --config.env PATH=/usr/bin --config.env CONCLAVE_CONFIG=/etc/conclave/conclave.toml \
  --config.exposedports 8443/tcp --config.exposedports 7443/udp \
  --config.label org.opencontainers.image.title=conclave \
  --config.label "org.opencontainers.image.version=$version"
umoci gc --layout layout
file=$out/conclave-$version-$architecture.oci.tar
archive 0 --mode=a+r -cf "$file" -C layout blobs index.json oci-layout
echo "$file"
