# Builds the tests of a public Go module, which `go` fetches: go_tests.sh MODULE VERSION FOLDER. FOLDER/source
# then has its sources, and FOLDER/programs a program for the tests of each package.
set -eu
module=$1 version=$2 folder=$3
. "$(dirname "$0")/../support/go.sh"

require go ip openssl

rm -rf "$folder"
mkdir -p "$folder/programs"
cd "$folder"

choose_go
fetch "$module@$version" source
cd source
"$go" test -buildvcs=false -vet=off -c -o "$folder/programs/" ./...
rm -rf "$folder/go"
