//! Tests of the command line and of `conclave dev` that need nothing but a POSIX shell.

#![expect(clippy::unwrap_used, reason = "helpers of tests fail loudly")]

use std::path::Path;
use std::process::{Command, Stdio};

const CONCLAVE: &str = env!("CARGO_BIN_EXE_conclave");

fn conclave() -> Command {
    let mut command = Command::new(CONCLAVE);
    command.stdin(Stdio::null());
    command
}

/// Runs a shell script of `clients/` in a development cluster; `$1` is the path of this program.
fn run_shell_in_dev_cluster(size: &[&str], script: &str) {
    let scratch = tempfile::tempdir().unwrap();
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients").join(script);
    let mut command = conclave();
    command.arg("dev").args(size).args(["--run", "sh", "-eu"]).arg(path).arg(CONCLAVE);
    let status = command.env("TMPDIR", scratch.path()).status().unwrap();
    assert!(status.success(), "{script} ended with {status}");
}

#[test]
fn version_names_the_commit_of_the_build() {
    let output = Command::new(CONCLAVE).arg("--version").output().unwrap();
    let commit = option_env!("CONCLAVE_COMMIT").unwrap_or("unknown");
    let expected = format!("conclave {} (commit {commit})\n", env!("CARGO_PKG_VERSION"));
    assert_eq!(String::from_utf8(output.stdout).unwrap(), expected);
}

#[test]
fn dev_run_sets_environment_and_returns_exit_code_of_the_command() {
    let script = r#"set -e
        test "${CONJUR_APPLIANCE_URL%%:*}" = https
        grep -q 'BEGIN CERTIFICATE' "$CONJUR_CERT_FILE"
        test "$CONJUR_ACCOUNT/$CONJUR_AUTHN_LOGIN" = dev/admin
        test -n "$CONJUR_AUTHN_API_KEY"
        exit 42"#;
    let args = ["dev", "--voters", "1", "--followers", "0", "--run", "sh", "-c", script];
    let status = conclave().args(args).status().unwrap();
    assert_eq!(status.code(), Some(42));
}

#[test]
fn dev_data_directory_keeps_secrets_ports_and_keys() {
    let folder = tempfile::tempdir().unwrap();
    let binary = env!("CARGO_BIN_EXE_conclave");
    let dev = |script: &str| {
        let output = conclave()
            .args(["dev", "--voters", "1", "--followers", "1", "--data"])
            .arg(folder.path())
            .args(["--run", "sh", "-ec", script, "sh", binary])
            .output()
            .unwrap();
        let error = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(output.status.success(), "{script}: {error}");
        String::from_utf8(output.stdout).unwrap()
    };
    let first = dev("printf kept | $1 variable set -i app/db/url -f - >&2
                     $1 variable get -i app/db/url; echo; echo $CONJUR_AUTHN_API_KEY
                     grep '\"url\"' $CONCLAVE_DEV_DIR/nodes.json");
    assert!(first.starts_with("kept\n"), "{first}");
    let second = dev("$1 variable get -i app/db/url; echo; echo $CONJUR_AUTHN_API_KEY
                      grep '\"url\"' $CONCLAVE_DEV_DIR/nodes.json");
    assert_eq!(first, second, "the second run started a different cluster");
    let refused = dev(
        "$1 dev --voters 1 --followers 1 --data $CONCLAVE_DEV_DIR --run true 2>&1 || echo exit $?",
    );
    assert!(refused.contains("in use by another") && refused.ends_with("exit 3\n"), "{refused}");
}

#[test]
fn dev_edge_serves_the_sample_secret_and_is_kept_in_the_data_directory() {
    let folder = tempfile::tempdir().unwrap();
    let dev = |edges: &str, script: &str, key: &str| {
        let output = conclave()
            .args(["dev", "--voters", "1", "--followers", "1", "--edges", edges, "--data"])
            .arg(folder.path())
            .args(["--run", "sh", "-ec", script, "sh", CONCLAVE, key])
            .output()
            .unwrap();
        assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    };
    let report = r"tries=600
        until $1 cluster status --config $CONCLAVE_DEV_DIR/f1/conclave.toml |
            grep -q 'dev:host:edge-1: joined, lag [0-9]'
        do tries=$((tries - 1)); test $tries -gt 0; sleep 0.1; done
        echo $CONCLAVE_EDGE_URLS";
    let url = dev("1", report, "");
    assert!(url.starts_with("https://127.0.0.1:"), "{url}");

    let roles = std::fs::read(folder.path().join("created_roles.json")).unwrap();
    let roles: serde_json::Value = serde_json::from_slice(&roles).unwrap();
    let key = roles["created_roles"]["dev:host:app/web-01"]["api_key"].as_str().unwrap();
    let read = "echo $CONCLAVE_EDGE_URLS
        export CONJUR_AUTHN_LOGIN=host/app/web-01 CONJUR_AUTHN_API_KEY=$2
        for url in $CONCLAVE_EDGE_URLS
        do CONJUR_APPLIANCE_URL=$url $1 run --from app/db -- printenv PASSWORD; done";
    let output = dev("2", read, key);
    let (urls, values) = output.split_once('\n').unwrap();
    assert_eq!(urls.split_once(' ').unwrap().0, url.trim());
    assert_eq!(values, "correct horse battery staple\n".repeat(2));
}

#[test]
fn operator_gets_no_secrets_through_an_edge_and_the_list_of_a_theft_outlasts_the_edge() {
    run_shell_in_dev_cluster(&["--voters", "1", "--followers", "0", "--edges", "1"], "edge.sh");
}

#[test]
fn killed_import_resumes_where_it_stopped() {
    run_shell_in_dev_cluster(&["--voters", "3", "--followers", "0"], "import.sh");
}

#[test]
fn policy_text_that_declares_its_own_branch_never_replaces_it() {
    run_shell_in_dev_cluster(&["--voters", "1", "--followers", "0"], "branches.sh");
}

#[test]
fn dev_run_with_a_quoted_command_line_explains_the_right_form() {
    let args = ["dev", "--voters", "1", "--followers", "0", "--run", "echo with arguments"];
    let output = conclave().args(args).output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{error}");
    assert!(error.contains("--run echo with arguments"), "{error}");
    assert!(error.contains("sh -c 'echo with arguments'"), "{error}");
}
