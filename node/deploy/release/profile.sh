#!/usr/bin/env bash
# Runs benchmarks against an instrumented server, and writes the data for profile-guided optimization to FILE.
# See node/docs/development/release.md.
set -euo pipefail

fail() {
  echo "$0: $1" >&2
  exit 2
}

[ $# -eq 1 ] || fail 'pass the FILE to write'
out=$(realpath "$1")
cd -P "$(dirname "$0")/../../.."
PATH=$(rustc --print target-libdir)/../bin:$PATH
# The format of raw profiles changes with LLVM's major version.
llvm=$(rustc -vV | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p')
[[ $(llvm-profdata --version 2>&1) == *"LLVM version $llvm."* ]] ||
  fail "llvm-profdata $llvm is missing: run rustup component add llvm-tools"

raw=$(mktemp -d)
trap 'rm -rf "$raw"' EXIT
server=$(CONCLAVE_INSTRUMENTED=1 node/deploy/release/build.sh "$(dpkg --print-architecture)")

train() {
  LLVM_PROFILE_FILE=$raw/%m.profraw cargo run --locked --release --package conclave-bench -- \
    "$@" --rounds 1 --server "$server" >&2
}

for workload in write read fleet; do
  train "$workload" --seconds 4 --warm-up 1 --hosts 1024
done
train write --seconds 4 --warm-up 1 --clients 2
train policy-load --records 5000
[ -n "$(find "$raw" -type f -size +0)" ] || fail "$server has written no profile: check that its nodes exit normally"
llvm-profdata merge --output "$out" "$raw"
