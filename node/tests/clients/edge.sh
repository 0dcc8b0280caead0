#!/bin/sh
# Tests who can add an edge, and the list after a theft. The binary is $1; every line is an assertion.
conclave=$1
config=$CONCLAVE_DEV_DIR/n1/conclave.toml
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work" || exit
code() { set +e; "$@" >out 2>err; echo $?; set -e; }
revoke() { "$conclave" edge revoke "$@" --config "$config" --output json; }

cat >policy.yml <<'POLICY'
- [!user olga, !webservice conjur/cluster, !variable other/copy, !policy own]
- !permit {role: !user olga, privileges: [read, update], resource: !webservice conjur/cluster}
- !permit {role: !user olga, privileges: [read, update], resource: !policy own}
POLICY
key=$("$conclave" policy update -b root -f policy.yml | sed -n 's/.*"api_key": "\(.*\)".*/\1/p')
sed "s/^\[api\]$/&\noperator_accounts = ['dev']/" "$config" >changed.toml
cat changed.toml >"$config"
"$conclave" cluster config reload --config "$config"
add() { CONJUR_AUTHN_LOGIN=olga CONJUR_AUTHN_API_KEY=$key "$conclave" edge add "$1" --names branch.example.com --out -; }
# A host that does not exist may be declared later, with secrets.
for host in app/web-01 app/later later; do
  test "$(code add $host)" = 5
done
test "$(code add own/branch)" = 0

"$conclave" variable set -i other/copy -v 'correct horse battery staple'
revoke edge-1 >list
grep -q '"dev:variable:app/db/password"' list
grep -q '"dev:variable:other/copy"' list
test "$(code revoke edge-1 --check --ignore-deleted --allow-incomplete)" = 1
# A machine that never joined has received nothing.
"$conclave" grant host:own/branch other/
test "$(code revoke own/branch --check)" = 0
"$conclave" edge remove edge-1 --config "$config"
revoke edge-1 | grep -q '"dev:variable:app/db/password"'
test "$(code revoke app/web-01)" = 6
