# shellcheck shell=bash disable=SC2034
# Sourced by the scripts that take BINARY and DIRECTORY. Sets binary, out, version, deploy and work.
if [ $# -ne 2 ]; then
  echo "usage: $0 BINARY DIRECTORY" >&2
  exit 2
fi
binary=$(realpath -m "$1")
if ! read -r program version _ < <("$binary" --version) || [ "$program" != conclave ]; then
  echo "$0: BINARY = $1 is not a conclave that runs on this machine: pass the path of one" >&2
  exit 2
fi
umask 022
mkdir -p "$2"
out=$(realpath "$2")
deploy=$(realpath "$(dirname "${BASH_SOURCE[0]}")")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
# With the time of the commit for all files, the same binary gives the same bytes.
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git -C "$deploy" log -1 --format=%ct 2>/dev/null || date +%s)}
export SOURCE_DATE_EPOCH LC_ALL=C

set_times() { find "$1" -exec touch --no-dereference --date="@$SOURCE_DATE_EPOCH" {} +; }
