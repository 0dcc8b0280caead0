//! Tests of the clients in a rehearsal. They have a process of their own, because the switch cannot be turned off.

use std::io::ErrorKind;
use std::net::TcpListener;
use std::time::Duration;

use bytes::Bytes;
use conclave_outbound::client::server_call::ServerCall;
use conclave_outbound::client::{OutboundClient, OutboundError, Target};
use conclave_outbound::rehearsal;
use http::{HeaderMap, Method};

#[tokio::test]
async fn only_lookups_reach_a_server() {
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    server.set_nonblocking(true).unwrap();
    let address = server.local_addr().unwrap();
    let url = format!("http://{address}/");
    let client =
        || OutboundClient::new(vec![address.ip().into()], Duration::from_millis(500), None);
    // Clients that exist already obey too.
    let (ordinary, lookups) = (client(), client().for_lookups());
    rehearsal::activate();

    let call = ServerCall {
        method: Method::POST,
        url: url.clone(),
        headers: HeaderMap::new(),
        body: Bytes::new(),
        ca_pem: None,
        client_certificate: None,
        server_name: None,
    };
    let target = Target::parse(&format!("https://{address}/")).unwrap();
    for error in [
        ordinary.call_server(call).await.err(),
        ordinary.get_signed(&url, None, 100).await.err(),
        lookups.connect_tls(&target, None, &[]).await.err(),
    ] {
        assert!(matches!(error, Some(OutboundError::Rehearsal(_))), "{error:?}");
    }
    assert_eq!(server.accept().unwrap_err().kind(), ErrorKind::WouldBlock);

    let unanswered = lookups.get_signed(&url, None, 100).await;
    assert!(matches!(unanswered, Err(OutboundError::Timeout(_))), "{unanswered:?}");
    server.accept().unwrap();
}
