# The output of `policy show` for a branch cannot replace the branch by mistake. The binary is $1; every line is an
# assertion.
conclave=$1
cd "$(mktemp -d)"
code() { set +e; "$@" >out 2>err; echo $?; set -e; }

echo '- !policy trap' > policy.yml
$conclave policy load -b root -f policy.yml >/dev/null
printf '%s\n' '- !variable v' '- !policy inner' > policy.yml
$conclave policy load -b trap -f policy.yml >/dev/null
$conclave variable set -i trap/v -v kept >/dev/null

# The output says into which branch it must be loaded.
$conclave policy show -b trap -f t.yml 2>err
grep -q 'load it into the parent branch root' err
head -1 t.yml | grep -q '^# Current policy of trap\. .* conclave policy update -b root$'
$conclave policy show -b trap/inner | head -1 | grep -q 'policy update -b trap$'
$conclave policy show -b root | grep -q 'parent branch' && exit 1

# Replacing the branch with it is refused, and nothing is deleted.
test "$(code $conclave policy replace -b trap -f t.yml)" = 2
grep -q 'conclave policy update -b root -f t.yml.*--force' err
mkdir -p tree/trap && cp t.yml tree/trap
test "$(code $conclave import -d tree --mode replace)" = 3
grep -q 'trap/t.yml declares only the branch trap itself' err
test "$($conclave variable get -i trap/v)" = kept
$conclave policy replace -b trap -f t.yml --dry-run 2>err | sed -n '/"deleted"/,/^  }/p' >deleted
grep -q 'dev:variable:trap/v"' deleted
grep -q 'would delete' err
test "$($conclave variable get -i trap/v)" = kept

# Loading it into the parent branch changes nothing; --force replaces the branch anyway.
$conclave policy update -b root -f t.yml >/dev/null
test "$($conclave variable get -i trap/v)" = kept
$conclave policy replace -b trap -f t.yml --force >/dev/null
test "$(code $conclave variable get -i trap/v)" = 6
test "$($conclave resource exists variable:trap/trap/v)" = true
echo "the branch holds"
