//! End-to-end tests of whole clusters: failover, load balancers, audit trail, metrics, membership, backup and
//! recovery. The checks are in the Python scripts in `dev/`, `backup/` and `clients/`.

use std::path::Path;
use std::process::{Command, Stdio};

use crate::scripts::{python_environment, require, run};

/// Time limit of operations for which the documentation promises a few seconds. Debug builds that run next to other
/// tests get a minute.
const DEADLINE_S: &str = if cfg!(debug_assertions) { "60" } else { "5" };

fn conclave() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_conclave"));
    command.stdin(Stdio::null()).env("CONCLAVE_WITHIN_S", DEADLINE_S);
    command
}

#[test]
fn public_clients_work_and_survive_a_killed_leader() {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/dev/first_day.py");
    run(
        conclave().args(["dev", "--run"]).arg(python_environment("conjur-api")).arg(script),
        "first_day.py",
    );
}

#[test]
fn generated_requests_with_random_names_get_only_documented_responses() {
    send_generated_requests("random_names");
}

#[test]
fn generated_requests_with_existing_names_get_only_documented_responses() {
    send_generated_requests("existing_names");
}

fn send_generated_requests(case: &str) {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/dev/generated_requests.py");
    let size = ["dev", "--voters", "1", "--followers", "0", "--run"];
    let mut command = conclave();
    command
        .env("CONCLAVE_CONNECT_ACCOUNT", "dev")
        .env("CONCLAVE_CASE", case)
        .args(size)
        .arg(python_environment("schemathesis"))
        .arg(script);
    run(&mut command, "generated_requests.py");
}

#[test]
fn haproxy_sends_requests_only_to_nodes_that_can_serve() {
    let files = Path::new(env!("CARGO_MANIFEST_DIR")).join("deploy/haproxy");
    let scratch = tempfile::tempdir().unwrap();
    let arguments = [&files.to_string_lossy(), &scratch.path().to_string_lossy()];
    run_dev_script(["3", "1"], "load_balancer.py", &arguments.map(|path| &**path));
}

#[test]
fn every_authenticator_works_through_haproxy_and_with_all_voters_down() {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    // Nodes need the cloud endpoints at their start, so the script starts the cluster.
    let mut script = Command::new(python_environment("conjur-api"));
    script.stdin(Stdio::null()).env("CONCLAVE_WITHIN_S", DEADLINE_S);
    script.arg(here.join("tests/clients/every_way.py")).arg(env!("CARGO_BIN_EXE_conclave"));
    run(script.arg(here.join("deploy/haproxy")), "every_way.py");
}

#[test]
fn ldap_sync_runs_by_command_and_by_schedule_across_leader_changes() {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients/ldap_sync.py");
    let mut dev = conclave();
    dev.args(["dev", "--run"])
        .arg(python_environment("conjur-api"))
        .arg(script)
        .arg(env!("CARGO_BIN_EXE_conclave"));
    run(&mut dev, "ldap_sync.py");
}

#[test]
fn every_released_secret_is_in_the_audit_chain_once_despite_node_crashes() {
    run_dev_script(["3", "1"], "audit_trail.py", &[env!("CARGO_BIN_EXE_conclave")]);
}

#[test]
fn syslog_collector_gets_every_audit_record_and_never_delays_requests() {
    let scratch = tempfile::tempdir().unwrap();
    run_dev_script(["3", "1"], "siem.py", &[&scratch.path().to_string_lossy(), "outputs"]);
}

#[test]
fn syslog_collector_of_the_cluster_gets_the_records_of_a_lost_leader() {
    let scratch = tempfile::tempdir().unwrap();
    run_dev_script(["3", "1"], "siem.py", &[&scratch.path().to_string_lossy(), "collector"]);
}

#[test]
fn cli_commands_end_with_their_documented_exit_codes() {
    let binary = env!("CARGO_BIN_EXE_conclave");
    let script = r#"
        export HOME=$(mktemp -d) && cd $HOME
        code() { set +e; "$@" >out 2>err; echo $?; set -e; }
        key=$CONJUR_AUTHN_API_KEY url=$CONJUR_APPLIANCE_URL cert=$CONJUR_CERT_FILE
        unset CONJUR_AUTHN_LOGIN CONJUR_AUTHN_API_KEY CONJUR_APPLIANCE_URL CONJUR_ACCOUNT CONJUR_CERT_FILE
        test $(code $1 whoami) = 3
        $1 init -u $url -a dev -c $cert
        test $(code $1 init -u $url -a dev -c $cert) = 3
        test $(code $1 whoami) = 4
        test $(echo wrong | code $1 login -i admin) = 4
        echo $key | $1 login -i admin --password-file -
        test "$(stat -c %a .netrc .conjurrc | sort -u)" = 600
        $1 whoami | grep -q 'admin in account dev'
        $1 whoami --output json | grep -q '"username": "admin"'
        $1 list -k variable | grep -qx dev:variable:app/db/password
        printf '%s\n' '- !variable from-cli' > policy.yml
        $1 policy load -b root -f policy.yml | grep -q version
        $1 policy load -b root -f policy.yml --output json | grep -q version
        head -c 4096 /dev/urandom > value
        $1 variable set -i from-cli -f value
        $1 variable get -i from-cli > read; cmp value read
        $1 variable get -i app/db/password,from-cli | grep -q '"base64"'
        test $(code $1 variable get -i nothing) = 6; grep -q CONJ00076E err
        printf '%s\n' '- !nonsense x' > bad.yml
        test $(code $1 policy load -b root -f bad.yml) = 7; grep -q 'line 1' err
        curl -sf --cacert $cert -H "$($1 authenticate -H)" $url/whoami | grep -q admin
        # An API key that could not be written is not changed, and a policy whose keys could not be written is not loaded.
        test $(code $1 user rotate-api-key --key-file none/key) = 3
        mkdir imported && printf '%s\n' '- !host from-import' > imported/hosts.yml
        test $(code $1 import -d imported --keys-file none/keys) = 3
        test $(code $1 resource exists host:from-import -e) = 6
        $1 whoami | grep -q 'admin in account dev'
        $1 logout
        test $(code $1 whoami) = 4
        test $(code $1 variable) = 2
    "#;
    require(&["curl"]);
    let args = ["dev", "--voters", "1", "--followers", "0", "--run", "sh", "-exc", script, "sh"];
    run(conclave().args(args).arg(binary), "the command line");
}

#[test]
fn accounts_are_managed_by_operator_and_by_permitted_roles_over_https() {
    let script = r#"
        cfg=$CONCLAVE_DEV_DIR/n1/conclave.toml
        code() { set +e; "$@" >out 2>err; echo $?; set -e; }
        cd $(mktemp -d)
        test "$($1 account list --config $cfg)" = dev
        url=$CONJUR_APPLIANCE_URL
        call() { curl -s --cacert $CONJUR_CERT_FILE "$@"; }
        test $(call -o /dev/null -w '%{http_code}' -H "$($1 authenticate -H)" $url/accounts) = 403
        key=$($1 account create --config $cfg '!' | tail -1)
        token=$(call -H 'accept-encoding: base64' -d "$key" "$url/authn/!/admin/authenticate")
        as="authorization: Token token=\"$token\""
        test "$(call -H "$as" $url/accounts)" = '["dev"]'
        call -H "$as" -d id=acme $url/accounts | grep -q api_key
        $1 account list --config $cfg --output json | grep -q acme
        test $(code $1 account delete --config $cfg acme --confirm dev) = 2
        test $(code $1 account delete --config $cfg nobody --confirm nobody) = 6
        $1 account delete --config $cfg acme --confirm acme
        test "$(call -H "$as" $url/accounts)" = '["dev"]'
    "#;
    require(&["curl"]);
    let args = ["dev", "--voters", "1", "--followers", "0", "--run", "sh", "-ec", script, "sh"];
    run(conclave().args(args).arg(env!("CARGO_BIN_EXE_conclave")), "accounts");
}

#[test]
fn data_keys_rotate_without_a_failed_request() {
    run_dev_script(["3", "1"], "key_rotation.py", &[env!("CARGO_BIN_EXE_conclave")]);
}

/// Runs a script of `tests/backup`, which starts its own nodes.
fn run_backup_script(name: &str) {
    require(&["python3"]);
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/backup").join(name);
    let scratch = tempfile::tempdir().unwrap();
    let mut python = Command::new("python3");
    python.arg(script).arg(env!("CARGO_BIN_EXE_conclave")).arg(scratch.path());
    run(&mut python, name);
}

#[test]
fn backup_made_under_load_is_restored_and_clients_reconnect() {
    run_backup_script("restore.py");
}

#[test]
fn killed_restore_and_recovery_finish_when_run_again() {
    run_backup_script("cut_short.py");
}

#[test]
fn survivor_of_lost_quorum_becomes_a_new_cluster_and_grows() {
    run_backup_script("lost_quorum.py");
}

#[test]
fn voters_move_one_at_a_time_behind_haproxy_and_all_at_once() {
    run_backup_script("moves.py");
}

#[test]
fn files_that_keep_the_most_apply_at_a_pinned_feature_level() {
    run_backup_script("pinned_level.py");
}

/// Runs a script of `tests/dev` in a development cluster of this size.
fn run_dev_script(size: [&str; 2], name: &str, arguments: &[&str]) {
    require(&["python3"]);
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut dev = conclave();
    dev.env("CONCLAVE", env!("CARGO_BIN_EXE_conclave"));
    dev.args(["dev", "--voters", size[0], "--followers", size[1], "--run", "python3"]);
    dev.arg(here.join("tests/dev").join(name)).args(arguments);
    run(&mut dev, name);
}

#[test]
fn every_documented_metric_is_exported_by_every_member() {
    let manual = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/reference/metrics.md");
    run_dev_script(["3", "1"], "metrics.py", &[&manual.to_string_lossy()]);
}

#[test]
fn invalid_seeds_and_removed_nodes_are_refused_and_recorded() {
    run_dev_script(["3", "0"], "refusals.py", &[]);
}

#[test]
fn command_line_at_a_follower_sends_writes_to_the_voters() {
    run_dev_script(["3", "1"], "follower_writes.py", &[]);
}

#[test]
fn automation_joins_a_follower_through_the_load_balancer() {
    let files = Path::new(env!("CARGO_MANIFEST_DIR")).join("deploy/haproxy");
    run_dev_script(["3", "0"], "seed_service.py", &[&files.to_string_lossy()]);
}

#[test]
fn autopilot_removes_dead_members_and_promotes_only_healthy_ones() {
    run_dev_script(["3", "1"], "autopilot.py", &[]);
}

#[test]
fn failed_leader_rejoins_by_itself_and_leadership_returns_to_a_chosen_node() {
    run_dev_script(["3", "0"], "members.py", &["failed_leader", "failback"]);
}

#[test]
fn two_lost_voters_of_five_are_replaced_in_either_order() {
    run_dev_script(["5", "0"], "members.py", &["two_of_five"]);
}

#[test]
fn follower_without_replication_is_unhealthy_within_five_seconds() {
    run_dev_script(["3", "1"], "members.py", &["stale_follower"]);
}

#[test]
fn leader_check_never_succeeds_on_two_nodes_at_once() {
    run_dev_script(["3", "0"], "members.py", &["one_leader"]);
}
