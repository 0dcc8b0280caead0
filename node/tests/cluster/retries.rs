//! Tests that commands retry through a failover, and never repeat a write that could be applied twice.

use std::io::{BufRead, BufReader, Read, Write};
use std::sync::{Arc, mpsc};

use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use tokio::net::{TcpListener, TcpStream};

use crate::fixture::{ACCOUNT, DevCluster, Output, conclave, run};

const UNAVAILABLE: &str = "503 Service Unavailable";
const NOT_FOUND: &str = "404 Not Found";
/// Closes the connection instead of responding.
const LOST: &str = "";
const KEY: &str = "idempotency-key: ";

#[tokio::test]
async fn command_succeeds_while_the_load_balancer_still_routes_to_the_killed_leader() {
    let cluster = DevCluster::builder().voters(3).start().await;
    let leader = cluster.leader().await;
    let standby = cluster.voters().find(|node| node.name() != leader.name()).unwrap();
    let backends = [leader, standby].map(|node| node.client().url().replace("https://", ""));
    let balancer = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut command = conclave(&cluster.path(""));
    command.args(["secret", "set", "app/db/url", "-v", "after"]);
    command.env("CONJUR_APPLIANCE_URL", balancer.local_addr().unwrap().to_string());
    command.env("CONJUR_CERT_FILE", "root.pem").env("CONJUR_ACCOUNT", ACCOUNT);
    command.env("CONJUR_AUTHN_LOGIN", "admin").env("CONJUR_AUTHN_API_KEY", cluster.admin_key());
    tokio::spawn(async move {
        for backend in backends.iter().cycle() {
            let (mut client, _) = balancer.accept().await.unwrap();
            if let Ok(mut node) = TcpStream::connect(backend).await {
                tokio::spawn(
                    async move { tokio::io::copy_bidirectional(&mut client, &mut node).await },
                );
            }
        }
    });

    leader.kill().await;
    run(command).await.assert_success();
    assert_eq!(cluster.admin().await.secret("app/db/url").await, "after");
}

#[tokio::test]
async fn write_is_repeated_with_the_same_idempotency_key() {
    // The first request looks up the current version.
    let responses = &[NOT_FOUND, LOST, UNAVAILABLE, "502 Bad Gateway", "201 Created"];
    let (output, keys) = against_mock("secret set token -v x", responses).await;
    output.assert_success();
    assert!(keys[1].is_some());
    assert_eq!(keys[1..], vec![keys[1].clone(); responses.len() - 1]);
}

#[tokio::test]
async fn retries_of_a_load_name_the_index_from_before_its_first_attempt() {
    let responses = &[
        "200 OK\r\nx-conclave-index: 7",
        "503 Service Unavailable\r\nx-conclave-index: 9",
        LOST,
        "409 Conflict",
    ];
    let policy = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&policy, "- !user ann").unwrap();
    let line = format!("policy load -b root -f {}", policy.path().display());
    let certificate = self_signed_for("127.0.0.1");
    let (output, sent) =
        against_mock_with(&certificate, &line, responses, "x-conclave-retry-since: ").await;
    output.assert_exit_code(7);
    assert_eq!(sent, [None, None, Some("7".into()), Some("7".into())]);
}

#[tokio::test]
async fn unsafe_and_hopeless_requests_are_sent_once() {
    for (line, responses) in [
        ("cert ca rotate internal", &[LOST, "200 OK"]),
        ("cert ca rotate internal", &[UNAVAILABLE, "200 OK"]),
        ("whoami", &["429 Too Many Requests\r\nretry-after: 60", "200 OK"]),
        ("whoami", &["503 Service Unavailable\r\nx-conclave-reason: site is lost", "200 OK"]),
        ("whoami", &["502 Bad Gateway\r\nx-request-id: 1", "200 OK"]),
    ] {
        let (output, keys) = against_mock(line, responses).await;
        output.assert_exit_code(8);
        assert_eq!(keys, [None], "{line}");
    }
}

#[tokio::test]
async fn folder_commands_ask_to_upgrade_a_server_without_their_routes() {
    for line in ["import - a", "export a", "diff a b", "copy a/ b/"] {
        let (output, _) = against_mock(&format!("secret {line}"), &[NOT_FOUND, NOT_FOUND]).await;
        output.assert_exit_code(6);
        assert!(output.stderr.contains("upgrade the server"), "{}", output.stderr);
    }
}

#[tokio::test]
async fn run_does_not_continue_without_the_listing_of_an_overriding_folder() {
    const BUSY: &str = "429 Too Many Requests\r\nretry-after: 60";
    const PERMITTED: &str = "204 No Content";
    // Each folder is listed, read, and checked for a folder permit. If both are empty, the exit code is 6.
    let cases: [(&'static [&str], i32); 3] = [
        (&[NOT_FOUND, NOT_FOUND, PERMITTED, BUSY], 8),
        (&[BUSY, NOT_FOUND, PERMITTED, UNAVAILABLE, NOT_FOUND, NOT_FOUND, PERMITTED], 6),
        (&[NOT_FOUND, NOT_FOUND, BUSY], 8),
    ];
    for (responses, code) in cases {
        let (output, keys) = against_mock("run --from a --from b -- true", responses).await;
        output.assert_exit_code(code);
        assert_eq!(keys.len(), responses.len());
        assert_eq!(output.stderr.contains("429"), code == 8, "{}", output.stderr);
    }
}

#[tokio::test]
async fn configured_server_certificate_must_be_current_and_name_the_host() {
    let mut expired = self_signed_for("127.0.0.1");
    expired.not_after = date_time_ymd(2020, 1, 1);
    for (certificate, code, requests) in [
        (self_signed_for("127.0.0.1"), 6, 1),
        (self_signed_for("other.example"), 8, 0),
        (expired, 8, 0),
    ] {
        let (output, keys) = against_mock_with(&certificate, "whoami", &[NOT_FOUND], KEY).await;
        output.assert_exit_code(code);
        assert_eq!(keys.len(), requests, "{}", output.stderr);
    }
}

/// A certificate with `CA:TRUE`, as `openssl req -x509` creates it.
fn self_signed_for(host: &str) -> CertificateParams {
    let mut params = CertificateParams::new([host.to_owned()]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params
}

/// Runs a command against a server with fixed responses, and returns the idempotency key of each request.
async fn against_mock(line: &str, responses: &'static [&str]) -> (Output, Vec<Option<String>>) {
    against_mock_with(&self_signed_for("127.0.0.1"), line, responses, KEY).await
}

async fn against_mock_with(
    certificate: &CertificateParams,
    line: &str,
    responses: &'static [&str],
    recorded_header: &'static str,
) -> (Output, Vec<Option<String>>) {
    let signing_key = KeyPair::generate().unwrap();
    let certificate = certificate.self_signed(&signing_key).unwrap();
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let home = tempfile::tempdir().unwrap();
    let mut command = conclave(home.path());
    command.args(line.split(' ')).env("CONJUR_ACCOUNT", ACCOUNT).env("CONJUR_AUTHN_TOKEN", "{}");
    command.env("CONJUR_APPLIANCE_URL", listener.local_addr().unwrap().to_string());
    command.env("CONJUR_SSL_CERTIFICATE", certificate.pem());
    let config = ServerConfig::builder_with_provider(default_provider().into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth();
    let config =
        Arc::new(config.with_single_cert(vec![certificate.into()], signing_key.into()).unwrap());
    let (sender, keys) = mpsc::channel();
    std::thread::spawn(move || {
        for (response, socket) in responses.iter().zip(listener.incoming()) {
            let connection = ServerConnection::new(config.clone()).unwrap();
            let mut stream = BufReader::new(StreamOwned::new(connection, socket.unwrap()));
            let lines = stream.by_ref().lines().map_while(Result::ok);
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            // The client has rejected the certificate.
            if head.is_empty() {
                return;
            }
            let header = |prefix: &str| head.iter().find_map(|line| line.strip_prefix(prefix));
            let length = header("content-length: ").map_or(0, |length| length.parse().unwrap());
            stream.read_exact(&mut vec![0; length]).unwrap();
            sender.send(header(recorded_header).map(str::to_owned)).unwrap();
            if *response != LOST {
                let text = format!(
                    "HTTP/1.1 {response}\r\ncontent-length: 0\r\nconnection: close\r\n\r\n"
                );
                stream.get_mut().write_all(text.as_bytes()).unwrap();
            }
        }
    });
    (run(command).await, keys.try_iter().collect())
}
