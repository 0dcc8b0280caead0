//! Hosts, memberships and API keys in an import from Conjur. Another account stands in for Conjur.

use std::fs::{self, File};
use std::process::Command;

use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

use crate::fixture::{Client, DevCluster, Output, run};

const ROOT: &str = "
- !host web
- !host {id: keyless, annotations: {authn/api-key: false}}
- !user alice
- !user bob
- !group ops
- !layer fleet
- !layer later
- !policy team
";
/// Conjur lets a host give itself any annotation.
const FIRST_FACTORY: &str = "- !host-factory {id: hf, layers: [!layer fleet], annotations: {host-factory/allowed-annotations: authn-jwt/*}}";
const FACTORY: &str = "- !host-factory {id: hf, layers: [!layer fleet, !layer later]}";
const UNKNOWN_KEY: &str = "2k8x4vq1m7e9tbd3r5wz6hn0c1jy8gpa2f4s9dx3t7qm5bv1e6kw0r";

struct Account {
    name: &'static str,
    admin_key: String,
    admin: Client,
}

impl Account {
    async fn create(cluster: &DevCluster, name: &'static str) -> Self {
        let node = cluster.leader().await;
        let created = node.operator_cli(&["--output=json", "account", "create", name]).await;
        let admin_key = report(&created)["api_key"].as_str().unwrap().to_owned();
        let login = node.client().post(&format!("/authn/{name}/admin/authenticate"));
        let token = login.header("accept-encoding", "base64").body(&admin_key).send().await;
        let header = format!("Token token=\"{}\"", token.text());
        Self { name, admin_key, admin: node.client().with_header("authorization", &header) }
    }

    async fn replace_root(&self, factory: &str) -> Value {
        let request = self.admin.put(&format!("/policies/{}/policy/root", self.name));
        let response = request.body(&format!("{ROOT}{factory}")).send().await;
        response.assert_status(StatusCode::CREATED).json()
    }

    /// Without the account and the time.
    async fn document(&self, route: &str, id: &str) -> Value {
        let response = self.admin.get(&format!("/{route}/{}/{id}", self.name)).send().await;
        let text = response.assert_status(StatusCode::OK).text();
        let text = text.replace(&format!("\"{}:", self.name), "\"");
        let mut document: Value = serde_json::from_str(&text).unwrap();
        document["created_at"].take();
        document
    }
}

struct Migration {
    cluster: DevCluster,
    source: Account,
    target: Account,
    /// The lines of the file of keys, for `web`, `team/vm`, `alice`, `keyless` and `admin`.
    lines: Vec<String>,
}

impl Migration {
    async fn prepare() -> Self {
        let cluster = DevCluster::builder().voters(1).followers(0).start().await;
        let source = Account::create(&cluster, "old").await;
        let target = Account::create(&cluster, "new").await;
        let roles = source.replace_root(FIRST_FACTORY).await["created_roles"].take();
        let tokens = "/host_factory_tokens?host_factory=old:host_factory:hf&expiration=2999-01-01";
        let tokens = source.admin.post(tokens).send().await.json();
        let header = format!("Token token=\"{}\"", tokens[0]["token"].as_str().unwrap());
        let enrollment = cluster.leader().await.client().post("/host_factories/hosts");
        let fields = [("id", "team/vm"), ("annotations[authn-jwt/ci/sub]", "vm")];
        let host = enrollment.header("authorization", &header).form(&fields).send().await;
        let host = host.assert_status(StatusCode::CREATED).json();
        source.replace_root(FACTORY).await;
        let member = source.admin.post("/roles/old/group/ops?members&member=old:user:alice");
        member.send().await.assert_status(StatusCode::NO_CONTENT);

        let admin = json!({"id": "old:user:admin", "api_key": source.admin_key});
        let lines = [
            &roles["old:host:web"],
            &host,
            &roles["old:user:alice"],
            &roles["old:host:keyless"],
            &admin,
        ]
        .map(|role| ["id", "api_key"].map(|field| role[field].as_str().unwrap()).join(" "));
        Self { cluster, source, target, lines: lines.to_vec() }
    }

    fn key(&self, line: usize) -> &str {
        self.lines[line].split_once(' ').unwrap().1
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = self.cluster.admin_command(&self.target.admin, &["--output=json"]);
        command.args(arguments).env("CONJUR_ACCOUNT", self.target.name);
        command.env("CONJUR_AUTHN_API_KEY", &self.target.admin_key);
        command
    }

    fn import_command(&self, options: &[&str]) -> Command {
        let key_file = self.cluster.write("source-key", &self.source.admin_key);
        let mut command = self.command(&["migrate", "--source-account=old", "--from-conjur"]);
        command.args([self.source.admin.url(), "--source-key-file", &key_file]).args(options);
        command.arg("--source-cert-file").arg(self.cluster.path("root.pem"));
        command
    }

    /// Also checks that no key is printed.
    async fn import(&self, lines: &[String], options: &[&str]) -> Output {
        let mut command = self.import_command(options);
        command.args(["--existing-keys", &self.cluster.write("keys.txt", lines.join("\r\n"))]);
        let output = run(command).await;
        for key in (0..self.lines.len()).map(|line| self.key(line)).chain([UNKNOWN_KEY]) {
            assert!(!output.stdout.contains(&key[..20]) && !output.stderr.contains(&key[..20]));
        }
        output
    }

    async fn logs_in(&self, login: &str, key: &str) -> bool {
        let client = self.cluster.leader().await.client();
        let request = client.post(&format!("/authn/new/{login}/authenticate")).body(key);
        request.send_once().await.unwrap().status == StatusCode::OK
    }

    async fn assert_nothing_is_imported(&self) {
        let resources = self.target.admin.get("/resources/new?count=true").send().await;
        assert_eq!(resources.json()["count"], 2);
    }
}

fn report(output: &Output) -> Value {
    serde_json::from_str(output.assert_success()).unwrap()
}

#[tokio::test]
async fn enrolled_host_and_added_member_survive_replacing_the_policy() {
    let migration = Migration::prepare().await;
    let Migration { source, target, .. } = &migration;
    for new_keys in [5, 0] {
        let imported = report(&run(migration.import_command(&["--strict"])).await);
        assert_eq!(
            [&imported["api_keys"], &imported["differences"]],
            [&json!(new_keys), &json!([])]
        );
    }
    assert_eq!(target.replace_root(FACTORY).await["created_roles"], json!({}));
    for (route, id) in [
        ("resources", "host/team%2Fvm"),
        ("roles", "host/team%2Fvm"),
        ("roles", "layer/fleet"),
        ("roles", "layer/later"),
        ("roles", "group/ops"),
    ] {
        assert_eq!(target.document(route, id).await, source.document(route, id).await);
    }
}

#[tokio::test]
async fn existing_keys_work_until_they_are_rotated() {
    let migration = Migration::prepare().await;
    let lines = &migration.lines;
    let preview = report(&migration.import(lines, &["--check"]).await);
    assert_eq!(preview["existing_keys"], 3);
    assert_eq!(preview["roles_without_key"], json!(["host:keyless", "user:bob"]));
    migration.assert_nothing_is_imported().await;

    let mut command = migration.import_command(&["--existing-keys", "-", "--strict"]);
    command.stdin(File::open(migration.cluster.path("keys.txt")).unwrap());
    assert_eq!(report(&run(command).await)["differences"], json!([]));
    let logins = ["host%2Fweb", "host%2Fteam%2Fvm", "alice", "host%2Fkeyless", "admin"];
    for (line, login) in logins.into_iter().enumerate() {
        assert_eq!(migration.logs_in(login, migration.key(line)).await, line < 3, "{login}");
    }
    let saved = fs::read_to_string(migration.cluster.path("conclave-import-keys.jsonl")).unwrap();
    assert_eq!(serde_json::from_str::<Value>(&saved).unwrap()["id"], "new:user:bob");

    let rotation = migration.target.admin.request(Method::PUT, "/authn/new/api_key?role=host:web");
    let rotated = rotation.send().await;
    let repeated = report(&migration.import(lines, &["--overwrite"]).await);
    assert_eq!(repeated["roles_without_key"], json!(["host:keyless", "host:web", "user:bob"]));
    assert!(migration.logs_in("host%2Fweb", rotated.text()).await);
    assert!(!migration.logs_in("host%2Fweb", migration.key(0)).await);
}

#[tokio::test]
async fn key_of_an_existing_role_is_replaced_only_on_request() {
    let migration = Migration::prepare().await;
    let roles = migration.target.replace_root(FACTORY).await["created_roles"].take();
    let own_key = roles["new:host:web"]["api_key"].as_str().unwrap();
    migration.import(&migration.lines, &[]).await.assert_exit_code(7);
    assert!(migration.logs_in("host%2Fweb", own_key).await);
    migration.import(&migration.lines, &["--overwrite"]).await.assert_success();
    assert!(migration.logs_in("host%2Fweb", migration.key(0)).await);
}

#[tokio::test]
async fn malformed_file_of_keys_is_refused_with_its_line_and_imports_nothing() {
    let migration = Migration::prepare().await;
    let key = migration.key(2);
    for third in [
        format!("{key} old:user:alice"),
        format!("old:host:web {key}"),
        format!("old:user:nobody {key}"),
        format!("old:user:alice {key} {UNKNOWN_KEY}"),
        format!("old:user:alice {}", &key[..30]),
        format!("old:user:alice {UNKNOWN_KEY}"),
        format!("old:user:bob {key}"),
    ] {
        let lines = [migration.lines[0].clone(), String::new(), third];
        let output = migration.import(&lines, &[]).await;
        output.assert_exit_code(3);
        assert!(output.stderr.contains("keys.txt:3: "), "{}", output.stderr);
    }
    migration.assert_nothing_is_imported().await;
}
