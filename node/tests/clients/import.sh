# Tests `conclave migrate`: directories, a manifest, values, and resuming after an interruption. The binary is $1; every
# line is an assertion.
conclave=$1
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
code() { set +e; "$@" >out 2>err; echo $?; set -e; }

mkdir -p tree/shop/backend
echo '- !policy shop' > tree/base.yml
printf '%s\n' '- !policy backend' '- !host till' '- !variable pin' > tree/shop/shop.yml
{ i=0; while [ $i -lt 600 ]; do echo "- !variable v$i"; i=$((i+1)); done; } > tree/shop/backend/vars.yml
{
  i=0
  while [ $i -lt 600 ]; do echo "shop/backend/v$i: value $i"; i=$((i+1)); done
  echo 'shop/pin: {base64: AP8=}'
} > values.yml

# All files are validated before anything is sent.
$conclave import -d tree -v values.yml --check | grep -q '3 policy texts and 601 values'
printf 'shop/pin: 1\nshop/pin: 2\n' > twice.yml
test "$(code $conclave import -d tree -v twice.yml)" = 3
grep -q 'twice.yml:2: shop/pin is a duplicate of line 1' err
test "$(code $conclave resource show policy:shop)" = 6

# After SIGKILL in the middle it resumes, and does nothing twice.
$conclave import -d tree -v values.yml --output json >first 2>err &
pid=$!
i=0
until [ -s tree/.conclave-import.journal ] && [ "$(wc -l < tree/.conclave-import.journal)" -gt 40 ]; do
  i=$((i+1)); [ $i -lt 600 ]; sleep 0.02
done
kill -9 $pid || true
wait $pid || true
done_before=$(grep -c '"value"' tree/.conclave-import.journal || true)
$conclave import -d tree -v values.yml --output json >second 2>err
grep -q '"policies_done_before": 3' second
test "$(sed -n 's/.*"values_done_before": \([0-9]*\).*/\1/p' second)" -ge 30
test ! -e tree/.conclave-import.journal
test "$($conclave variable get -i shop/backend/v599)" = 'value 599'
test "$($conclave variable get -i shop/pin | od -An -tx1 | tr -d ' ')" = 00ff
# Each has one version: nothing was set twice.
$conclave list -k variable -s backend -l 1000 -i | grep -c '"version": 2' | grep -qx 0
# The API key of the new host is saved.
test "$(stat -c %a conclave-import-keys.jsonl)" = 600
grep -q dev:host:shop/till conclave-import-keys.jsonl
grep -rq 'value 5' tree/.conclave-import* 2>/dev/null && exit 1

# A new import skips equal values, reports refused ones, and sets the rest.
$conclave import -v values.yml | grep -q '0 set, 601 equal already'
printf 'shop/pin: changed\nshop/nowhere: x\n' > more.yml
test "$(code $conclave import -v more.yml)" = 7
grep -q 'more.yml:2: shop/nowhere: .*404 Not Found' err
grep -q '1 set' out
test "$($conclave variable get -i shop/pin)" = changed
test -e more.yml.journal

# A manifest, and a policy that the server refuses: the error has file, line and column.
cat > tree/conclave-import.yml <<'YAML'
policies:
- {branch: root, file: base.yml}
- {branch: shop, file: bad.yml, mode: update}
YAML
printf '%s\n' '- !host other' '- !nonsense x' > tree/bad.yml
test "$(code $conclave import -d tree --journal j)" = 7
grep -q 'tree/bad.yml:2:3: .*422' err
echo '- !host other' > tree/bad.yml
$conclave import -d tree --journal j --output json | grep -q '"policies_done_before": 1'
test "$($conclave resource exists host:shop/other)" = true
echo "the import holds"
