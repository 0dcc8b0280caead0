# shellcheck shell=bash disable=SC2034
# Sourced by the scripts that make files of a release. Sets deploy and work.
umask 022
deploy=$(realpath "$(dirname "${BASH_SOURCE[0]}")")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
# With the time of the commit for all files, the same binary gives the same bytes.
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git -C "$deploy" log -1 --format=%ct 2>/dev/null || date +%s)}
export SOURCE_DATE_EPOCH LC_ALL=C

set_times() { find "$1" -exec touch --no-dereference --date="@$SOURCE_DATE_EPOCH" {} +; }

refuse() {
  echo "$0: $1" >&2
  exit 2
}

# Sets binary, architecture (Debian's name), machine (the kernel's), description, program and version. PROGRAMS is a
# pattern of the programs that are accepted.
select_binary() {
  binary=$(realpath -m "$1")
  case $(readelf --file-header "$binary" 2>/dev/null) in
    *AArch64*) architecture=arm64 machine=aarch64 ;;
    *X86-64*) architecture=amd64 machine=x86_64 ;;
    *) refuse "BINARY = $1 is not an amd64 or arm64 executable: pass the path of conclave" ;;
  esac
  description=$(on_machine "$binary" --version) ||
    refuse "BINARY = $1 cannot be run: install libgcc-s1:$architecture, and qemu-user for a foreign architecture"
  read -r program version _ <<<"$description"
  [[ $program =~ ^(${PROGRAMS:-conclave})$ ]] || refuse "BINARY = $1 is $program: pass the path of conclave"
}

on_machine() {
  if [ "$machine" = "$(uname -m)" ]; then "$@"; else "qemu-$machine" "$@"; fi
}

# Runs a program of binutils for the binary's architecture.
binutils() {
  if [ "$machine" = "$(uname -m)" ]; then "$@"; else "$machine-linux-gnu-$1" "${@:2}"; fi
}
