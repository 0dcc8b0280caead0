#!/usr/bin/env bash
# Builds the fuzzer and runs one target for ten minutes, under limits on memory and on the time for one input.
# Usage: run.sh TARGET [OPTION or INPUT FILE for libFuzzer]...
set -euo pipefail

if [[ $# -eq 0 ]]; then
  echo "usage: $0 TARGET [OPTION or INPUT FILE for libFuzzer]..." >&2
  exit 2
fi
target=$1
shift

cd "$(dirname "$0")/../.."
RUSTC_WORKSPACE_WRAPPER=$PWD/node/fuzz/instrument.sh \
  cargo build --workspace --bin fuzzer --features conclave-fuzz/libfuzzer
build=$(realpath "${CARGO_TARGET_DIR:-target}")

mkdir -p "$build/fuzz/$target"
cd "$build/fuzz/$target"
echo "the corpus and failing inputs are in $PWD" >&2
# Given a directory, libFuzzer searches for new inputs. Given files, it runs only those.
inputs=(corpus)
for argument; do
  [[ $argument == -* ]] || inputs=()
done
# -malloc_limit_mb takes effect only with a sanitizer, so each target also measures its allocations.
exec "$build/debug/fuzzer" "--target=$target" -dict=dictionary -max_len=16384 -len_control=0 \
  -rss_limit_mb=1024 -malloc_limit_mb=256 -timeout=10 -max_total_time=600 -print_final_stats=1 "$@" "${inputs[@]}"
