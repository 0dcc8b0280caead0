# shellcheck shell=bash disable=SC2034
# Sourced by the scripts that take BINARY and DIRECTORY. Selects the binary, and sets out.
source "$(dirname "${BASH_SOURCE[0]}")/common.sh"

[ $# -eq 2 ] || refuse 'pass BINARY and DIRECTORY'
select_binary "$1"
mkdir -p "$2"
out=$(realpath "$2")
