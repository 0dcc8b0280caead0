//! Tests of `conclave run` with static secrets.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use conclave_common::exit::Exit;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};

use crate::fixture::{
    ACCOUNT, Client, Daemon, DevCluster, LOOPBACK_NAMES, Machine, Output, run, wait_until,
};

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
    for (program, code) in [("no-such-program", 127), ("./secrets.yml", 126), ("/", 126)] {
        setup.cluster.admin_cli(&["run", "--", program]).await.assert_exit_code(code);
    }
    assert!(setup.read("out").starts_with("export A="));

    setup.cluster.write("secrets.yml", "A: a 'b'");
    for (options, expected) in [
        (&[][..], "A=\"a 'b'\"\n"),
        (&["--env-file-format", "docker"], "A=a 'b'\n"),
        (&["--env-file-format", "shell"], "export A='a '\\''b'\\'''\n"),
    ] {
        let output = setup
            .cluster
            .admin_cli(&[&["run"], options, &["cat", "@SUMMONENVFILE"]].concat())
            .await;
        assert_eq!(output.assert_success(), expected);
        assert_eq!(output.stderr.contains("--env-file-format docker"), options.is_empty());
    }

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

    let output = setup.cluster.admin_cli(&["run", "--override", "--from", "kv/db", "env"]).await;
    let replaced: Vec<_> =
        output.assert_success().lines().filter(|line| line.ends_with("=skipped")).collect();
    assert_eq!(replaced, ["HOME=skipped"]);

    let without_home = || {
        let mut command = setup.cluster.admin_command(&setup.admin, &arguments);
        command.env_remove("HOME");
        command
    };
    assert!(run(without_home()).await.assert_success().contains("SHOP_PORT=5432\n"));
    let mut command = without_home();
    command.env_remove("CONJUR_AUTHN_LOGIN").env_remove("CONJUR_AUTHN_API_KEY");
    run(command).await.assert_exit_code(Exit::Configuration as i32);

    for thousand in 0..2 {
        let keys = (0..1000).map(|at| (format!("KEY_{thousand}_{at}"), "1"));
        let request = setup.admin.post(&format!("/folders/{ACCOUNT}/wide"));
        let request = request.json(&json!({"values": keys.collect::<Value>()}));
        request.send().await.assert_status(StatusCode::OK);
    }
    for line in ["run --from kv/db --from wide env", "secret export wide"] {
        let output = setup.cluster.admin_cli(&line.split(' ').collect::<Vec<_>>()).await;
        assert_eq!(
            output.assert_success().lines().filter(|line| line.starts_with("KEY_")).count(),
            2000
        );
    }

    setup.put(json!({"a-b": "1", "a.b": "2"})).await;
    setup.cluster.admin_cli(&arguments).await.assert_exit_code(Exit::Configuration as i32);
}

#[tokio::test]
async fn later_folders_override_earlier_ones_and_each_warning_is_printed_once() {
    let setup = Setup::start().await;
    let cli =
        async |line: &str| setup.cluster.admin_cli(&line.split(' ').collect::<Vec<_>>()).await;
    let write = async |folder: &str, change: Value| {
        let request = setup.admin.post(&format!("/folders/{ACCOUNT}/shop%2F{folder}"));
        assert!(request.json(&change).send().await.status.is_success());
    };
    let values = json!({"A": "base", "B": "base", "EMPTY_VALUE": "", "tf_Var": "1", "db/URL": "1"});
    write("base", json!({ "values": values })).await;
    write("base", json!({"values": {"BINARY": "/w=="}, "base64": true})).await;
    write("prod", json!({"values": {"A": "prod"}})).await;
    write("team", json!({"values": {"B": "team", "C": "team"}})).await;

    setup.admin.load_policy("- !variable shop/base/UNSET").await;
    let output = cli("run --from shop/base/ --from shop/prod -- env").await;
    for line in ["A=prod", "B=base", "EMPTY_VALUE=", "TF_VAR=1"] {
        assert!(output.assert_success().lines().any(|found| found == line), "{line}");
    }
    for text in ["BINARY", "UNSET", "shop/base/db/", "tf_Var as TF_VAR"] {
        assert_eq!(output.stderr.matches(text).count(), 1, "{}", output.stderr);
    }
    let kept = cli("run --keep-case --from shop/base -- printenv tf_Var").await;
    assert!(kept.assert_success() == "1\n" && !kept.stderr.contains("tf_Var"));
    write("binary", json!({"values": {"A": "/w==", "C": "Yw=="}, "base64": true})).await;
    let output = cli("run --from shop/base --from shop/binary -- env").await;
    assert!(!output.assert_success().lines().any(|line| line.starts_with("A=")));
    // Without a folder permit, an empty folder could be one whose secrets are hidden.
    cli("run --from shop/base --from shop/local -- env")
        .await
        .assert_exit_code(Exit::NotFound as i32);

    let policy = "
- !permit {role: !host reader, privilege: execute, resources: [!variable shop/team/B, !variable shop/team/C]}
- !permit
  role: !host reader
  privilege: execute
  resources: [!folder shop/base, !folder shop/prod, !folder shop/local]";
    setup.admin.load_policy(policy).await;
    let layers = "--from shop/base --from shop/prod --from shop/local --from shop/team sh -c";
    let arguments: Vec<_> =
        layers.split(' ').chain(["echo got $A $B ${EMPTY_VALUE-deleted}; exec cat"]).collect();
    let daemon = setup.watch("log", &arguments);
    setup.wait_for(&["log"], "got prod team").await;
    cli("revoke host:reader shop/team/B -p execute").await.assert_success();
    setup.wait_for(&["log"], "B can no longer be read").await;
    write("prod", json!({"delete": ["A"]})).await;
    setup.wait_for(&["log"], "got base team").await;
    write("local", json!({"values": {"A": "local"}})).await;
    setup.wait_for(&["log"], "got local team").await;
    assert!(!setup.read("log").contains("team deleted"));
    write("base", json!({"delete": ["EMPTY_VALUE"]})).await;
    setup.wait_for(&["log"], "got local team deleted").await;
    drop(daemon);
    let log = setup.read("log");
    for text in ["BINARY", "UNSET", "shop/base/db/", "tf_Var", "shop/local/ has no secrets"] {
        assert_eq!(log.matches(text).count(), 1, "{log}");
    }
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
    setup.wait_for(&logs, "cannot refresh").await;
    setup.admin.load_policy("- !grant {role: !group kv/readers, member: !host reader}").await;
    setup.wait_for(&logs, "got 33").await;

    drop(daemons);
    assert_eq!(logs.map(|log| setup.read(log).matches("got ").count()), [3, 4, 3]);
    assert!(setup.read("out").contains("KEY_A='3'"));
}

#[tokio::test]
async fn watch_continues_after_the_restore_of_a_backup_with_a_lower_index() {
    let cluster = DevCluster::start().await;
    let admin = cluster.admin().await;
    admin.load_policy("- !variable db/key").await;
    admin.set_secret("db/key", "backup").await;
    cluster.back_up().await;
    cluster.leader().await.kill().await;
    let machine = Machine::new(LOOPBACK_NAMES);
    machine.restore(&cluster).await.assert_success();
    let server = machine.start();
    let restored = machine.client(&cluster.path("root.pem"));
    let admin = restored.login("admin", cluster.admin_key()).await;
    // The second restore must not reach this index by itself.
    for number in 1..=200 {
        admin.set_secret("db/key", &number.to_string()).await;
    }

    cluster.write("secrets.yml", "KEY: !var db/key");
    let logs = [cluster.path("batch.log"), cluster.path("stream.log")];
    let _daemons = [(&[][..], &logs[0]), (&["--from", "db"], &logs[1])].map(|(options, log)| {
        let mut command = cluster.admin_command(&restored, &["run", "--watch"]);
        command.args(options).args(["sh", "-c", "echo got $KEY; exec cat"]);
        Daemon::spawn(command, log.clone())
    });
    let wait_for = async |text: &str| {
        let has_text = |log| fs::read_to_string(log).unwrap_or_default().contains(text);
        wait_until(text, async || logs.iter().all(has_text)).await;
    };
    wait_for("got 200").await;

    drop(server);
    fs::remove_dir_all(machine.path("data")).unwrap();
    machine.restore(&cluster).await.assert_success();
    let _server = machine.start();
    wait_for("got backup").await;
    restored.login("admin", cluster.admin_key()).await.set_secret("db/key", "later").await;
    wait_for("got later").await;
}

/// Forwards connections to a node like a TCP load balancer. Returns its URL and the number of connections.
async fn load_balancer(node: &Client) -> (String, Arc<AtomicUsize>) {
    let (host, port) = node.url().rsplit_once(':').unwrap();
    let backend = ("127.0.0.1", port.parse::<u16>().unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("{host}:{}", listener.local_addr().unwrap().port());
    let connections = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&connections);
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            count.fetch_add(1, Ordering::SeqCst);
            let mut node = TcpStream::connect(backend).await.unwrap();
            tokio::spawn(async move { copy_bidirectional(&mut client, &mut node).await });
        }
    });
    (url, connections)
}

#[tokio::test]
async fn watch_warns_about_an_isolated_follower_and_opens_a_new_connection() {
    let cluster = DevCluster::builder().voters(1).followers(1).start().await;
    let (admin, leader) = (cluster.admin().await, cluster.leader().await);
    admin.load_policy("- !variable db/key").await;
    admin.set_secret("db/key", "1").await;
    let follower = admin.at(cluster.follower());
    follower.wait_for_secret("db/key", "1").await;
    leader.pause().await;
    wait_until("the follower is out of sync", async || {
        follower.get("/health").send().await.json()["lag_ms"].as_u64() > Some(5_000)
    })
    .await;

    cluster.write("secrets.yml", "KEY: !var db/key");
    let (url, connections) = load_balancer(&follower).await;
    let script = ["sh", "-c", "echo got $KEY; exec cat"];
    let mut batch = cluster.admin_command(&follower, &["run", "--watch"]);
    batch.args(script).env("CONJUR_APPLIANCE_URL", url);
    let mut stream = cluster.admin_command(&follower, &["run", "--watch", "--from", "db"]);
    stream.args(script);
    let logs = [cluster.path("batch.log"), cluster.path("stream.log")];
    let _daemons = [Daemon::spawn(batch, logs[0].clone()), Daemon::spawn(stream, logs[1].clone())];
    let wait_for = async |text: &str| {
        let has_text = |log| fs::read_to_string(log).unwrap_or_default().contains(text);
        wait_until(text, async || logs.iter().all(has_text)).await;
    };
    wait_for("out of sync").await;
    wait_until("a new connection", async || connections.load(Ordering::SeqCst) > 1).await;

    leader.resume();
    admin.set_secret("db/key", "2").await;
    wait_for("got 2").await;
}
