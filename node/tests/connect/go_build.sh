# Builds the services of the mesh's tests: go_build.sh FOLDER. FOLDER/mesh is the program.
set -eu
sources=$(cd "$(dirname "$0")/go" && pwd)
. "$(dirname "$0")/../support/go.sh"
require go

rm -rf "$1"
mkdir -p "$1"
cd "$1"
choose_go
"$go" build -C "$sources" -buildvcs=false -o "$PWD/mesh" .
rm -rf "$PWD/go"
