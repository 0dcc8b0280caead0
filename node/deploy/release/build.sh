#!/usr/bin/env bash
# Builds PACKAGE (by default, conclave) for ARCHITECTURE, without paths or times of this machine in it, and prints its path.
# With CONCLAVE_PROFILE_DATA, a file from profile.sh, it uses profile-guided optimization.
set -euo pipefail
profile_data=${CONCLAVE_PROFILE_DATA:+$(realpath -e "$CONCLAVE_PROFILE_DATA")}
cd -P "$(dirname "$0")/../../.."

case ${1:-} in
  amd64) machine=x86_64 ;;
  arm64) machine=aarch64 ;;
  *)
    echo "$0: ARCHITECTURE = '${1:-}' is not supported: pass amd64 or arm64" >&2
    exit 2
    ;;
esac
case ${2:-conclave} in
  conclave) profile=dist manifest=node/Cargo.toml ;;
  conclave-cli) profile=release manifest=node/cli/Cargo.toml ;;
  *)
    echo "$0: PACKAGE = '$2' is not supported: pass conclave or conclave-cli" >&2
    exit 2
    ;;
esac
target=$machine-unknown-linux-gnu
directory=$(realpath -m "${CARGO_TARGET_DIR:-target}")
CONCLAVE_COMMIT=$(git rev-parse HEAD)
# A constant date, in case a C library compiles it in.
export CONCLAVE_COMMIT SOURCE_DATE_EPOCH=0 RUSTFLAGS='' CFLAGS=''
for prefix in "$PWD=/conclave" "${CARGO_HOME:-$HOME/.cargo}=/cargo" "$directory=/target"; do
  RUSTFLAGS+=" --remap-path-prefix=$prefix"
  CFLAGS+=" -ffile-prefix-map=$prefix"
done
if [ -v CONCLAVE_INSTRUMENTED ]; then
  RUSTFLAGS+=' -Cprofile-generate'
elif [ -n "$profile_data" ]; then
  # A new name makes Cargo rebuild all dependencies with a new profile.
  copy=$directory/$(sha256sum <"$profile_data" | cut -c1-16).profdata
  install -D --compare --mode=644 "$profile_data" "$copy"
  RUSTFLAGS+=" -Cprofile-use=$copy"
fi
# A native build links with the toolchain that compiled its C++. An older linker can silently corrupt that code.
cross=()
[ "$machine" = "$(uname -m)" ] || cross=(--config "target.$target.linker='$machine-linux-gnu-gcc'")
CXXFLAGS=$CFLAGS cargo build --locked --profile $profile --manifest-path $manifest --target "$target" \
  --target-dir "$directory" "${cross[@]}"
echo "$directory/$target/$profile/conclave"
