# Reads unusual ids, binary values and large numbers of both. The binary is $1; every line is an assertion.
conclave=$1
cd "$(mktemp -d)"
code() { set +e; "$@" >out 2>err; echo $?; set -e; }

# An id with a comma is read as it was written, alone and among others.
printf '%s\n' '- !variable "a, b"' '- !variable a' '- !variable c' '- !variable "x,y"' '- !variable x' > policy.yml
$conclave policy load -b root -f policy.yml >/dev/null
for id in 'a, b' a c 'x,y' x; do $conclave variable set -i "$id" -v "value of $id" >/dev/null; done
test "$($conclave variable get -i 'a, b')" = 'value of a, b'
test "$($conclave variable get -i 'a, b' -n 1)" = 'value of a, b'
$conclave variable get -i a,c | grep -q '"dev:variable:c": "value of c"'
$conclave variable get --exact -i 'a, b' -i x,y -i c >several
grep -q '"dev:variable:a, b": "value of a, b"' several
grep -q '"dev:variable:x,y": "value of x,y"' several
test "$(code $conclave variable get -i 'a,nothing')" = 6
grep -q 'dev:variable:nothing' err

# Text and binary values together.
printf '\000\377' | $conclave variable set -i x -f - >/dev/null
$conclave variable get -i a,x >several
grep -q '"dev:variable:a": "value of a"' several
tr -d ' \n' < several | grep -q '"dev:variable:x":{"base64":"AP8="}'

# A thousand long ids in one command.
long=$(printf 'team-%090d' 0 | tr 0 x)
seq 1000 | sed "s|.*|- !variable $long/&|" > policy.yml
seq 1000 | sed "s|.*|$long/&: value &|" > values.yml
$conclave policy load -b root -f policy.yml >/dev/null
$conclave import -v values.yml >/dev/null
$conclave variable get -i "$(seq 1000 | sed "s|.*|$long/&|" | paste -sd,)" >several
test "$(grep -c '"value ' several)" = 1000

# A thousand ids in one request, by HTTP/1.1 and HTTP/2; if the URL is too long, the error says so.
seq 1000 | sed 's|.*|- !variable prod/shop/backend/database-&|' > policy.yml
seq 1000 | sed 's|.*|prod/shop/backend/database-&: value &|' > values.yml
$conclave policy load -b root -f policy.yml >/dev/null
$conclave import -v values.yml >/dev/null
ask() {
  ids=$(seq 1000 | sed "s|.*|dev:variable:$1&|" | paste -sd,)
  printf 'url = "%s/secrets?variable_ids=%s"\n' "$CONJUR_APPLIANCE_URL" "$ids" |
    curl -s --cacert "$CONJUR_CERT_FILE" -H "$($conclave authenticate -H)" "$2" -K -
}
for version in --http1.1 --http2; do
  test "$(ask prod/shop/backend/database- $version | grep -o '"value ' | wc -l)" = 1000
  ask prod/shop/backend/database-of-the-shops-old- $version | grep -q 'request fewer items'
done

# Long lists are complete.
seq 11000 | sed 's/.*/- !variable many-&/' > policy.yml
$conclave policy load -b root -f policy.yml >/dev/null
$conclave list -k variable >listed
test "$(grep -c '^dev:variable:many-' listed)" = 11000
test "$(sort -u listed | wc -l)" = "$(wc -l < listed)"
test "$(wc -l < listed)" = "$($conclave list -k variable --count)"
test "$($conclave list -k variable -l 10500 | wc -l)" = 10500
test "$($conclave list -k variable -l 7 | wc -l)" = 7
test "$($conclave list -k variable -o 11000 | wc -l)" = "$(($(wc -l < listed) - 11000))"
echo "all are there"
