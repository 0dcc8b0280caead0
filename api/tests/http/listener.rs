//! The listener over a real socket: raw requests, ambiguous requests, draining and the PROXY
//! protocol.

use std::time::Duration;

use conclave_api::{ProxyProtocol, serve_plain};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;

use crate::harness::TestServer;
use crate::harness::tls_client::TlsListener;

async fn send_raw(address: std::net::SocketAddr, request: &str) -> String {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = Vec::new();
    let reading = stream.read_to_end(&mut answer);
    tokio::time::timeout(Duration::from_secs(5), reading).await.unwrap().unwrap();
    String::from_utf8_lossy(&answer).into_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn raw_requests_get_200_or_400_and_the_listener_drains() {
    let server = TestServer::new();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (stop, stopped) = oneshot::channel::<()>();
    let service = server.service.clone();
    let serving = tokio::spawn(serve_plain(listener, service, async {
        let _either_way = stopped.await;
    }));

    let get = "GET / HTTP/1.1\r\nhost: x\r\naccept: application/json\r\nconnection: close\r\n\r\n";
    let answer = send_raw(address, get).await;
    assert!(answer.starts_with("HTTP/1.1 200 OK"), "{answer}");
    assert!(answer.contains("\"version\":\"1.24.0-"), "{answer}");
    let length = answer.lines().find(|line| line.starts_with("content-length")).unwrap().to_owned();

    let answer = send_raw(address, &get.replace("GET", "HEAD")).await;
    assert!(answer.starts_with("HTTP/1.1 200 OK") && answer.contains(&length), "{answer}");
    assert!(answer.ends_with("\r\n\r\n"), "{answer}");

    // Requests that two HTTP parsers could read differently are refused.
    for bad in [
        "POST /x HTTP/1.1\r\nhost: x\r\ncontent-length: 3\r\ncontent-length: 4\r\n\r\nabcd",
        "GET / HTTP/1.1\r\nhost: x\r\nx: a\0b\r\n\r\n",
        "GARBAGE\r\n\r\n",
    ] {
        let answer = send_raw(address, bad).await;
        assert!(answer.starts_with("HTTP/1.1 400"), "{bad:?}: {answer}");
    }
    let long = format!("GET / HTTP/1.1\r\nhost: x\r\nx: {}\r\n\r\n", "a".repeat(70_000));
    let answer = send_raw(address, &long).await;
    assert!(answer.is_empty() || answer.starts_with("HTTP/1.1 431"), "{answer}");

    // A batch of a thousand ids is not too long for the listener: it gets as far as the check of
    // the token.
    let ids = "a".repeat(59_900);
    let batch =
        format!("GET /secrets?variable_ids={ids} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n");
    let answer = send_raw(address, &batch).await;
    assert!(answer.starts_with("HTTP/1.1 401"), "{answer}");

    // While the node drains, clients are asked to close their connections; after `undrain` they may
    // keep them.
    let keep = "GET /health/live HTTP/1.1\r\nhost: x\r\n\r\n";
    server.app.drain();
    let answer = send_raw(address, keep).await;
    assert!(
        answer.starts_with("HTTP/1.1 200 OK") && answer.contains("connection: close"),
        "{answer}"
    );
    server.app.cancel_drain();
    let answer = send_raw(address, get).await;
    let again = send_raw(address, &format!("{keep}{get}")).await;
    assert!(answer.starts_with("HTTP/1.1 200 OK"), "{answer}");
    assert_eq!(again.matches("HTTP/1.1 200 OK").count(), 2, "{again}");

    stop.send(()).unwrap();
    tokio::time::timeout(Duration::from_secs(5), serving).await.unwrap().unwrap();
    assert!(TcpStream::connect(address).await.is_err());
}

/// Requests that are ambiguous, malformed or too large.
const AMBIGUOUS_REQUESTS: &[&str] = &[
    "GET / HTTP/1.1\r\nhost : x\r\n\r\n",
    "GET / HTTP/1.1\r\nhost: x\r\n folded: y\r\n\r\n",
    "GET / HTTP/1.1\r\nhost: x\r\nx y: z\r\n\r\n",
    "GET / HTTP/1.1\r\nhost: x\r\nx: a\rb\r\n\r\n",
    "GET / HTTP/1.1\r\nhost: x\r\n: a\r\n\r\n",
    "GET /a b HTTP/1.1\r\nhost: x\r\n\r\n",
    "GET /\0 HTTP/1.1\r\nhost: x\r\n\r\n",
    "GET /\x01 HTTP/1.1\r\nhost: x\r\n\r\n",
    "GET / HTTP/9.9\r\nhost: x\r\n\r\n",
    "GET /\r\n\r\n",
    "G(T / HTTP/1.1\r\nhost: x\r\n\r\n",
    "POST / HTTP/1.1\r\nhost: x\r\ncontent-length: -1\r\n\r\n",
    "POST / HTTP/1.1\r\nhost: x\r\ncontent-length: +3\r\n\r\nabc",
    "POST / HTTP/1.1\r\nhost: x\r\ncontent-length: 0x3\r\n\r\nabc",
    "POST / HTTP/1.1\r\nhost: x\r\ncontent-length: 3, 4\r\n\r\nabcd",
    "POST / HTTP/1.1\r\nhost: x\r\ncontent-length: 99999999999999999999999\r\n\r\nabc",
    "POST / HTTP/1.1\r\nhost: x\r\ntransfer-encoding: gzip\r\n\r\nabc",
    "POST / HTTP/1.1\r\nhost: x\r\ntransfer-encoding: chunked, identity\r\n\r\n0\r\n\r\n",
    "POST / HTTP/1.1\r\nhost: x\r\ntransfer-encoding: xchunked\r\n\r\n0\r\n\r\n",
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ambiguous_http_requests_are_refused() {
    let server = TestServer::new();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let service = server.service.clone();
    let serving = tokio::spawn(serve_plain(listener, service, std::future::pending()));
    let many = "x: y\r\n".repeat(200);
    let many = format!("GET / HTTP/1.1\r\nhost: x\r\n{many}\r\n");
    let chunk = "POST /authn/demo/x/authenticate HTTP/1.1\r\nhost: x\r\ntransfer-encoding: chunked\r\n\
                 \r\nzz\r\nabc\r\n0\r\n\r\n";
    for bad in AMBIGUOUS_REQUESTS.iter().copied().chain([many.as_str(), chunk]) {
        let answer = send_raw(address, bad).await;
        let status = answer.split(' ').nth(1).unwrap_or_default();
        assert!(answer.is_empty() || status.starts_with('4'), "{bad:?}: {answer}");
        assert!(!answer.contains("200 OK"), "{bad:?}: {answer}");
    }
    // The second request must not be taken for part of the first: it gets its own response or none.
    let smuggled = "POST /authn/demo/x/authenticate HTTP/1.1\r\nhost: x\r\ncontent-length: 60\r\n\
                    transfer-encoding: chunked\r\nconnection: close\r\n\r\n0\r\n\r\n\
                    GET /metrics HTTP/1.1\r\nhost: x\r\n\r\n";
    let answer = send_raw(address, smuggled).await;
    assert!(!answer.contains("# metrics"), "{answer}");
    let get = "GET /health/live HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n";
    assert!(send_raw(address, get).await.starts_with("HTTP/1.1 200 OK"));
    serving.abort();
}

/// The PROXY protocol (version 2) header that a TCP load balancer sends for a client at 10.1.2.3.
const PROXY_V2_HEADER: &[u8] =
    b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c\x0a\x01\x02\x03\x0a\0\0\x01\x12\x34\x01\xbb";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restricted_host_is_checked_by_proxy_protocol_address_not_by_header() {
    let server = TestServer::new();
    server.load_policy("demo", "- !host {id: fenced, restricted_to: 10.1.2.3/32}\n").await;
    let key = server.api_key("demo/host/fenced");
    let listener = TlsListener::start(server.service.clone(), &server.app).await;
    // The status of a login; `None` if there is no connection.
    let login = async |before: &[u8], header: &str| -> Option<String> {
        let request = format!(
            "POST /authn/demo/host%2Ffenced/authenticate HTTP/1.1\r\nhost: x\r\n{header}\
             content-length: {}\r\nconnection: close\r\n\r\n{key}",
            key.len()
        );
        let response = listener.send_after(before, None, &request).await.ok()?;
        response.split(' ').nth(1).map(str::to_owned)
    };
    let status = |text: &str| Some(text.to_owned());
    let forged = "x-forwarded-for: 10.1.2.3\r\n";

    // A peer that is not listed cannot state another client's address.
    assert_eq!(login(b"", "").await, status("401"));
    assert_eq!(login(b"", forged).await, status("401"));
    assert_eq!(login(PROXY_V2_HEADER, "").await, None);

    // A listed peer must send the PROXY header.
    let from = vec!["127.0.0.1/32".parse().unwrap()];
    listener.tls.set_proxy_protocol(ProxyProtocol { from: from.clone(), optional: false });
    assert_eq!(login(PROXY_V2_HEADER, "").await, status("200"));
    assert_eq!(login(b"", "").await, None);

    // With `optional`, it may: for the time when load balancers are being changed over.
    listener.tls.set_proxy_protocol(ProxyProtocol { from, optional: true });
    assert_eq!(login(PROXY_V2_HEADER, "").await, status("200"));
    assert_eq!(login(b"", "").await, status("401"));
    assert_eq!(login(b"", forged).await, status("401"));
}
