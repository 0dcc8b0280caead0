//! Tests of `conclave run` with static secrets.

use std::fs;
use std::path::Path;

use conclave_common::exit::Exit;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

use crate::fixture::{ACCOUNT, Client, Daemon, DevCluster, Output, wait_until};

const POLICY: &str = "
- !host reader
- !policy {id: kv, annotations: {kv/version: '1'}, body: [!group readers]}
- !grant {role: !group kv/readers, member: !host reader}";

struct Setup {
    cluster: DevCluster,
    admin: Client,
    reader_key: String,
}

impl Setup {
    async fn start() -> Self {
        let cluster = DevCluster::start().await;
        let admin = cluster.admin().await;
        let reader_key = admin.load_policy(POLICY).await.remove("host/reader").unwrap();
        Self { cluster, admin, reader_key }
    }

    async fn put(&self, keys: Value) {
        let token = self.cluster.admin_cli(&["authenticate", "-H"]).await;
        let token = token.assert_success().split('"').nth(1).unwrap();
        let request = self.admin.put("/v1/kv/db").header("x-vault-token", token).json(&keys);
        request.send().await.assert_status(StatusCode::NO_CONTENT);
    }

    async fn run(&self, manifest: &str, script: &str) -> Output {
        self.cluster.write("secrets.yml", manifest);
        self.cluster.admin_cli(&["run", "--", "sh", "-c", script]).await
    }

    fn watch(&self, log: &str, arguments: &[&str]) -> Daemon {
        let mut command = self.cluster.admin_command(&self.admin, &["run", "--watch"]);
        command.args(arguments).env("CONJUR_AUTHN_LOGIN", "host/reader");
        command.env("CONJUR_AUTHN_API_KEY", &self.reader_key);
        Daemon::spawn(command, self.cluster.path(log))
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.cluster.path(file)).unwrap_or_default()
    }

    async fn wait_for(&self, files: &[&str], text: &str) {
        wait_until(text, async || files.iter().all(|file| self.read(file).contains(text))).await;
    }
}

#[tokio::test]
async fn command_starts_only_with_all_values_and_leaves_no_files() {
    let setup = Setup::start().await;
    let value = "it's $(false) \"ü\"\n";
    setup.put(json!({"a": value, "nul": "\0"})).await;
    let manifest = "
summon.files: [{path: out, format: bash, secrets: {A: !var kv/db/a}}]
FILE: !var:file kv/db/nul
";
    for (entry, exit) in
        [("B: !var missing", Exit::NotFound), ("B: !var kv/db/nul", Exit::Configuration)]
    {
        let output = setup.run(&[manifest, entry].concat(), "echo started").await;
        output.assert_exit_code(exit as i32);
        assert!(output.stdout.is_empty() && !setup.cluster.path("out").exists());
    }
    let show = r#"dirname $FILE; stat -Lc %a ${FILE%/*} $FILE out; . ./out; printf %s "$A";"#;
    for (end, code) in [("exit 42", 42), ("kill $PPID; exec sleep 80", 143)] {
        let output = setup.run(manifest, &[show, end].concat()).await;
        output.assert_exit_code(code);
        let (directory, rest) = output.stdout.split_once('\n').unwrap();
        assert_eq!(rest, format!("700\n600\n600\n{value}"));
        assert!(!Path::new(directory).exists() && !setup.cluster.path("out").exists());
    }

    setup.cluster.admin_cli(&["run"]).await.assert_success();
    setup.run(manifest, "true").await.assert_exit_code(Exit::Configuration as i32);
    setup.cluster.write("secrets.yml", manifest.replace("path: out", "path: out, overwrite: true"));
    setup
        .cluster
        .admin_cli(&["run", "--", "no-such-program"])
        .await
        .assert_exit_code(Exit::Usage as i32);
    assert!(setup.read("out").starts_with("export A="));

    let wrapper =
        "(trap 'echo stopped; exit' TERM; kill $PPID; for _ in $(seq 80); do sleep 1; done) & wait";
    assert_eq!(setup.run("A: a", wrapper).await.stdout, "stopped\n");
}

#[tokio::test]
async fn from_passes_keys_but_neither_credentials_nor_reserved_names() {
    let setup = Setup::start().await;
    let arguments = ["run", "--from", "kv/db", "--", "env"];
    setup.cluster.admin_cli(&arguments).await.assert_exit_code(Exit::NotFound as i32);

    setup.put(json!({"shop-port": 5432, "home": "skipped", "ld.test": "skipped"})).await;
    let output = setup.cluster.admin_cli(&arguments).await;
    let environment = output.assert_success();
    assert!(environment.contains("SHOP_PORT=5432\n"));
    assert!(!environment.contains("=skipped") && !environment.contains(setup.cluster.admin_key()));

    setup.put(json!({"a-b": "1", "a.b": "2"})).await;
    setup.cluster.admin_cli(&arguments).await.assert_exit_code(Exit::Configuration as i32);
}

#[tokio::test]
async fn watch_applies_each_change_once_and_outlasts_a_missing_privilege() {
    let setup = Setup::start().await;
    setup.put(json!({"key-a": "1", "key-b": "1"})).await;
    let entries = "{KEY_A: !var kv/db/key-a, KEY_B: !var kv/db/key-b}";
    setup.cluster.write("secrets.yml", entries);
    setup.cluster.write(
        "files.yml",
        format!("summon.files: [{{path: out, format: bash, secrets: {entries}}}]"),
    );
    let script = "echo got $KEY_A$KEY_B$KEY_C; exec cat";
    let logs = ["file.log", "from.log", "exec.log"];
    let daemons = [
        setup.watch(logs[0], &["sh", "-c", script]),
        setup.watch(logs[1], &["--from", "kv/db", "sh", "-c", script]),
        setup.watch(logs[2], &["-f", "files.yml", "--exec", ". ./out; echo got $KEY_A$KEY_B"]),
    ];
    setup.wait_for(&logs, "got 11").await;
    for _ in 0..2 {
        setup.put(json!({"key-a": "2", "key-b": "2"})).await;
        setup.wait_for(&logs, "got 22").await;
    }
    setup.put(json!({"key-a": "2", "key-b": "2", "key-c": "2"})).await;
    setup.wait_for(&["from.log"], "got 222").await;

    let revoke = setup.admin.request(Method::PATCH, &format!("/policies/{ACCOUNT}/policy/root"));
    let revoke = revoke.body("- !revoke {role: !group kv/readers, member: !host reader}");
    revoke.send().await.assert_status(StatusCode::CREATED);
    setup.put(json!({"key-a": "3", "key-b": "3", "key-c": "3"})).await;
    setup.wait_for(&logs, "warning").await;
    setup.admin.load_policy("- !grant {role: !group kv/readers, member: !host reader}").await;
    setup.wait_for(&logs, "got 33").await;

    drop(daemons);
    assert_eq!(logs.map(|log| setup.read(log).matches("got ").count()), [3, 4, 3]);
    assert!(setup.read("out").contains("KEY_A='3'"));
}
