//! Tests the `secret` commands that work on folders, as an administrator and as a developer.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt as _;

use conclave_common::exit::Exit;
use serde_json::{Value, json};

use crate::fixture::{Client, DevCluster, Output, run, wait_until};
use crate::manual::run_examples;

const POLICY: &str = "
- !host dev
- !policy {id: conjur/issuers/db, annotations: {issuer/type: mysql, issuer/roles: ro}}
- !variable {id: data/dynamic/db, annotations: {dynamic/issuer: db, dynamic/role: ro}}
- !permit {role: !host dev, privileges: [read, execute, update, create], resource: !folder shop/dev}
- !permit {role: !host dev, privileges: [read], resource: !folder shop/staging}";

/// Runs commands as one role.
struct Shell<'a> {
    cluster: &'a DevCluster,
    server: Client,
    login: &'a str,
    api_key: String,
}

impl<'a> Shell<'a> {
    /// Loads [`POLICY`], and returns the shells of `admin` and of the developer.
    async fn open(cluster: &'a DevCluster) -> (Self, Self) {
        let server = cluster.admin().await;
        let api_key = server.load_policy(POLICY).await.remove("host/dev").unwrap();
        let dev = Self { cluster, server, login: "host/dev", api_key };
        let (server, api_key) = (cluster.admin().await, cluster.admin_key().to_owned());
        (Self { cluster, server, login: "admin", api_key }, dev)
    }

    async fn pipe(&self, input: &str, line: &str) -> Output {
        let arguments: Vec<_> = line.split(' ').collect();
        let mut command = self.cluster.admin_command(&self.server, &arguments);
        command.env("CONJUR_AUTHN_LOGIN", self.login).env("CONJUR_AUTHN_API_KEY", &self.api_key);
        command.stdin(File::open(self.cluster.write("stdin", input)).unwrap());
        run(command).await
    }

    async fn ok(&self, line: &str) -> String {
        self.pipe("", line).await.assert_success().to_owned()
    }

    async fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.ok(&format!("{line} --output json")).await).unwrap()
    }

    /// One field of each key in the result.
    async fn column(&self, line: &str, field: &str) -> Value {
        let result = self.json(line).await;
        result["keys"].as_array().unwrap().iter().map(|key| key[field].clone()).collect()
    }

    async fn error(&self, line: &str, exit: Exit) -> String {
        let output = self.pipe("", line).await;
        output.assert_exit_code(exit as i32);
        output.stderr
    }
}

#[tokio::test]
async fn folders_are_imported_exported_compared_and_copied() {
    let cluster = DevCluster::start().await;
    let (admin, dev) = Shell::open(&cluster).await;
    cluster.write("app.env", "A=one\nEMPTY=\nLogging:Level='a#b \"c\"'\n");
    let hint = admin.error("import -v app.env", Exit::Configuration).await;
    assert!(hint.contains("conclave secret import app.env FOLDER"), "{hint}");

    let import = "secret import app.env shop/dev/";
    assert!(dev.ok(&format!("{import} --dry-run")).await.contains("3 added"));
    dev.error("secret export shop/dev", Exit::NotFound).await;
    assert_eq!(dev.column(import, "action").await, json!(["added", "added", "added"]));
    assert!(dev.ok(import).await.contains("3 unchanged"));
    let denied = dev.error("secret import app.env shop/prod", Exit::Forbidden).await;
    assert!(denied.contains("conclave grant host:dev shop/prod/ --write"), "{denied}");
    cluster.write("bad.env", "NEW=1\nhunter2\n");
    let bad = dev.error("secret import bad.env shop/dev", Exit::Refused).await;
    assert!(bad.contains("bad.env, line 2") && !bad.contains("hunter2"), "{bad}");
    cluster.write("large.env", "#".repeat(3 << 20));
    let large = dev.error("secret import large.env shop/dev", Exit::Refused).await;
    assert!(large.contains("large.env is too large"), "{large}");

    cluster.write("app.env", "A=two\nNEW=1\n");
    for line in [import, &format!("{import} --dry-run")] {
        let conflict = dev.error(line, Exit::Refused).await;
        for part in ["for A;", "--overwrite", "--skip-existing"] {
            assert!(conflict.contains(part), "{conflict}");
        }
    }
    let skip = format!("{import} --skip-existing");
    assert_eq!(dev.column(&skip, "action").await, json!(["skipped", "added"]));
    dev.pipe("A: two", "secret import - shop/dev --format yaml --overwrite").await.assert_success();

    let values = json!({"A": "two", "EMPTY": "", "Logging:Level": "a#b \"c\"", "NEW": "1"});
    let file = cluster.write("out.json", "old");
    assert_eq!(dev.json("secret export shop/dev --out out.json").await["count"], 4);
    dev.error("secret export shop/dve --out out.json", Exit::NotFound).await;
    assert_eq!(serde_json::from_slice::<Value>(&fs::read(&file).unwrap()).unwrap(), values);
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    dev.error("secret export shop/dev --out .", Exit::Configuration).await;
    dev.error("secret export shop/dev --out out.yml", Exit::Usage).await;

    admin.ok("secret copy shop/dev/ shop/staging").await;
    admin.ok("secret diff shop/dev shop/staging --exit-code").await;
    let hidden = dev.column("secret diff shop/dev shop/staging", "status").await;
    assert_eq!(hidden[0], "not_comparable");
    dev.error("secret export shop/staging", Exit::Forbidden).await;
    let unreadable = dev.error("secret copy shop/staging/ shop/dev/", Exit::Forbidden).await;
    assert!(!unreadable.contains("--write"), "{unreadable}");
    admin.ok("secret copy shop/dev/NEW shop/prod/").await;
    admin.ok("secret copy shop/dev/NEW shop/prod/A").await;
    admin.error("secret copy shop/dev/A shop/prod/", Exit::Refused).await;
    admin.error("secret copy shop/dev/A shop/prod", Exit::Usage).await;
    admin.error("secret copy data/dynamic/db shop/prod/", Exit::Refused).await;
    let diff = "secret diff shop/dev/ shop/prod/";
    let statuses = json!(["different", "missing", "missing", "equal"]);
    assert_eq!(admin.column(diff, "status").await, statuses);
    let output = admin.pipe("", &format!("{diff} --exit-code")).await;
    output.assert_exit_code(Exit::NotFound as i32);
    assert!(output.stdout.contains("missing in shop/prod/") && !output.stdout.contains("two"));
    for line in ["copy shop/dve/ shop/prod/", "copy shop/dev shop/prod", "diff shop/dve shop/dev"] {
        admin.error(&format!("secret {line}"), Exit::NotFound).await;
    }

    let page = include_str!("../../docs/secrets/folders.md").replace("shop/", "manual/");
    run_examples(&cluster, cluster.nodes()[0].name(), &page).await;
}

#[tokio::test]
async fn single_secrets_need_no_policy_and_cause_no_failure_records() {
    let cluster = DevCluster::start().await;
    let (admin, dev) = Shell::open(&cluster).await;
    let preview = dev.json("secret create shop/dev/A --dry-run").await;
    assert_eq!(preview[0]["dry_run"]["created"]["items"][0]["id"], "shop/dev/A");
    let created = dev.pipe("one\n", "secret create shop/dev/A --output json").await;
    let document: Value = serde_json::from_str(created.assert_success()).unwrap();
    assert_eq!(document, json!({"id": "shop/dev/A", "created": true, "version": 1}));
    assert!(created.stderr.contains("newline") && created.stderr.lines().count() == 1);
    let same = dev.pipe("one\n", "secret set shop/dev/A").await;
    assert_eq!(same.assert_success(), "Value added\n");
    assert!(same.stderr.contains("newline") && same.stderr.contains("unchanged"));
    assert_eq!(dev.json("secret set shop/dev/A --generate").await["changed"], true);

    dev.pipe("EMPTY=\n", "secret import - shop/dev").await.assert_success();
    dev.ok("secret set shop/dev/EMPTY -v x").await;
    assert_eq!(dev.json("secret restore shop/dev/EMPTY --version 1").await["version"], 3);
    assert_eq!(dev.ok("secret get shop/dev/EMPTY").await, "");

    dev.ok("secret delete shop/dev/A --dry-run").await;
    let deleted = dev.pipe("", "secret delete shop/dev/A").await;
    deleted.assert_success();
    dev.ok(deleted.stderr.split_once("run: conclave ").unwrap().1.trim()).await;
    assert_eq!(dev.ok("secret get shop/dev/A").await.len(), 64);
    for id in ["top", "conjur/deep/er", "shop/dev/DECLARED --branch root"] {
        assert!(admin.ok(&format!("secret create {id} -v x")).await.contains("in policy 'root'"));
    }
    admin.ok("secret delete top").await;
    admin.ok("secret delete conjur/deep/er").await;
    dev.ok("run --from shop/dev/empty --from shop/dev -- true").await;

    // Records reach the audit chain in order, so the first failure shows that there was no earlier one.
    dev.error("secret get marker", Exit::NotFound).await;
    let (node, mut failures) = (cluster.leader().await, String::new());
    wait_until("the failure is recorded", async || {
        failures = node.operator_cli(&["audit", "query", "--result", "failure"]).await.stdout;
        failures.contains("marker")
    })
    .await;
    assert!(failures.lines().all(|line| line.contains("marker")), "{failures}");

    let declared = dev.error("secret delete shop/dev/DECLARED", Exit::Forbidden).await;
    assert!(declared.contains("declared in policy:root"), "{declared}");
    let denied = dev.error("secret create shop/prod/A -v x", Exit::Forbidden).await;
    assert!(denied.contains("conclave grant host:dev shop/prod/ --write"), "{denied}");
    admin.ok("grant host:dev policy:root -p create").await;
    for id in ["orphan", "shop/staging/orphan --branch root"] {
        dev.error(&format!("secret create {id} -v x"), Exit::Forbidden).await;
    }
    assert!(!admin.ok("secret list").await.contains("orphan"));
}
