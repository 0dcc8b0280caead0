# Builds a module of `go` for tests, with the programs that it names as its tools:
# go_build.sh clients|cert-manager|caddy FOLDER.
set -eu
sources=$(cd "$(dirname "$0")/go/$1" && pwd)
. "$(dirname "$0")/../support/go.sh"
require go

mkdir -p "$2"
cd "$2"
# Tests that run at once share the folder.
exec 9>lock
flock 9
choose_go
# Programs that run once need no optimization, which takes a fifth of the time.
"$go" build -C "$sources" -buildvcs=false -gcflags='all=-N -l -dwarf=false' -ldflags='-s -w' -o "$PWD/" . tool
rm -rf "$PWD/go"
