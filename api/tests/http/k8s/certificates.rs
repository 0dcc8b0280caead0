//! How pods get certificates: what they hold, how they are stored in the container, and requests
//! that are refused.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::StatusCode;
use rcgen::{
    DistinguishedName, DnType, KeyPair, PKCS_ED25519, PKCS_RSA_SHA256, RsaKeySize, SanType,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use super::fixture::{
    CertificateRequest, K8sFixture, PodClient, certificate_request, pod_spiffe_san, request_pem,
};
use crate::harness::NOW;
use crate::harness::pki::{certificate_header, create_ca_with, uri_san};
use crate::harness::tls_client::TlsListener;
use crate::mocks::kubernetes::{ExecFault, V4, V5};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn issued_certificate_holds_only_checked_names_and_expires_after_three_days() {
    let fixture = K8sFixture::new().await;
    let mut request = certificate_request("web", "shop", "web-1");
    // Names that were not checked are left out of the certificate.
    request.distinguished_name.push(DnType::OrganizationName, "system:masters");
    let key = KeyPair::generate().unwrap();
    let body = request.serialize_request(&key).unwrap().pem().unwrap();
    assert_eq!(fixture.inject_certificate("host.apps", body).await.status, StatusCode::ACCEPTED);
    let text = std::fs::read(fixture.certificate_path("web-1", "authenticator")).unwrap();
    let der = CertificateDer::from_pem_slice(&text).unwrap();
    let (_, certificate) = x509_parser::parse_x509_certificate(&der).unwrap();
    assert_eq!(certificate.subject().to_string(), "CN=host.apps.web");
    let names = certificate.subject_alternative_name().unwrap().unwrap();
    let uri = "URI(spiffe://cluster.local/namespace/shop/podname/web-1)";
    assert_eq!(names.value.general_names.len(), 1);
    assert_eq!(names.value.general_names[0].to_string(), uri);
    let usage = certificate.key_usage().unwrap().unwrap();
    assert!(usage.critical && usage.value.digital_signature());
    assert_eq!(usage.value.flags, 1, "RFC 8813 forbids keyEncipherment for EC keys");
    assert!(certificate.extended_key_usage().unwrap().is_none());
    assert!(!certificate.is_ca());
    assert_eq!(certificate.raw_serial().len(), 16);
    let validity = certificate.validity();
    assert_eq!(validity.not_after.timestamp(), NOW + 3 * 86_400);
    assert_eq!(validity.not_before.timestamp(), NOW - 300);
    // Every request gets a new certificate; the old one stays valid until it expires.
    let client = fixture.obtain_certificate("host/apps/web", "web-1", "authenticator").await;
    assert_ne!(client.chain[0], der);
    fixture.server.clock.advance(Duration::from_hours(71));
    assert_eq!(fixture.authenticate(&client.chain, "host/apps/web").await.status, StatusCode::OK);
    fixture.server.clock.advance(Duration::from_hours(2));
    let reply = fixture.authenticate(&client.chain, "host/apps/web").await;
    fixture.server.assert_refused("three days later", &reply, 401, "CONJ00032E");
    let renewed = fixture.obtain_certificate("host/apps/web", "web-1", "authenticator").await;
    assert_eq!(fixture.authenticate(&renewed.chain, "host/apps/web").await.status, StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificate_is_injected_over_every_exec_protocol_version() {
    let fixture = K8sFixture::new().await;
    for (known, spoken) in [
        (vec![V5, V4], V5),
        (vec![V4], V4),
        (vec!["v3.channel.k8s.io", "channel.k8s.io"], ""),
        (Vec::new(), ""),
    ] {
        fixture.cluster.set_behavior(|behavior| behavior.protocols = known);
        let client = fixture.obtain_certificate("host/apps/web", "web-1", "authenticator").await;
        assert_eq!(fixture.cluster.take_exec_protocols(), [spoken]);
        assert_eq!(
            fixture.authenticate(&client.chain, "host/apps/web").await.status,
            StatusCode::OK
        );
        // In every protocol version a failed command is reported as failed.
        let dir = fixture.cluster.container_dir("web-1", "authenticator");
        std::fs::remove_dir_all(&dir).unwrap();
        let reply = fixture.inject_certificate_for_host("web", "web-1").await;
        let code = if spoken.is_empty() { "CONJ00072E" } else { "CONJ00034E" };
        fixture.server.assert_refused(spoken, &reply, 401, code);
        fixture.cluster.container_dir("web-1", "authenticator");
        for (fault, status) in [
            (ExecFault::MissingShell, 401),
            (ExecFault::NoExitStatus, 502),
            (ExecFault::Disconnects, 502),
        ] {
            fixture.cluster.set_behavior(|behavior| behavior.exec_fault = Some(fault));
            let reply = fixture.inject_certificate_for_host("web", "web-1").await;
            fixture.server.assert_refused(spoken, &reply, status, "CONJ00072E");
        }
        fixture.cluster.set_behavior(|behavior| behavior.exec_fault = None);
        fixture.cluster.take_exec_protocols();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificate_file_is_never_seen_partly_written() {
    let fixture = K8sFixture::new().await;
    let file = fixture.certificate_path("web-1", "authenticator");
    let done = Arc::new(AtomicBool::new(false));
    let (path, ended) = (file.clone(), done.clone());
    let watcher = std::thread::spawn(move || {
        let mut read_count = 0;
        loop {
            // Read once more after the end: the file must exist by then.
            let is_last = ended.load(Ordering::SeqCst);
            if let Ok(text) = std::fs::read(&path) {
                CertificateDer::from_pem_slice(&text).unwrap();
                read_count += 1;
            }
            if is_last {
                return read_count;
            }
        }
    });
    // With several requests for one pod, the last certificate stays and no temporary files are
    // left.
    let all = (0..8).map(|_| fixture.inject_certificate_for_host("web", "web-1"));
    for reply in futures::future::join_all(all).await {
        assert_eq!(reply.status, StatusCode::ACCEPTED);
    }
    done.store(true, Ordering::SeqCst);
    assert!(watcher.join().unwrap() > 0);
    assert_eq!(std::fs::read_dir(file.parent().unwrap()).unwrap().count(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ca_key_may_be_rsa_in_pkcs1_or_pkcs8() {
    let fixture = K8sFixture::new().await;
    let key = KeyPair::generate_rsa_for(&PKCS_RSA_SHA256, RsaKeySize::_2048).unwrap();
    let pkcs8 = key.serialize_der();
    let rsa = create_ca_with("rsa", key, |_| {});
    fixture.set_variable("ca/cert", &rsa.pem()).await;
    // PKCS#8 contains the key in PKCS#1, the form that `openssl` and Ruby write.
    assert_eq!(pkcs8[26..28], [0x30, 0x82]);
    let text = STANDARD.encode(&pkcs8[26..]);
    let pkcs1 = format!("-----BEGIN RSA PRIVATE KEY-----\n{text}\n-----END RSA PRIVATE KEY-----\n");
    for pem in [rsa.key().serialize_pem(), pkcs1] {
        fixture.set_variable("ca/key", &pem).await;
        let chain =
            fixture.obtain_certificate("host/apps/web", "web-1", "authenticator").await.chain;
        assert_eq!(fixture.authenticate(&chain, "host/apps/web").await.status, StatusCode::OK);
    }
    // Clients may have RSA keys, too.
    let key = KeyPair::generate_rsa_for(&PKCS_RSA_SHA256, RsaKeySize::_2048).unwrap();
    let body =
        certificate_request("web", "shop", "web-1").serialize_request(&key).unwrap().pem().unwrap();
    assert_eq!(fixture.inject_certificate("host.apps", body).await.status, StatusCode::ACCEPTED);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_certificate_requests_are_refused_without_asking_the_cluster() {
    let fixture = K8sFixture::new().await;
    check_request_contents(&fixture).await;
    // The host that the request is for.
    let good = || certificate_request("web", "shop", "web-1");
    for (prefix, name) in
        [("user", "person"), ("user.apps", "person"), ("", "host.apps.web"), ("x", "y")]
    {
        let reply = fixture
            .inject_certificate(prefix, request_pem(&certificate_request(name, "shop", "web-1")))
            .await;
        fixture.server.assert_refused(prefix, &reply, 401, "CONJ00007E");
    }
    let twice = [("host-id-prefix", "host.apps"), ("host-id-prefix", "host.apps")];
    let reply = fixture.inject_certificate_with_headers("dev", &twice, request_pem(&good())).await;
    fixture.server.assert_refused("two prefixes", &reply, 401, "CONJ00048E");
    let reply = fixture.inject_certificate(&"host.".repeat(300), request_pem(&good())).await;
    fixture.server.assert_refused("a long prefix", &reply, 401, "CONJ00048E");
    let reply = fixture.inject_certificate("host.apps", "x".repeat(20_000)).await;
    fixture.server.assert_refused("a large body", &reply, 413, "16384 bytes");
    // The service.
    for (service, reason) in
        [("none", "CONJ00005E"), ("off", "CONJ00004E"), ("a%2Fb", "CONJ00005E")]
    {
        let headers = [("host-id-prefix", "host.apps")];
        let reply =
            fixture.inject_certificate_with_headers(service, &headers, request_pem(&good())).await;
        fixture.server.assert_refused(service, &reply, 401, reason);
    }
    let reply = fixture
        .inject_certificate_with_headers(
            "empty",
            &[("host-id-prefix", "host.apps")],
            request_pem(&good()),
        )
        .await;
    fixture.server.assert_refused("neither annotations nor variables", &reply, 401, "CONJ00048E");
    // None of these requests may reach the cluster.
    assert_eq!(fixture.cluster.take_requests(), Vec::<String>::new());
    fixture.server.assert_refused_logins_at_least(35);
}

/// Errors in the request itself, and hosts that may not have a certificate.
async fn check_request_contents(fixture: &K8sFixture) {
    let good = || certificate_request("web", "shop", "web-1");
    let changed = |change: &dyn Fn(&mut CertificateRequest)| {
        let mut request = good();
        change(&mut request);
        request_pem(&request)
    };
    let names =
        |names: Vec<SanType>| changed(&|request| request.subject_alt_names.clone_from(&names));
    let der = |damage: &dyn Fn(&mut Vec<u8>)| {
        let request = good().serialize_request(&KeyPair::generate().unwrap()).unwrap();
        let mut der = request.der().to_vec();
        damage(&mut der);
        let text = STANDARD.encode(der);
        format!("-----BEGIN CERTIFICATE REQUEST-----\n{text}\n-----END CERTIFICATE REQUEST-----\n")
    };
    let ed25519 = KeyPair::generate_for(&PKCS_ED25519).unwrap();
    let two_names = changed(&|request| {
        let evil = rcgen::DnType::CustomDnType(vec![2, 5, 4, 3]);
        request.distinguished_name.push(evil, "other");
    });
    for (what, body, status, reason) in [
        ("nothing", String::new(), 401, "CONJ00022E"),
        ("nonsense", "nonsense".to_owned(), 401, "CONJ00022E"),
        ("a certificate", fixture.ca.pem(), 401, "CONJ00022E"),
        ("something after it", der(&|der| der.push(0)), 401, "CONJ00022E"),
        ("cut off", der(&|der| der.truncate(60)), 401, "CONJ00022E"),
        (
            "signed with another key",
            der(&|der| {
                let at = der.len() - 3;
                der[at] ^= 1;
            }),
            401,
            "not signed",
        ),
        ("no pod", names(Vec::new()), 401, "contain the SPIFFE ID"),
        (
            "two pods",
            names(vec![pod_spiffe_san("shop", "web-1"), pod_spiffe_san("shop", "db-0")]),
            401,
            "contain the SPIFFE ID",
        ),
        (
            "a name beside it",
            names(vec![
                pod_spiffe_san("shop", "web-1"),
                SanType::DnsName("x.example".try_into().unwrap()),
            ]),
            401,
            "contain the SPIFFE ID",
        ),
        (
            "a name in place of it",
            names(vec![SanType::DnsName("web.example".try_into().unwrap())]),
            401,
            "contain the SPIFFE ID",
        ),
        (
            "another address",
            names(vec![uri_san("https://cluster.local/x")]),
            401,
            "contain the SPIFFE ID",
        ),
        (
            "a path out of it",
            names(vec![pod_spiffe_san("shop", "../../secrets/x")]),
            401,
            "contain the SPIFFE ID",
        ),
        ("a query", names(vec![pod_spiffe_san("shop", "web-1?x=y")]), 401, "contain the SPIFFE ID"),
        (
            "an encoded slash",
            names(vec![pod_spiffe_san("shop", "web-1%2fexec")]),
            401,
            "contain the SPIFFE ID",
        ),
        (
            "an empty namespace",
            names(vec![pod_spiffe_san("", "web-1")]),
            401,
            "contain the SPIFFE ID",
        ),
        (
            "a large namespace",
            names(vec![pod_spiffe_san("Shop", "web-1")]),
            401,
            "contain the SPIFFE ID",
        ),
        (
            "no common name",
            changed(&|request| request.distinguished_name = DistinguishedName::new()),
            422,
            "CONJ00058E",
        ),
        ("two common names", two_names, 422, "CONJ00058E"),
        (
            "a key of another kind",
            good().serialize_request(&ed25519).unwrap().pem().unwrap(),
            401,
            "key type is not supported",
        ),
        ("nobody", request_pem(&certificate_request("nobody", "shop", "web-1")), 401, "CONJ00007E"),
        (
            "a dot in an id",
            request_pem(&certificate_request("dotted.one", "shop", "web-1")),
            401,
            "CONJ00007E",
        ),
        (
            "not entitled",
            request_pem(&certificate_request("unentitled", "shop", "web-1")),
            403,
            "CONJ00006E",
        ),
        (
            "from elsewhere",
            request_pem(&certificate_request("fenced", "shop", "web-1")),
            401,
            "CONJ00003E",
        ),
        (
            "an empty name",
            request_pem(&certificate_request(".", "shop", "web-1")),
            401,
            "CONJ00007E",
        ),
    ] {
        let reply = fixture.inject_certificate("host.apps", body).await;
        fixture.server.assert_refused(what, &reply, status, reason);
    }
}

/// Sends the same bytes as the client in a pod, to a real TLS listener.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pod_gets_certificate_and_logs_in_over_the_tls_listener() {
    let fixture = K8sFixture::new().await;
    let listener = TlsListener::start(fixture.server.service.clone(), &fixture.server.app).await;
    let send = async |client: Option<&PodClient>, head: &str, body: &str| {
        let length = body.len();
        let request = format!(
            "POST {head}\r\nhost: x\r\nuser-agent: Go-http-client/1.1\r\ncontent-type: text/plain\r\n\
             content-length: {length}\r\naccept-encoding: gzip\r\nconnection: close\r\n\r\n{body}"
        );
        let client = client.map(|PodClient { key, chain }| (chain, key));
        listener.send(client, &request).await.unwrap()
    };
    // Of a host id with four or more parts, the last three go into the common name and the rest
    // into the header.
    let key = KeyPair::generate().unwrap();
    let request = certificate_request("shop.deployment.web", "shop", "web-1")
        .serialize_request(&key)
        .unwrap();
    let head = "/authn-k8s/dev/inject_client_cert HTTP/1.1\r\nhost-id-prefix: host.apps";
    let response = send(None, head, &request.pem().unwrap()).await;
    assert!(response.starts_with("HTTP/1.1 202"), "{response}");
    let text = std::fs::read(fixture.certificate_path("web-1", "authenticator")).unwrap();
    let chain = vec![CertificateDer::from_pem_slice(&text).unwrap()];
    let client = PodClient { key, chain };
    let head = "/authn-k8s/dev/demo/host%2Fapps%2Fshop%2Fdeployment%2Fweb/authenticate HTTP/1.1";
    let response = send(Some(&client), head, "").await;
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    assert!(response.contains("\"payload\""), "{response}");
    let response = send(None, head, "").await;
    assert!(response.starts_with("HTTP/1.1 401"), "{response}");
    let forged =
        format!("{head}\r\nx-ssl-client-certificate: {}", certificate_header(&client.chain[0]));
    let response = send(None, &forged, "").await;
    assert!(response.starts_with("HTTP/1.1 401"), "{response}");
}
