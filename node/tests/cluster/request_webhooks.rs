//! Tests of the webhooks for access requests, with a receiver that speaks HTTPS and verifies signatures.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Arc, Mutex};

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use reqwest::StatusCode;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::{Value, json};

use crate::fixture::{ACCOUNT, Client, DevCluster, Output, Terminal, run, wait_for, wait_until};

const POLICY: &str = "
- !user eng
- !group {id: team/prod, annotations: {access/max-ttl: PT4H}}
- !group {id: other, annotations: {access/max-ttl: PT4H}}
- !permit {role: !user eng, privilege: request, resources: [!group team/prod, !group other]}
";
const SECRET_PATH: &str = "/hook/canary-4711";
const REASON: &str = "` <!channel> @everyone\n[fix](https://evil.example) *now*";
const INERT_REASON: &str = "' ‹!channel› ＠everyone [fix](https[:]//evil[.]example) *now*";

#[derive(Debug, Clone)]
struct Message {
    id: String,
    timestamp: String,
    signature: String,
    body: String,
    status: u16,
}

impl Message {
    fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap()
    }

    fn is_signed_with(&self, key: &str) -> bool {
        let key = STANDARD.decode(key.strip_prefix("whsec_").unwrap()).unwrap();
        let tag = STANDARD.decode(self.signature.strip_prefix("v1,").unwrap()).unwrap();
        let signed = [&self.id, ".", &self.timestamp, ".", &self.body].concat();
        hmac::verify(&hmac::Key::new(hmac::HMAC_SHA256, &key), signed.as_bytes(), &tag).is_ok()
    }
}

struct Receiver {
    url: String,
    ca_pem: String,
    status: Arc<AtomicU16>,
    messages: Arc<Mutex<Vec<Message>>>,
}

impl Receiver {
    fn start() -> Self {
        let (ca_key, key) = (KeyPair::generate().unwrap(), KeyPair::generate().unwrap());
        let mut ca = CertificateParams::default();
        ca.distinguished_name.push(DnType::CommonName, "Receiver CA");
        ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let own = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
        let own = own.signed_by(&key, &Issuer::from_params(&ca, &ca_key)).unwrap();
        let config = ServerConfig::builder_with_provider(default_provider().into())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth();
        let config = Arc::new(config.with_single_cert(vec![own.into()], key.into()).unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let receiver = Self {
            url: format!("https://{}{SECRET_PATH}", listener.local_addr().unwrap()),
            ca_pem: ca.self_signed(&ca_key).unwrap().pem(),
            status: Arc::new(AtomicU16::new(204)),
            messages: Arc::default(),
        };
        let (status, messages) = (receiver.status.clone(), receiver.messages.clone());
        std::thread::spawn(move || {
            for socket in listener.incoming() {
                let connection = ServerConnection::new(config.clone()).unwrap();
                let stream = StreamOwned::new(connection, socket.unwrap());
                let message = serve(stream, status.load(Ordering::SeqCst));
                messages.lock().unwrap().extend(message);
            }
        });
        receiver
    }

    /// Waits until it has responded to this message with this status.
    async fn message(&self, id: &str, status: u16) -> Message {
        wait_for(id, async || {
            let messages = self.messages.lock().unwrap().clone();
            let found = messages.iter().find(|one| one.id.ends_with(id) && one.status == status);
            found.cloned().ok_or(messages)
        })
        .await
    }

    /// Returns the signing key.
    async fn serve_group(&self, cluster: &DevCluster, options: &str) -> String {
        cluster.write("url", &self.url);
        cluster.write("ca", &self.ca_pem);
        let line = format!("create team/prod --url-file url --ca-cert ca --output json {options}");
        let created: Value =
            serde_json::from_str(webhook(cluster, &line).await.assert_success()).unwrap();
        created["signing_key"].as_str().unwrap().to_owned()
    }
}

fn serve(stream: StreamOwned<ServerConnection, TcpStream>, status: u16) -> Option<Message> {
    let mut stream = BufReader::new(stream);
    let lines = stream.by_ref().lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let header = |name: &str| {
        head.iter().find_map(|line| Some(line.strip_prefix(name)?.strip_prefix(": ")?.to_owned()))
    };
    assert_eq!(*head.first()?, format!("POST {SECRET_PATH} HTTP/1.1"));
    assert_eq!(header("content-type")?, "application/json");
    let mut body = vec![0; header("content-length")?.parse().unwrap()];
    stream.read_exact(&mut body).ok()?;
    write!(stream.get_mut(), "HTTP/1.1 {status} Status\r\ncontent-length: 0\r\n\r\n").ok()?;
    stream.get_mut().flush().ok()?;
    Some(Message {
        id: header("webhook-id")?,
        timestamp: header("webhook-timestamp")?,
        signature: header("webhook-signature")?,
        body: String::from_utf8(body).unwrap(),
        status,
    })
}

async fn webhook(cluster: &DevCluster, line: &str) -> Output {
    let words = ["request", "webhook"].into_iter().chain(line.split_whitespace());
    cluster.admin_cli(&words.collect::<Vec<_>>()).await
}

async fn request(eng: &Client, group: &str) -> String {
    let body = json!({ "group": group, "ttl": 3600, "reason": REASON });
    let created = eng.post(&format!("/requests/{ACCOUNT}")).json(&body).send().await;
    created.assert_status(StatusCode::CREATED).json()["id"].as_str().unwrap().to_owned()
}

async fn on_terminal(cluster: &DevCluster, words: &[&str]) -> String {
    let command = cluster.admin_command(cluster.leader().await.client(), words);
    Terminal::start(&command).finish().await.1
}

async fn reports_failing_webhook(cluster: &DevCluster) -> bool {
    let status =
        cluster.leader().await.operator_cli(&["cluster", "status", "--output", "json"]).await;
    assert!(!status.stdout.contains("canary") && !status.stdout.contains("team/prod"));
    status.stdout.contains("webhook-failing")
}

#[tokio::test]
async fn messages_are_signed_and_inert_and_survive_an_outage_and_a_failover() {
    let (cluster, receiver) = (DevCluster::builder().voters(3).start().await, Receiver::start());
    let admin = cluster.admin().await;
    let eng = admin.login("eng", &admin.load_policy(POLICY).await["eng"]).await;
    let key = receiver.serve_group(&cluster, "--console-url https://conclave.example/ui").await;

    // Another team's receiver accepts connections, and never responds.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    cluster.write("silent", format!("https://{}/", silent.local_addr().unwrap()));
    webhook(&cluster, "create other --url-file silent --ca-cert ca").await.assert_success();
    request(&eng, "other").await;

    receiver.status.store(503, Ordering::SeqCst);
    let id = request(&eng, "team/prod").await;
    let refused = receiver.message(&format!("{id}_requested"), 503).await;
    let deny = ["request", "deny", &id, "--reason", "Ask @here"];
    cluster.admin_cli(&deny).await.assert_success();
    cluster.leader().await.kill().await;
    receiver.status.store(200, Ordering::SeqCst);

    let denied = receiver.message(&format!("{id}_decided"), 200).await;
    let requested = receiver.messages.lock().unwrap().iter().find(|one| one.status == 200).cloned();
    let requested = requested.unwrap();
    assert_eq!((&requested.id, &requested.body), (&refused.id, &refused.body));
    assert!([&refused, &requested, &denied].iter().all(|one| one.is_signed_with(&key)));
    let now = time::OffsetDateTime::now_utc().unix_timestamp();
    assert!((now - denied.timestamp.parse::<i64>().unwrap()).abs() < 300);
    let facts = format!(
        "Requester: `eng`\nGroup: `team/prod`\nDuration: `1 hour`\nReason: `{INERT_REASON}`"
    );
    let link = format!("https://conclave.example/ui/#/request/{id}");
    assert_eq!(
        requested.json(),
        json!({ "text": format!("Access request needs approval\n{facts}\n{link}") })
    );
    let denial = "Decided by: `admin`\nReason for denial: `Ask ＠here`";
    assert_eq!(denied.json()["text"], format!("Access request denied\n{facts}\n{denial}\n{link}"));

    wait_until("only the silent receiver has a pending message", async || {
        let list = webhook(&cluster, "list --output json").await;
        let list: Value = serde_json::from_str(list.assert_success()).unwrap();
        list["webhooks"][0]["pending"] == 1 && list["webhooks"][1]["pending"] == 0
    })
    .await;
    for node in cluster.nodes() {
        let log = std::fs::read_to_string(node.path("server.log")).unwrap();
        assert!(!log.contains("canary") && !log.contains(&key));
    }
}

#[tokio::test]
async fn failing_receiver_is_reported_and_a_rejected_message_does_not_block_the_next() {
    let (cluster, receiver) = (DevCluster::start().await, Receiver::start());
    let admin = cluster.admin().await;
    let eng = admin.login("eng", &admin.load_policy(POLICY).await["eng"]).await;
    receiver.serve_group(&cluster, "--format json").await;
    receiver.status.store(400, Ordering::SeqCst);
    let failed = webhook(&cluster, "test team/prod").await;
    failed.assert_exit_code(1);
    assert!(failed.stderr.contains("400") && !failed.stderr.contains("canary"));
    assert!(!reports_failing_webhook(&cluster).await);

    // Test messages count as failures too, and do not wait for the backoff.
    let path = format!("/request-webhooks/{ACCOUNT}");
    let listed = async || admin.get(&path).send().await.json()["webhooks"][0].clone();
    for _ in 1..10 {
        admin.post(&format!("{path}/team/prod")).send().await.assert_status(StatusCode::ACCEPTED);
        wait_until("the test has failed", async || listed().await["is_testing"] == false).await;
    }
    wait_until("the problem is reported", async || reports_failing_webhook(&cluster).await).await;

    // A new leader tries at once.
    let node = cluster.leader().await;
    let id = request(&eng, "team/prod").await;
    node.kill().await;
    node.restart().await;
    let rejected = receiver.message(&format!("{id}_requested"), 400).await.json();
    assert_eq!(rejected["type"], "request.created");
    assert_eq!(rejected["data"]["reason"], REASON);
    wait_until("the message is given up", async || listed().await["discarded"] == 1).await;
    assert!(reports_failing_webhook(&cluster).await);

    receiver.status.store(200, Ordering::SeqCst);
    webhook(&cluster, "test team/prod").await.assert_success();
    wait_until("the problem ends", async || !reports_failing_webhook(&cluster).await).await;
    cluster.admin_cli(&["request", "approve", &id]).await.assert_success();
    let approved = receiver.message(&format!("{id}_decided"), 200).await.json();
    assert_eq!(approved["type"], "request.approved");
    assert_eq!(approved["data"]["decided_by"], json!([format!("{ACCOUNT}:user:admin")]));

    let list = ["request", "list", "--all"];
    let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    let shown = words(&on_terminal(&cluster, &list).await);
    assert!(
        shown.contains("TTL FROM UNTIL APPROVED BY") && shown.contains("Z user:admin `"),
        "{shown}"
    );
    let piped = words(cluster.admin_cli(&list).await.assert_success());
    assert!(piped.starts_with("ID STATUS MEMBER GROUP TTL UNTIL REASON"), "{piped}");
}

#[tokio::test]
async fn requester_learns_who_can_approve_and_why_a_request_was_denied() {
    let (cluster, receiver) = (DevCluster::start().await, Receiver::start());
    let admin = cluster.admin().await;
    let keys = admin.load_policy(POLICY).await;
    receiver.serve_group(&cluster, "--format teams").await;
    let words = ["request", "create", "team/prod", "--ttl", "1h", "--reason", REASON, "--wait"];
    let mut waiting = cluster.admin_command(&admin, &words);
    waiting.env("CONJUR_AUTHN_LOGIN", "eng").env("CONJUR_AUTHN_API_KEY", &keys["eng"]);
    let deny = async {
        let message = receiver.message("_requested", 204).await.json();
        let card = &message["attachments"][0]["content"];
        assert_eq!(
            card["body"][4]["inlines"][1],
            json!({ "type": "TextRun", "text": INERT_REASON })
        );
        let status = cluster.admin_cli(&["status", "--output", "json"]).await;
        let status: Value = serde_json::from_str(status.assert_success()).unwrap();
        assert_eq!(status["requests_to_approve"], 1);
        assert!(!cluster.admin_cli(&["status"]).await.assert_success().contains("Requests"));
        assert!(on_terminal(&cluster, &["status"]).await.contains("1 waiting for your approval"));
        let link = card["actions"][0]["url"].as_str().unwrap().to_owned();
        let words =
            ["request", "deny", link.rsplit('/').next().unwrap(), "--reason", "Use staging"];
        cluster.admin_cli(&words).await.assert_success();
        link
    };
    let (waited, link) = tokio::join!(run(waiting), deny);
    waited.assert_exit_code(7);
    for text in ["Can approve: user:admin\n", &link, "denied by user:admin: Use staging"] {
        assert!(waited.stderr.contains(text), "{text}: {}", waited.stderr);
    }
}

#[tokio::test]
async fn webhook_survives_a_key_rotation_and_obeys_the_outbound_restrictions() {
    let (cluster, receiver) = (DevCluster::start().await, Receiver::start());
    let node = cluster.leader().await;
    cluster.admin().await.load_policy(POLICY).await;
    let key = receiver.serve_group(&cluster, "").await;
    node.operator_cli(&["keys", "rotate-all", "--yes"]).await.assert_success();
    webhook(&cluster, "test team/prod").await.assert_success();
    assert!(receiver.message("_test", 204).await.is_signed_with(&key));
    let exposed = node.operator_cli(&["keys", "exposed", "--output", "json"]).await;
    assert!(exposed.stdout.contains("\"webhook\""), "{}", exposed.stdout);

    let report = cluster.admin_cli(&["user", "offboard", "admin", "--dry-run", "--json"]).await;
    let report: Value = serde_json::from_str(report.assert_success()).unwrap();
    assert_eq!(report["webhooks_to_replace"], json!([format!("{ACCOUNT}:group:team/prod")]));

    // Without the setting of a development cluster, the receiver's loopback address is not allowed.
    let config = std::fs::read_to_string(node.path("conclave.toml")).unwrap();
    let config = config.replace("outbound_networks", "# outbound_networks");
    std::fs::write(node.path("conclave.toml"), config).unwrap();
    node.restart_with_api_setting("").await;
    let refused = webhook(&cluster, "test team/prod").await;
    refused.assert_exit_code(1);
    assert!(refused.stderr.contains("api.outbound_networks"), "{}", refused.stderr);
    assert_eq!(receiver.messages.lock().unwrap().len(), 1);
}
