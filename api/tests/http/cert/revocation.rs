//! Revoked certificates: lists in a variable, and lists that are fetched.

use conclave_x509::{file, rustls_chain};
use http::StatusCode;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationList,
    CertificateRevocationListParams, CertifiedIssuer, CrlDistributionPoint,
    CrlIssuingDistributionPoint, DnType, IsCa, KeyIdMethod, KeyPair, KeyUsagePurpose,
    RevokedCertParams, date_time_ymd,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::{CertFixture, client_certificate_params};
use crate::harness::pki::{
    CertificateChain, TestCa, create_ca_with, create_intermediate, issue_certificate,
};
use crate::mocks::ClosedPort;

/// A CRL that revokes these serial numbers and expires at the end of the given year.
fn create_crl(ca: &TestCa, serials: &[u64], until: i32) -> CertificateRevocationList {
    create_crl_at(ca, serials, (2023, 1), until)
}

fn create_crl_at(
    ca: &TestCa,
    serials: &[u64],
    (year, month): (i32, u8),
    until: i32,
) -> CertificateRevocationList {
    crl_params(serials, (year, month), until).signed_by(ca).unwrap()
}

fn crl_params(
    serials: &[u64],
    (year, month): (i32, u8),
    until: i32,
) -> CertificateRevocationListParams {
    let revoked_certs = serials.iter().map(|serial| RevokedCertParams {
        serial_number: (*serial).into(),
        revocation_time: date_time_ymd(2023, 1, 1),
        reason_code: None,
        invalidity_date: None,
    });
    CertificateRevocationListParams {
        this_update: date_time_ymd(year, month, 1),
        next_update: date_time_ymd(until, 12, 31),
        crl_number: 1.into(),
        issuing_distribution_point: None,
        revoked_certs: revoked_certs.collect(),
        key_identifier_method: KeyIdMethod::Sha256,
    }
}

/// A valid certificate with this serial number.
fn issue_with_serial(ca: &TestCa, serial: u64) -> CertificateChain {
    let mut params = client_certificate_params();
    params.serial_number = Some(serial.into());
    issue_certificate(ca, &params)
}

impl CertFixture {
    /// A service that checks revocation, configured like the others.
    async fn with_crl_service(service: &str, variable: &str, value: &str) -> Self {
        let fixture = Self { ca: create_crl_signing_ca(), ..Self::new().await };
        fixture.set_variable(service, "ca-cert", &fixture.ca.pem()).await;
        fixture.set_variable(service, "trust-domain", "acme.example").await;
        fixture.set_variable(service, variable, value).await;
        fixture
    }
}

async fn status(fixture: &CertFixture, service: &str) -> String {
    fixture.server.authenticator_status(&format!("authn-cert/{service}")).await.text()
}

/// A CA that may also sign CRLs.
fn create_crl_signing_ca() -> TestCa {
    create_ca_with("Acme with lists", KeyPair::generate().unwrap(), |params| {
        params.key_usages.push(KeyUsagePurpose::CrlSign);
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificates_revoked_by_a_crl_are_refused() {
    let fixture = CertFixture::with_crl_service("listed", "crl", "no list").await;
    assert!(
        status(&fixture, "listed").await.contains("'crl' cannot be used: it contains no X.509 CRL")
    );
    let show = async |chain: &CertificateChain| {
        fixture.authenticate_at("listed", "192.0.2.7", &[], chain, None).await
    };
    let list = create_crl(&fixture.ca, &[7], 2040);
    fixture.set_variable("listed", "crl", &list.pem().unwrap()).await;
    assert_eq!(status(&fixture, "listed").await, "{\"status\":\"ok\"}");
    assert_eq!(show(&issue_with_serial(&fixture.ca, 8)).await.status, StatusCode::OK);
    fixture.server.assert_refused(
        "taken back",
        &show(&issue_with_serial(&fixture.ca, 7)).await,
        401,
        "is revoked",
    );

    // An intermediate CA is refused if the CRL revokes it. It needs a CRL of its own for the
    // certificates that it issues.
    let between = |serial: u64| {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.distinguished_name.push(DnType::CommonName, format!("between {serial}"));
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        params.serial_number = Some(serial.into());
        CertifiedIssuer::signed_by(params, KeyPair::generate().unwrap(), &fixture.ca).unwrap()
    };
    for (serial, without_crl, status) in [(8, "no CRL covers", 200), (7, "is revoked", 401)] {
        let between = between(serial);
        let mut chain = issue_with_serial(&between, 1);
        chain.push(between.der().clone());
        let reply = show(&chain).await;
        fixture.server.assert_refused("of a CA without a CRL", &reply, 401, without_crl);
        let own = create_crl(&between, &[], 2040).pem().unwrap();
        fixture.set_variable("listed", "crl", &(list.pem().unwrap() + &own)).await;
        assert_eq!(show(&chain).await.status.as_u16(), status);
    }

    // Of two CRLs of one CA the newer one counts, in any order.
    let newer = create_crl_at(&fixture.ca, &[7, 8], (2023, 6), 2040).pem().unwrap();
    for text in [list.pem().unwrap() + &newer, newer.clone() + &list.pem().unwrap()] {
        fixture.set_variable("listed", "crl", &text).await;
        let reply = show(&issue_with_serial(&fixture.ca, 8)).await;
        fixture.server.assert_refused("taken back since", &reply, 401, "is revoked");
    }

    let ended = create_crl(&fixture.ca, &[7], 2023).pem().unwrap();
    fixture.set_variable("listed", "crl", &ended).await;
    fixture.server.clock.advance(std::time::Duration::from_hours(90 * 24));
    let reply = show(&issue_with_serial(&fixture.ca, 8)).await;
    fixture.server.assert_refused("by a list that has ended", &reply, 401, "the CRL expired");
    assert!(status(&fixture, "listed").await.contains("the CRL expired"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn crl_is_fetched_from_crl_uri() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let uri = format!("http://{}/acme.crl", listener.local_addr().unwrap());
    let fixture = CertFixture::with_crl_service("fetched", "crl-uri", &uri).await;
    let list = create_crl(&fixture.ca, &[7], 2040).der().to_vec();
    // Over plain HTTP, as is usual: CRLs are signed.
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut request = vec![0; 4096];
            let length = stream.read(&mut request).await.unwrap();
            assert!(request[..length].starts_with(b"GET /acme.crl HTTP/1.1"));
            let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n", list.len());
            stream.write_all(&[head.as_bytes(), &list].concat()).await.unwrap();
        }
    });
    let show = async |chain: &CertificateChain| {
        fixture.authenticate_at("fetched", "192.0.2.7", &[], chain, None).await
    };
    assert_eq!(show(&issue_with_serial(&fixture.ca, 8)).await.status, StatusCode::OK);
    fixture.server.assert_refused(
        "taken back",
        &show(&issue_with_serial(&fixture.ca, 7)).await,
        401,
        "is revoked",
    );
    assert_eq!(status(&fixture, "fetched").await, "{\"status\":\"ok\"}");
    let closed = ClosedPort::new();
    let uri = format!("http://{}/acme.crl", closed.address());
    fixture.set_variable("fetched", "crl-uri", &uri).await;
    assert!(status(&fixture, "fetched").await.contains("The CRL at"));
    fixture.server.assert_refused(
        "no list",
        &show(&issue_with_serial(&fixture.ca, 8)).await,
        502,
        "CONJ00011E",
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn configured_intermediate_is_refused_once_its_root_revokes_it() {
    let fixture = CertFixture::with_crl_service("listed", "crl", "none yet").await;
    let between = create_intermediate(&fixture.ca, "between", |params| {
        params.serial_number = Some(7.into());
    });
    fixture.set_variable("listed", "ca-cert", &(between.pem() + &fixture.ca.pem())).await;
    let leaf = issue_with_serial(&between, 1);
    let log_in = async |revoked: &[u64]| {
        let lists = [create_crl(&fixture.ca, revoked, 2040), create_crl(&between, &[], 2040)];
        fixture.set_variable("listed", "crl", &lists.map(|one| one.pem().unwrap()).concat()).await;
        fixture.authenticate_at("listed", "192.0.2.7", &[], &leaf, None).await
    };
    assert_eq!(log_in(&[]).await.status, StatusCode::OK);
    fixture.server.assert_refused("below it", &log_in(&[7]).await, 401, "CN=between is revoked");
    let status = status(&fixture, "listed").await;
    assert!(status.contains("'ca-cert' cannot be used: CN=between is revoked"), "{status}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn crls_are_selected_by_key_and_scope() {
    let fixture = CertFixture::with_crl_service("listed", "crl", "none yet").await;
    let (old, renewed) = (&fixture.ca, &create_crl_signing_ca());
    fixture.set_variable("listed", "ca-cert", &(old.pem() + &renewed.pem())).await;
    let mut partial = crl_params(&[], (2023, 9), 2040);
    partial.issuing_distribution_point = Some(CrlIssuingDistributionPoint {
        distribution_point: CrlDistributionPoint { uris: vec!["http://acme.example/2".to_owned()] },
        scope: None,
    });
    let partial = partial.signed_by(old).unwrap().pem().unwrap();
    let complete = [create_crl(old, &[7], 2040), create_crl_at(renewed, &[8], (2023, 6), 2040)];
    let lists = complete.map(|one| one.pem().unwrap()).concat() + &partial;
    fixture.set_variable("listed", "crl", &lists).await;
    let log_in = async |ca, serial| {
        fixture
            .authenticate_at("listed", "192.0.2.7", &[], &issue_with_serial(ca, serial), None)
            .await
    };
    for (ca, valid, revoked) in [(old, 8, 7), (renewed, 7, 8)] {
        assert_eq!(log_in(ca, valid).await.status, StatusCode::OK);
        fixture.server.assert_refused("listed", &log_in(ca, revoked).await, 401, "is revoked");
    }
    assert_eq!(status(&fixture, "listed").await, "{\"status\":\"ok\"}");

    fixture.set_variable("listed", "crl", &partial).await;
    fixture.server.assert_refused(
        "out of scope",
        &log_in(old, 8).await,
        401,
        "add the complete CRL",
    );
    fixture.server.assert_refused("another key", &log_in(renewed, 7).await, 401, "issuer's key");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn crl_that_no_key_of_its_ca_has_signed_stops_the_logins_below_it() {
    let fixture = CertFixture::with_crl_service("listed", "crl", "none yet").await;
    let between = create_intermediate(&fixture.ca, "between", |_| {});
    let lists = [create_crl(&create_crl_signing_ca(), &[], 2040), create_crl(&between, &[], 2040)];
    fixture.set_variable("listed", "crl", &lists.map(|one| one.pem().unwrap()).concat()).await;
    let mut chain = issue_with_serial(&between, 1);
    chain.push(between.der().clone());
    let reply = fixture.authenticate_at("listed", "192.0.2.7", &[], &chain, None).await;
    let reason = "not signed by any of its trusted keys";
    fixture.server.assert_refused("below it", &reply, 401, reason);
    let status = status(&fixture, "listed").await;
    assert!(status.contains("'crl' cannot be used") && status.contains(reason), "{status}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn crl_of_a_root_that_is_not_configured_is_reported_and_still_revokes() {
    let fixture = CertFixture::with_crl_service("listed", "crl", "none yet").await;
    let between = create_intermediate(&fixture.ca, "between", |params| {
        params.serial_number = Some(7.into());
    });
    fixture.set_variable("listed", "ca-cert", &between.pem()).await;
    let leaf = issue_with_serial(&between, 1);
    for (serial, code, reason) in
        [(8, 200, "the certificate of this CA is missing"), (7, 401, "CN=between is revoked")]
    {
        let lists = [create_crl(&fixture.ca, &[serial], 2040), create_crl(&between, &[], 2040)];
        fixture.set_variable("listed", "crl", &lists.map(|one| one.pem().unwrap()).concat()).await;
        let reply = fixture.authenticate_at("listed", "192.0.2.7", &[], &leaf, None).await;
        assert_eq!(reply.status.as_u16(), code);
        let status = status(&fixture, "listed").await;
        assert!(status.contains(reason), "{status}");
    }
}

/// A root, its CRL that puts the serial number 7 on hold, and a delta CRL that lifts the hold.
const HOLD: [&str; 3] = [
    include_str!("hold/root.pem"),
    include_str!("hold/complete.crl"),
    include_str!("hold/delta.crl"),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_verified_delta_crl_lifts_a_hold() {
    let [root, complete, delta] = HOLD;
    let fixture = CertFixture::with_crl_service("listed", "crl", &[complete, delta].concat()).await;
    fixture.set_variable("listed", "ca-cert", root).await;
    let leaf = file::certificates(include_bytes!("hold/leaf.pem")).unwrap();
    let leaf = rustls_chain(&leaf);
    let log_in = async || fixture.authenticate_at("listed", "192.0.2.7", &[], &leaf, None).await;
    assert_eq!(log_in().await.status, StatusCode::OK);
    // The same delta CRL, signed by another key with SHA-224, which cannot be checked.
    let forged = include_str!("hold/forged.crl");
    fixture.set_variable("listed", "crl", &[complete, forged].concat()).await;
    fixture.server.assert_refused("on hold", &log_in().await, 401, "is revoked");
}
