//! The certificates in `ca-cert` are validated like those that a client sends.

use http::StatusCode;
use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, GeneralSubtree, IsCa, KeyPair, KeyUsagePurpose, NameConstraints,
    date_time_ymd,
};

use super::{CertFixture, client_certificate_params, params_with_uri_sans};
use crate::harness::pki::{create_ca_with, create_intermediate, issue_certificate};

type Change = fn(&mut CertificateParams);

fn permit(params: &mut CertificateParams, subtree: GeneralSubtree) {
    params.name_constraints =
        Some(NameConstraints { permitted_subtrees: vec![subtree], excluded_subtrees: Vec::new() });
}

fn add_critical(params: &mut CertificateParams, oid: &[u64], content: &[u8]) {
    let mut extension = CustomExtension::from_oid_content(oid, content.to_vec());
    extension.set_criticality(true);
    params.custom_extensions.push(extension);
}

impl CertFixture {
    /// Configures a root and an intermediate, and logs in with only a certificate of the latter. Returns the
    /// reason for a refusal.
    async fn refusal_below(
        &self,
        changes: [Change; 2],
        leaf: &CertificateParams,
    ) -> Option<String> {
        let root = create_ca_with("root", KeyPair::generate().unwrap(), changes[0]);
        let between = create_intermediate(&root, "between", changes[1]);
        self.set_variable("mesh", "ca-cert", &(between.pem() + &root.pem())).await;
        let reply = self.authenticate(&issue_certificate(&between, leaf), None).await;
        (reply.status != StatusCode::OK).then(|| self.server.last_record()["message"].to_string())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unusable_configured_ca_vouches_for_nobody_and_is_named_by_the_status() {
    let (fixture, leaf) = (CertFixture::new().await, client_certificate_params());
    let faults: [(Change, &str); 5] = [
        (|ca| ca.not_after = date_time_ymd(2023, 1, 1), "expired on"),
        (|ca| ca.is_ca = IsCa::ExplicitNoCa, "is not a CA"),
        (|ca| ca.key_usages = vec![KeyUsagePurpose::DigitalSignature], "keyCertSign"),
        (|ca| ca.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth], "TLS clients"),
        (|ca| add_critical(ca, &[1, 3, 6, 1, 4, 1, 32473, 1], &[5, 0]), "1.3.6.1.4.1.32473.1"),
    ];
    let (unchanged, no_cas_below): (Change, Change) =
        (|_| {}, |ca| ca.is_ca = IsCa::Ca(BasicConstraints::Constrained(0)));
    let cases = faults
        .into_iter()
        .flat_map(|(fault, reason)| [([fault, unchanged], reason), ([unchanged, fault], reason)]);
    for (changes, reason) in cases.chain([([no_cas_below, unchanged], "path length")]) {
        let refusal = fixture.refusal_below(changes, &leaf).await.unwrap_or_default();
        assert!(refusal.contains(reason), "{reason}: {refusal}");
        let status = fixture.server.authenticator_status("authn-cert/mesh").await.text();
        assert!(status.contains("'ca-cert' cannot be used") && status.contains(reason), "{status}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn constraints_of_a_configured_root_are_applied() {
    let (fixture, leaf) = (CertFixture::new().await, client_certificate_params());
    let cases: [(Change, bool); 6] = [
        (|ca| permit(ca, GeneralSubtree::DnsName("web.example".to_owned())), true),
        (|ca| permit(ca, GeneralSubtree::DnsName("corp.example".to_owned())), false),
        (|ca| permit(ca, GeneralSubtree::Rfc822Name("acme.example".to_owned())), true),
        // URIs in acme.example, and in evil.example.
        (
            |ca| add_critical(ca, &[2, 5, 29, 30], b"\x30\x12\xa0\x10\x30\x0e\x86\x0cacme.example"),
            true,
        ),
        (
            |ca| add_critical(ca, &[2, 5, 29, 30], b"\x30\x12\xa0\x10\x30\x0e\x86\x0cevil.example"),
            false,
        ),
        // The certificate policy 1.2.3.
        (|ca| add_critical(ca, &[2, 5, 29, 32], b"\x30\x06\x30\x04\x06\x02\x2a\x03"), true),
    ];
    for (at, (change, is_valid)) in cases.into_iter().enumerate() {
        let refusal = fixture.refusal_below([change, |_| {}], &leaf).await;
        let is_violation = refusal.as_ref().map(|reason| reason.contains("name constraints"));
        assert_eq!(is_violation, (!is_valid).then_some(true), "{at}: {refusal:?}");
    }

    let mut leaf = params_with_uri_sans(&["spiffe://acme.example/apps/web"]);
    leaf.distinguished_name = DistinguishedName::new();
    leaf.distinguished_name.push(DnType::CommonName, "payroll.corp.example");
    let refusal = fixture.refusal_below([|_| {}, cases[0].0], &leaf).await.unwrap();
    assert!(refusal.contains("the common name payroll.corp.example"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn configured_self_signed_certificate_logs_in_only_itself() {
    let fixture = CertFixture::new().await;
    let pinned = create_ca_with("", KeyPair::generate().unwrap(), |params| {
        *params = client_certificate_params();
    });
    fixture.set_variable("mesh", "ca-cert", &pinned.pem()).await;
    assert_eq!(
        fixture.authenticate(&vec![pinned.der().clone()], None).await.status,
        StatusCode::OK
    );
    assert_eq!(fixture.server.authenticator_status("authn-cert/mesh").await.status, StatusCode::OK);
    let signed = issue_certificate(&pinned, &client_certificate_params());
    let reply = fixture.authenticate(&signed, None).await;
    fixture.server.assert_refused("signed by it", &reply, 401, "is not a CA");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn self_signed_certificate_that_is_neither_ca_nor_client_is_named_by_the_status() {
    let fixture = CertFixture::new().await;
    let root = create_ca_with("root", KeyPair::generate().unwrap(), |params| {
        (params.is_ca, params.key_usages) = (IsCa::NoCa, Vec::new());
    });
    fixture.set_variable("mesh", "ca-cert", &root.pem()).await;
    let status = fixture.server.authenticator_status("authn-cert/mesh").await.text();
    assert!(status.contains("CN=root is not a CA"), "{status}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cas_that_only_certify_each_other_are_roots() {
    let fixture = CertFixture::new().await;
    let [(a, of_a), (b, of_b)] = ["a", "b"].map(|name| {
        let mut params = CertificateParams::default();
        let ca = create_ca_with(name, KeyPair::generate().unwrap(), |own| params = own.clone());
        (ca, params)
    });
    let crossed = [of_a.signed_by(a.key(), &b), of_b.signed_by(b.key(), &a)];
    fixture.set_variable("mesh", "ca-cert", &crossed.map(|one| one.unwrap().pem()).concat()).await;
    for ca in [&a, &b] {
        let chain = issue_certificate(ca, &client_certificate_params());
        assert_eq!(fixture.authenticate(&chain, None).await.status, StatusCode::OK);
    }
    assert_eq!(fixture.server.authenticator_status("authn-cert/mesh").await.status, StatusCode::OK);
}
