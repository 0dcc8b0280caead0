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

    /// Runs a change, and returns the arguments of the command that it names for the undo.
    async fn change(&self, line: &str) -> String {
        let output = self.pipe("", line).await;
        output.assert_success();
        let (_, rest) = output
            .stderr
            .split_once("run: conclave ")
            .unwrap_or_else(|| panic!("{}", output.stderr));
        rest.lines().next().unwrap().to_owned()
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

    dev.error("secret export shop/dev --strict --out out.env", Exit::Refused).await;
    assert!(!cluster.path("out.env").exists());
    let shell = "secret export shop/dev --format shell";
    dev.error(shell, Exit::Refused).await;
    assert_eq!(dev.json(&format!("{shell} --skip-unwritable")).await["count"], 3);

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

    for (folder, page) in [
        ("folders/", include_str!("../../docs/secrets/folders.md")),
        ("store/", include_str!("../../docs/secrets/store.md")),
        ("files/", include_str!("../../docs/secrets/import-export.md")),
        ("compare/", include_str!("../../docs/secrets/compare.md")),
        ("move/", include_str!("../../docs/secrets/move.md")),
    ] {
        run_examples(&cluster, cluster.nodes()[0].name(), &page.replace("shop/", folder)).await;
    }
}

#[tokio::test]
async fn secrets_are_listed_with_their_versions_and_deleted_together() {
    let cluster = DevCluster::start().await;
    let (admin, dev) = Shell::open(&cluster).await;
    cluster.write("dev.yml", "A: 1\nB: 2\nsub/C: 3");
    admin.ok("secret import dev.yml shop/dev").await;
    admin.ok("secret copy shop/dev/A shop/staging/").await;
    let all = "dev:variable:shop/dev/A\ndev:variable:shop/dev/B\ndev:variable:shop/dev/sub/C\n";
    for folder in ["shop/dev", "shop/dev/", "--under shop/dev"] {
        assert_eq!(dev.ok(&format!("secret list {folder}")).await, all);
    }
    dev.error("secret list shop/*", Exit::Usage).await;

    let set = |version: u32| format!("secret set shop/staging/A -v new --if-version {version}");
    admin.error(&set(0), Exit::Refused).await;
    dev.error(&set(1), Exit::Forbidden).await;
    assert_eq!(admin.json(&set(1)).await["version"], 2);
    admin.error("secret set shop/staging/A -v lost --if-version 1", Exit::Refused).await;
    admin.error("secret set shop/staging/NONE -v x --if-version 1", Exit::NotFound).await;
    assert_eq!(admin.ok("secret get shop/staging/A").await, "new");

    // The developer can only see this secret.
    admin.ok("secret destroy shop/staging/A --version 1").await;
    let versions = dev.json("secret versions shop/staging/A").await;
    assert_eq!([&versions[0]["state"], &versions[1]["state"]], ["current", "destroyed"]);
    assert!(versions[0]["version"] == 2 && versions[0]["created_at"].is_string(), "{versions}");
    assert_eq!(dev.json("secret show shop/staging/A").await["privileges"], json!(["read"]));
    assert!(dev.ok("secret show shop/staging/A").await.contains("user:admin"));
    dev.error("secret show shop/dev/", Exit::Usage).await;
    let hint = dev.error("secret versions shop/dev", Exit::NotFound).await;
    assert!(hint.contains("conclave secret list shop/dev/"), "{hint}");

    dev.error("secret delete shop/dev/", Exit::Usage).await;
    dev.error("secret delete shop/dev", Exit::NotFound).await;
    dev.error("secret delete shop/dve/ --yes", Exit::NotFound).await;
    dev.error("secret delete shop/dev/A shop/dev/NONE", Exit::NotFound).await;
    let denied = dev.error("secret delete shop/dev/A shop/staging/A", Exit::Forbidden).await;
    assert!(denied.contains("conclave grant host:dev shop/staging/ --write"), "{denied}");
    let preview = dev.json("secret delete shop/dev/ --dry-run").await;
    assert_eq!(preview["deleted"], json!(all.lines().collect::<Vec<_>>()));
    assert_eq!(dev.ok("secret list shop/dev").await, all);
    for (line, left) in [("shop/dev/A shop/dev/sub/C", 1), ("shop/dev/ --yes", 0)] {
        let undo = dev.change(&format!("secret delete {line}")).await;
        assert_eq!(dev.ok("secret list shop/dev").await.lines().count(), left);
        dev.ok(&undo).await;
        assert_eq!(dev.ok("secret list shop/dev").await, all);
    }

    admin.ok("secret create shop/dev/DECLARED -v x --branch root").await;
    admin.ok("secret create other/D -v 4").await;
    let declared = dev.error("secret delete shop/dev/ --yes", Exit::Forbidden).await;
    assert!(declared.contains("shop/dev/DECLARED"), "{declared}");
    let undo = admin.change("secret delete shop/dev/ other/D --yes").await;
    assert_eq!(admin.ok("secret list shop/dev").await + &admin.ok("secret list other").await, "");
    admin.ok(&undo).await;
    assert_eq!(admin.ok("secret get other/D").await + &dev.ok("secret get shop/dev/B").await, "42");

    for (input, line) in
        [("x", "create shop/dev/E\u{a0}"), (r#"{" F": "x"}"#, "import - shop/dev --format json")]
    {
        let padded = dev.pipe(input, &format!("secret {line}")).await;
        padded.assert_success();
        assert!(padded.stderr.contains("whitespace"), "{line}");
    }
}

#[tokio::test]
async fn imports_copies_and_moves_are_each_undone_by_one_command() {
    let cluster = DevCluster::start().await;
    let (admin, dev) = Shell::open(&cluster).await;
    let values = async |folder: &str| -> Value {
        serde_json::from_str(&admin.ok(&format!("secret export {folder} --format json")).await)
            .unwrap()
    };
    let actions = |result: Value| -> Value {
        result["secrets"].as_array().unwrap().iter().map(|one| one["action"].clone()).collect()
    };
    dev.pipe("A=1\nB=2\nSAME=3", "secret import - shop/dev").await.assert_success();
    let before = values("shop/dev").await;

    cluster.write("wrong.env", "A=x\nB=y\nDEBUG=1\nSAME=3");
    let undo = dev.change("secret import wrong.env shop/dev --overwrite").await;
    assert_eq!(
        actions(dev.json(&format!("{undo} --show")).await),
        json!(["changed", "changed", "added"])
    );
    for option in ["--show", "--dry-run"] {
        let text = dev.ok(&format!("{undo} {option}")).await;
        assert!(
            ["A", "B", "DEBUG"].iter().all(|key| text.contains(&format!("shop/dev/{key}"))),
            "{text}"
        );
    }
    assert_eq!(actions(dev.json(&undo).await), json!(["changed", "changed", "deleted"]));
    assert_eq!(values("shop/dev").await, before);

    let undo = dev.change("secret copy shop/dev/A shop/dev/B --overwrite").await;
    admin.ok("secret set shop/dev/B -v later").await;
    assert!(dev.error(&undo, Exit::Refused).await.contains("shop/dev/B"));
    assert_eq!(dev.ok("secret get shop/dev/B").await, "later");

    let (before, versions) =
        (values("shop/dev").await, dev.json("secret versions shop/dev/A").await);
    let renamed = dev.json("secret move shop/dev/A shop/dev/NEW").await;
    assert_eq!(renamed["access"]["changes"], json!([]));
    assert_eq!(dev.json("secret versions shop/dev/NEW").await, versions);
    dev.error("secret get shop/dev/A", Exit::NotFound).await;
    dev.ok(&format!("undo {}", renamed["undo"])).await;
    for (line, exit) in [
        ("shop/dev/A shop/dev/B", Exit::Refused),
        ("shop/dev/A NEW", Exit::Usage),
        ("shop/dev/A shop/dev", Exit::Usage),
        ("shop/dev/NONE shop/dev/NEW", Exit::NotFound),
        ("shop/dve/ shop/dev/sub/", Exit::NotFound),
        ("shop/dev/A shop/staging/", Exit::Forbidden),
    ] {
        dev.error(&format!("secret move {line}"), exit).await;
    }

    for id in ["notes/added", "notes/declared --branch root"] {
        admin.ok(&format!("secret create {id} -v x --description rotated-yearly")).await;
    }
    admin.ok("secret move notes/ memos/").await;
    for id in ["memos/added", "memos/declared"] {
        assert!(admin.ok(&format!("secret show {id}")).await.contains("rotated-yearly"), "{id}");
    }

    let preview = admin.ok("secret move shop/dev/A shop/prod/ --dry-run").await;
    assert!(preview.contains("shop/prod/A") && preview.contains("host:dev"), "{preview}");
    let undo = admin.change("secret move shop/dev shop/development").await;
    assert_eq!(values("shop/development").await, before);
    assert_eq!(admin.ok("secret list shop/dev").await, "");
    admin.ok(&undo).await;
    assert_eq!(values("shop/dev").await, before);
    assert_eq!(dev.json("secret versions shop/dev/A").await, versions);
}

#[tokio::test]
async fn results_say_what_a_move_or_an_undo_leaves_behind() {
    let cluster = DevCluster::start().await;
    let (admin, dev) = Shell::open(&cluster).await;
    dev.pipe("A=1\nB=2", "secret import - shop/dev").await.assert_success();
    dev.ok("secret move shop/dev/A shop/dev/X").await;
    dev.ok("secret move shop/dev/X shop/dev/sub/C").await;
    let query = async |id: &str| {
        let node = cluster.leader().await;
        node.operator_cli(&["audit", "query", id, "--operation", "read"]).await.stderr
    };
    let earlier = "dev:variable:shop/dev/A";
    wait_until("the move is recorded", async || query("shop/dev/sub/C").await.contains(earlier))
        .await;
    assert!(query("shop/dev/sub/").await.contains(earlier));
    assert!(query("shop/dev/sub").await.contains(earlier));
    assert!(!query("shop/dev/").await.contains(earlier));

    admin.ok("group create readers").await;
    admin.ok("grant readers shop/dev/B --read").await;
    let deleted = dev.pipe("", "secret delete shop/dev/B").await;
    assert!(deleted.stderr.contains("also deletes the permits"), "{}", deleted.stderr);
    let undo = deleted.stderr.split_once("run: conclave ").unwrap().1.trim();
    assert!(dev.ok(undo).await.contains(&format!("privileges to run: conclave {undo}")));
    assert!(!admin.ok("access shop/dev/B").await.contains("readers"));
    admin.ok(undo).await;
    assert!(admin.ok("access shop/dev/B").await.contains("readers"));
    assert!(dev.error("undo 999999 --show", Exit::NotFound).await.contains("change 999999"));
}

#[tokio::test]
async fn unusual_names_and_values_can_be_listed_and_imported_again() {
    let cluster = DevCluster::start().await;
    let (admin, _) = Shell::open(&cluster).await;
    admin.ok("secret create tls/*.example.com/KEY it's").await;
    admin.ok("secret create tls/a*b/KEY x").await;
    assert!(admin.ok("secret list tls/*.example.com").await.contains("KEY"));
    admin.error("secret list tls/a*b", Exit::Usage).await;
    assert!(admin.ok("secret list dev:folder:tls/a*b").await.contains("KEY"));
    let file = admin.ok("secret export dev:folder:tls/*.example.com --format shell").await;
    admin.pipe(&file, "secret import - copy").await.assert_success();
    assert_eq!(admin.ok("secret get copy/KEY").await, "it's");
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
    for (verb, id, exit) in [
        ("set", "top", Exit::Refused),
        ("create", "blank", Exit::Usage),
        ("create", "shop/dev/BLANK", Exit::Usage),
    ] {
        admin.error(&format!("secret {verb} {id}"), exit).await;
        admin.error(&format!("secret {verb} {id} --value="), exit).await;
        admin.ok(&format!("secret {verb} {id} --value= --allow-empty")).await;
        assert_eq!(admin.ok(&format!("secret get {id}")).await, "");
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
