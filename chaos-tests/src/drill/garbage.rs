//! Sends malformed TLS, HTTP, policies and QUIC to a running cluster, and invalid paths and headers.
//! Nodes must return a client error or close the connection, must not panic or exit, and must keep
//! serving.
//!
//! See "Threat model" in `node/docs/reference/security.md`, and I13 in `node/docs/development/invariants.md`.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use http::Method;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

use super::report::DrillReport;
use super::steps::{DrillOptions, finish, secret_names, write_secret};
use crate::checker::Violation;
use crate::node_client::{Asked, RequestError};
use crate::process::cluster::{Cluster, ClusterConfig};
use crate::process::command::HarnessError;
use crate::process::node::PEER_PORT;
use crate::rng::Rng;

/// How long to wait for a response to malformed input.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(150);

/// Invalid paths: encodings, dots, NUL, wrong kinds, bad numbers.
const PATHS: [&str; 24] = [
    "/secrets/chaos/variable/..%2f..%2fetc%2fpasswd",
    "/secrets/chaos/variable/%00",
    "/secrets/chaos/variable/%ff%fe",
    "/secrets/chaos/variable/%",
    "/secrets/chaos/variable/a?version=-1",
    "/secrets/chaos/variable/a?version=99999999999999999999",
    "/secrets/chaos/variable/a?version=",
    "/secrets/chaos/policy/root",
    "/secrets/cha%2fos/variable/a",
    "/secrets//variable/a",
    "/secrets?variable_ids=",
    "/secrets?variable_ids=a,b,c,,,",
    "/secrets?variable_ids=%ff",
    "/resources/chaos?limit=-1&offset=x",
    "/resources/chaos/host_factory/%2e%2e",
    "/roles/chaos/user/admin?members&kind[]=%00",
    "/roles/chaos/user/admin?all&graph&memberships",
    "/policies/chaos/policy/root?depth=99999999999",
    "/authn/chaos/%00/authenticate",
    "/authn/!/admin/login",
    "/whoami/%2F%2F;x=y",
    "/%2e%2e/%2e%2e/metrics",
    "/cluster/status?x=%F0%9F",
    "//////",
];

/// Invalid policies.
const POLICIES: [&str; 14] = [
    "",
    "\u{0}",
    "- !variable [",
    "- !user {id: a, id: b}",
    "- !unknown x",
    "- !policy\n  id: p\n  body:\n  - !user a\n   - !user b",
    "&a [*a, *a]",
    "a: &a [x,x,x,x,x,x,x,x]\nb: &b [*a,*a,*a,*a,*a,*a,*a,*a]\nc: &c [*b,*b,*b,*b,*b,*b,*b,*b]\n\
     d: &d [*c,*c,*c,*c,*c,*c,*c,*c]\ne: &e [*d,*d,*d,*d,*d,*d,*d,*d]\nf: [*e,*e,*e,*e,*e,*e,*e,*e]",
    "- !grant {role: !group nobody, member: !user nobody}",
    "- !host {id: h, restricted_to: not-an-address}",
    "%TAG ! tag:x,2000:\n---\n- !user x",
    "- !permit\n  role: !user a\n  privileges: [read\n",
    "- !include other.yml",
    "- &x !user x\n- *y",
];

/// Runs the drill: each trial sends all kinds of malformed input to every node.
pub(super) async fn run(
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let mut cluster = Cluster::create(options.adapt(ClusterConfig::default())).await?;
    let names = secret_names("garbage", 1);
    cluster.declare_secrets(&names).await?;
    write_secret(&cluster, &names[0], "as it was").await?;
    let pids: Vec<_> = cluster.nodes.iter().map(crate::process::node::NodeProcess::pid).collect();

    for round in 0..options.trials {
        let mut rng = Rng::new(options.seed).fork(&format!("round {round}"));
        for position in 0..cluster.nodes.len() {
            let client = cluster.client(position)?;
            let peer = SocketAddr::new(cluster.nodes[position].spec.address, PEER_PORT);
            send_bytes(client.address(), &mut rng).await?;
            send_datagrams(peer, &mut rng).await?;
            for request in raw_requests(&mut rng) {
                let answer = client.send_raw(&request, RESPONSE_TIMEOUT).await.unwrap_or_default();
                check_status(&request, status_of(&answer), report);
            }
            for request in requests(&cluster, &mut rng) {
                let what = format!("{request:?}");
                match client.request(request).await {
                    Ok(answer) => {
                        check_status(what.as_bytes(), Some(answer.status.as_u16()), report);
                    }
                    // Closing the connection is allowed; not responding is not.
                    Err(RequestError::NotSent(_) | RequestError::Unknown(_)) => {}
                    Err(RequestError::TimedOut(_)) => {
                        report.add_violations([violation(format!("no response to {what}"))]);
                    }
                }
            }
        }
        report.trials += 1;
    }

    for (node, pid) in cluster.nodes.iter_mut().zip(pids) {
        if let Some(status) = node.has_ended() {
            report.add_violations([violation(format!("{} exited: {status}", node.spec.name))]);
        } else if node.pid() != pid {
            report.add_inconclusive(format!("{} was restarted", node.spec.name));
        }
    }
    cluster.wait_healthy().await?;
    for position in 0..cluster.nodes.len() {
        let answer =
            cluster.client(position)?.request(cluster.admin.read_request(&names[0], None)).await;
        if !answer.as_ref().is_ok_and(|answer| answer.body == "as it was") {
            let answer = answer.as_ref().map(crate::node_client::ApiResponse::summary);
            report.add_violations([violation(format!("a secret has changed: {answer:?}"))]);
        }
    }
    write_secret(&cluster, &names[0], "as it is").await?;
    report.acknowledged += 1;
    finish(cluster, options, report);
    Ok(())
}

fn violation(detail: String) -> Violation {
    Violation { invariant: "garbage is refused", detail }
}

/// Malformed input must not cause a server error, except 501 and 503.
fn check_status(request: &[u8], status: Option<u16>, report: &mut DrillReport) {
    if let Some(status @ 500..=599) = status
        && status != 503
        && status != 501
    {
        let shown = String::from_utf8_lossy(&request[..request.len().min(300)]).into_owned();
        report.add_violations([violation(format!("status {status} for {shown:?}"))]);
    }
}

fn status_of(answer: &[u8]) -> Option<u16> {
    let line = std::str::from_utf8(answer.get(..12)?).ok()?;
    line.strip_prefix("HTTP/1.")?.get(2..5)?.parse().ok()
}

fn random_bytes(rng: &mut Rng, length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    bytes.fill_with(|| rng.next_u64().to_le_bytes()[0]);
    bytes
}

/// Sends bytes that are not TLS, and a malformed TLS handshake.
async fn send_bytes(address: SocketAddr, rng: &mut Rng) -> Result<(), HarnessError> {
    let length = rng.index(4096) + 1;
    let mut hello = vec![0x16, 0x03, 0x01, 0x02, 0x00, 0x01, 0x00, 0x01, 0xfc, 0x03, 0x03];
    hello.extend(random_bytes(rng, 505));
    for bytes in
        [random_bytes(rng, length), hello, b"GET / HTTP/1.1\r\n\r\n".to_vec(), vec![0x16, 0x03]]
    {
        let mut stream = TcpStream::connect(address).await?;
        // The node may close the connection first.
        timeout(RESPONSE_TIMEOUT, stream.write_all(&bytes)).await.map(Result::ok).ok();
    }
    Ok(())
}

/// Sends random datagrams, some with the first bytes of a QUIC header.
async fn send_datagrams(peer: SocketAddr, rng: &mut Rng) -> Result<(), HarnessError> {
    let socket = UdpSocket::bind("0.0.0.0:0").await?;
    for _ in 0..30 {
        let length = rng.index(1400) + 1;
        let mut datagram = random_bytes(rng, length);
        let header: &[u8] = match rng.below(5) {
            0 => &[0xc3, 0, 0, 0, 1, 8],
            1 => &[0xff, 0xff, 0xff, 0xff, 0xff, 20],
            2 => &[0xe0, 0, 0, 0, 1, 255],
            3 => &[0x40],
            _ => &[],
        };
        let covered = header.len().min(datagram.len());
        datagram[..covered].copy_from_slice(&header[..covered]);
        socket.send_to(&datagram, peer).await?;
    }
    socket.send_to(&[], peer).await?;
    Ok(())
}

/// Malformed HTTP requests, to be sent over valid TLS.
fn raw_requests(rng: &mut Rng) -> Vec<Vec<u8>> {
    let length = rng.index(2048) + 1;
    let mut huge = b"GET / HTTP/1.1\r\nHost: x\r\n".to_vec();
    for number in 0..2_000 {
        huge.extend(format!("X-{number}: {number}\r\n").bytes());
    }
    huge.extend(b"\r\n");
    let mut long_line = b"GET /".to_vec();
    long_line.resize(200_000, b'a');
    long_line.extend(b" HTTP/1.1\r\nHost: x\r\n\r\n");
    let mut deep = b"GET ".to_vec();
    for _ in 0..2_000 {
        deep.extend(b"/a");
    }
    deep.extend(b" HTTP/1.1\r\nHost: x\r\n\r\n");
    let fixed: [&[u8]; 10] = [
        b"\r\n\r\n\r\n",
        b"GET / HTTP/9.9\r\n\r\n",
        b"GET  / HTTP/1.1\r\nHost: x\r\n\r\n",
        b"POST /secrets/chaos/variable/a HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\nContent-Length: 6\r\n\r\nabcdef",
        b"POST /secrets/chaos/variable/a HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
        b"POST /authn/chaos/admin/authenticate HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\nffffffffffffffff\r\n",
        b"GET /whoami HTTP/1.1\r\nHost: x\r\nAuthorization: Token token=\"\"\r\n\r\n",
        b"GET /whoami HTTP/1.1\r\nHost: x\r\nAuthorization: Token token=\"e30=\"\r\n\r\n",
        b"GET /whoami HTTP/1.1\r\nHost: x\r\nAuthorization: \xff\xfe\r\nX: a\x00b\r\n\r\n",
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\xff\xff\xff\xff\xff\xff",
    ];
    let mut requests: Vec<Vec<u8>> = fixed.iter().map(|bytes| bytes.to_vec()).collect();
    requests.extend([huge, long_line, deep, random_bytes(rng, length)]);
    requests
}

/// Well-formed requests with invalid content, with and without a token.
fn requests(cluster: &Cluster, rng: &mut Rng) -> Vec<Asked> {
    let login = &cluster.admin;
    let mut requests = Vec::new();
    let methods =
        [Method::GET, Method::POST, Method::PUT, Method::PATCH, Method::DELETE, Method::HEAD];
    for path in PATHS {
        let method = rng.pick(&methods).cloned().unwrap_or(Method::GET);
        let length = rng.index(300);
        let request = Asked::new(method, path, random_bytes(rng, length));
        requests.push(if rng.chance(700) { login.authorize(request) } else { request });
        requests.push(login.authorize(Asked::new(Method::GET, path, Bytes::new())));
    }
    let path = format!("/policies/{}/policy/root", login.account());
    for policy in POLICIES {
        requests.push(login.authorize(Asked::new(Method::POST, &*path, policy)));
    }
    let mut nested = String::new();
    for depth in 0..3_000 {
        nested.push_str(&" ".repeat(depth % 50));
        nested.push_str("- [");
    }
    requests.push(login.authorize(Asked::new(Method::POST, &*path, nested)));
    requests.push(login.authorize(Asked::new(Method::POST, &*path, "[".repeat(5_000))));
    let length = rng.index(5_000);
    requests.push(login.authorize(Asked::new(Method::POST, &*path, random_bytes(rng, length))));
    for token in [
        "",
        "Token",
        "Token token=",
        "Token token=\"%%%\"",
        "Basic x",
        "Bearer a.b.c",
        "Basic Og==",
    ] {
        requests.push(Asked::new(Method::GET, "/whoami", Bytes::new()).with_authorization(token));
        let path = format!("/authn/{}/login", login.account());
        requests.push(Asked::new(Method::GET, path, Bytes::new()).with_authorization(token));
    }
    let path = format!("/authn/{}/admin/authenticate", login.account());
    let length = rng.index(10_000);
    requests.push(Asked::new(Method::POST, path, random_bytes(rng, length)));
    requests
}
