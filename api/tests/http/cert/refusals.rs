//! Client certificates that are refused.

use rcgen::{
    CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, KeyPair, date_time_ymd,
};
use rustls::pki_types::CertificateDer;

use super::{CertFixture, client_certificate_params, params_with_uri_sans};
use crate::harness::pki::{CertificateChain, certificate_header, create_ca, issue_certificate};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_client_certificates_are_refused() {
    let fixture = CertFixture::new().await;
    check_chains(&fixture).await;
    check_spiffe_ids(&fixture).await;
    check_annotations(&fixture).await;
    check_forwarded_certificates(&fixture).await;
    // Missing and invalid variables.
    let good = issue_certificate(&fixture.ca, &client_certificate_params());
    let reply = fixture.authenticate_at("empty", "192.0.2.7", &[], &good, Some("web")).await;
    fixture.server.assert_refused("no CAs", &reply, 401, "CONJ00037E");
    fixture.set_variable("mesh", "ca-cert", "nonsense").await;
    let reply = fixture.authenticate(&good, Some("web")).await;
    fixture.server.assert_refused("nonsense", &reply, 401, "CONJ00079E");
    fixture.server.assert_refused_logins_at_least(64);
}

/// Certificates that are missing, malformed, expired or of another CA.
async fn check_chains(fixture: &CertFixture) {
    let ca = &fixture.ca;
    let foreign = create_ca("Acme");
    let changed = |change: &dyn Fn(&mut CertificateParams)| {
        let mut params = client_certificate_params();
        change(&mut params);
        issue_certificate(ca, &params)
    };
    let good = issue_certificate(ca, &client_certificate_params());
    let ca_itself = vec![ca.der().clone()];
    let self_signed = {
        let key = KeyPair::generate().unwrap();
        vec![client_certificate_params().self_signed(&key).unwrap().der().clone()]
    };
    let mut damaged = good[0].to_vec();
    let at = damaged.len() - 10;
    damaged[at] ^= 1;
    let mut longer = good[0].to_vec();
    longer.push(0);
    for (what, chain, reason) in [
        ("none", CertificateChain::new(), "CONJ00009E"),
        (
            "of another CA of that name",
            issue_certificate(&foreign, &client_certificate_params()),
            "not trusted",
        ),
        ("self-signed", self_signed, "CONJ00015E The client certificate is not trusted"),
        ("the CA itself", ca_itself, "not trusted"),
        ("damaged", vec![damaged.into()], "not trusted"),
        ("with something after it", vec![longer.into()], "not trusted"),
        ("garbage", vec![CertificateDer::from(vec![1, 2, 3])], "not trusted"),
        ("empty", vec![CertificateDer::from(Vec::new())], "not trusted"),
        (
            "expired",
            changed(&|params| params.not_after = date_time_ymd(2023, 11, 1)),
            "not trusted",
        ),
        (
            "of tomorrow",
            changed(&|params| params.not_before = date_time_ymd(2023, 12, 1)),
            "not trusted",
        ),
        (
            "for servers",
            changed(&|params| {
                params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
            }),
            "not trusted",
        ),
    ] {
        for host in [None, Some("web")] {
            let reply = fixture.authenticate(&chain, host).await;
            fixture.server.assert_refused(what, &reply, 401, reason);
        }
    }
}

/// SPIFFE ids in certificates.
async fn check_spiffe_ids(fixture: &CertFixture) {
    for (what, texts, reason) in [
        ("no id", &[][..], "CONJ00081E"),
        (
            "two ids",
            &["spiffe://acme.example/apps/web", "spiffe://acme.example/apps/all"][..],
            "CONJ00081E",
        ),
        (
            "an id and an address",
            &["spiffe://acme.example/apps/web", "https://acme.example/"][..],
            "CONJ00081E",
        ),
        ("an address", &["https://acme.example/apps/web"][..], "CONJ00081E"),
        ("another domain", &["spiffe://evil.example/apps/web"][..], "another trust domain"),
        (
            "a domain that begins so",
            &["spiffe://acme.example.evil/apps/web"][..],
            "another trust domain",
        ),
        (
            "a domain with a port",
            &["spiffe://acme.example:443/apps/web"][..],
            "another trust domain",
        ),
        ("a domain in other case", &["spiffe://ACME.example/apps/web"][..], "another trust domain"),
        ("credentials", &["spiffe://x@acme.example/apps/web"][..], "another trust domain"),
        ("no path", &["spiffe://acme.example"][..], "CONJ00081E"),
        ("an empty path", &["spiffe://acme.example/"][..], "CONJ00082E"),
        ("an empty part", &["spiffe://acme.example/apps//web"][..], "CONJ00082E"),
        ("a part up", &["spiffe://acme.example/x/../apps/web"][..], "CONJ00082E"),
        ("an encoded part", &["spiffe://acme.example/apps%2Fweb"][..], "CONJ00082E"),
        ("a query", &["spiffe://acme.example/apps/web?x"][..], "CONJ00082E"),
        ("a trailing slash", &["spiffe://acme.example/apps/web/"][..], "CONJ00082E"),
        ("nobody", &["spiffe://acme.example/apps/nobody"][..], "CONJ00007E"),
        ("what annotations do not want", &["spiffe://acme.example/apps/other"][..], "CONJ00049E"),
    ] {
        let reply = fixture
            .authenticate(&issue_certificate(&fixture.ca, &params_with_uri_sans(texts)), None)
            .await;
        fixture.server.assert_refused(what, &reply, 401, reason);
    }
}

/// Annotations of the host in the path.
async fn check_annotations(fixture: &CertFixture) {
    let good = issue_certificate(&fixture.ca, &client_certificate_params());
    for (host, reason) in [
        ("other", "common-name does not match"),
        ("nowhere", "common-name does not match"),
        ("dns", "dns-name does not match"),
        ("subject", "subject does not match"),
        ("spiffe", "spiffe-id does not match"),
        ("strange", "CONJ00069E"),
        ("plain", "CONJ00099E"),
        ("nobody", "CONJ00007E"),
        ("fenced", "CONJ00003E"),
    ] {
        let reply = fixture.authenticate(&good, Some(host)).await;
        fixture.server.assert_refused(host, &reply, 401, reason);
    }
    let reply = fixture.authenticate(&good, Some("unentitled")).await;
    fixture.server.assert_refused("unentitled", &reply, 403, "CONJ00006E");
    let mut params = client_certificate_params();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, "x");
    let other_name = issue_certificate(&fixture.ca, &params);
    let reply = fixture.authenticate(&other_name, Some("web")).await;
    fixture.server.assert_refused("another name", &reply, 401, "common-name does not match");
}

/// The header counts only if a trusted proxy sent it.
async fn check_forwarded_certificates(fixture: &CertFixture) {
    let good = issue_certificate(&fixture.ca, &client_certificate_params());
    let text = certificate_header(&good[0]);
    let forged = [("x-ssl-client-certificate", text.as_str())];
    for peer in ["192.0.2.7", "127.0.0.1", "10.10.0.1"] {
        let reply = fixture
            .authenticate_at("mesh", peer, &forged, &CertificateChain::new(), Some("web"))
            .await;
        fixture.server.assert_refused(peer, &reply, 401, "not from a trusted proxy");
        // A certificate from the TLS connection does not help, either.
        let reply = fixture.authenticate_at("mesh", peer, &forged, &good, Some("web")).await;
        fixture.server.assert_refused(peer, &reply, 401, "not from a trusted proxy");
    }
    let from_within = [forged[0], ("x-forwarded-for", "10.9.1.1")];
    let reply = fixture
        .authenticate_at("mesh", "192.0.2.7", &from_within, &CertificateChain::new(), Some("web"))
        .await;
    fixture.server.assert_refused(
        "an address in a header",
        &reply,
        401,
        "not from a trusted proxy",
    );
    let twice = [forged[0], forged[0]];
    let reply = fixture
        .authenticate_at("mesh", "10.9.1.1", &twice, &CertificateChain::new(), Some("web"))
        .await;
    fixture.server.assert_refused("two headers", &reply, 401, "CONJ00035E");
    for text in ["", "x", "%2D%2D%2D", "-----BEGIN CERTIFICATE-----"] {
        let headers = [("x-ssl-client-certificate", text)];
        let reply = fixture
            .authenticate_at("mesh", "10.9.1.1", &headers, &CertificateChain::new(), Some("web"))
            .await;
        fixture.server.assert_refused(text, &reply, 401, "CONJ00035E");
    }
}
