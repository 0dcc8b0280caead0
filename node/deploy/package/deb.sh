#!/usr/bin/env bash
# Builds the deb package of BINARY in DIRECTORY, and prints its path. Needs dpkg-dev.
set -euo pipefail
source "$(dirname "$0")/../arguments.sh"

cd "$work"
root=debian/conclave
"$deploy/package/files.sh" "$binary" "$root"
mv "$root"/usr/share/zsh/{site-functions,vendor-completions}
install -D "$deploy/package/after-install.sh" "$root/DEBIAN/postinst"
install -D "$deploy/package/before-remove.sh" "$root/DEBIAN/prerm"
touch debian/control
# Debian's libraries come first, because those of another compiler belong to no package.
libraries=$(DEB_HOST_ARCH=$architecture dpkg-shlibdeps -l"/lib/$machine-linux-gnu" -O "$root/usr/bin/conclave")
# A tilde sorts 1.0.0-rc1 before 1.0.0.
version=${version//-/\~}-${PACKAGE_REVISION:-1}
cat >"$root/DEBIAN/control" <<END
Package: conclave
Version: $version
Architecture: $architecture
Maintainer: ${PACKAGE_MAINTAINER:-Conclave}
Installed-Size: $(du -sk --apparent-size "$root/usr" | cut -f1)
Depends: ${libraries#shlibs:Depends=}, ca-certificates, systemd
Section: admin
Priority: optional
Description: replicated server for secrets and machine identity
 Conclave stores secrets, authenticates workloads and issues certificates.
 This package contains the server, the command-line client, a systemd unit
 and the manual.
END
(cd "$root" && find usr -type f -print0 | sort -z | xargs -0 md5sum >DEBIAN/md5sums)
set_times "$root"
package=$out/conclave_${version}_$architecture.deb
dpkg-deb --root-owner-group -Zzstd -z3 --build "$root" "$package" >/dev/null
echo "$package"
