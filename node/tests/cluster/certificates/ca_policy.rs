//! Tests of how policy declares, separates and removes CAs.

use rcgen::KeyUsagePurpose;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};
use x509_parser::prelude::{CertificateRevocationList, FromDer};

use super::company::{Company, permit};
use super::internal_ca::{InternalCa, NAME};
use super::pki::{Chain, Csr, Rejected, Verifier};
use super::vault::login;
use crate::fixture::{ACCOUNT, Client, DevCluster, LOOPBACK_NAMES, Machine, Response, wait_for};

/// The body of the policy `conjur/NAME/ca`: a CA with a profile `web` that the host `shop` may use.
fn body(annotations: &str) -> String {
    format!(
        "[!webservice {{annotations: {{{annotations}}}}},
          !webservice {{id: web, annotations: {{ca/dns: .example, ca/uri: 'spiffe://corp.example/*', ca/ttl: P1D}}}},
          !permit {{role: !host /shop, privileges: [issue], resource: !webservice web}}]"
    )
}

async fn load(admin: &Client, policy: &str) -> Response {
    admin.post(&format!("/policies/{ACCOUNT}/policy/root")).body(policy).send().await
}

/// Declares a CA, and returns the warnings of the load.
async fn declare(admin: &Client, name: &str, annotations: &str) -> Value {
    admin.load_policy(&format!("- !policy conjur/{name}/ca")).await;
    replace(admin, name, "", &body(annotations)).await
}

async fn replace(admin: &Client, name: &str, query: &str, body: &str) -> Value {
    let path = format!("/policies/{ACCOUNT}/policy/conjur%2F{name}%2Fca{query}");
    let response = admin.request(Method::PUT, &path).body(body).send().await;
    assert!(response.status.is_success(), "{response:?}");
    response.json()["warnings"].take()
}

/// Waits until the entry of a CA in the list fulfills a condition. The entry of a missing CA is null.
async fn wait_for_ca(admin: &Client, name: &str, condition: impl Fn(&Value) -> bool) -> Value {
    wait_for("the state of the CA", async || {
        let list = admin.get(&format!("/ca/{ACCOUNT}")).send().await.json();
        let entry = list["cas"]
            .as_array()
            .unwrap()
            .iter()
            .find(|ca| ca["name"] == name)
            .cloned()
            .unwrap_or_default();
        if condition(&entry) { Ok(entry) } else { Err(entry) }
    })
    .await
}

async fn request_certificate(ca: &InternalCa, name: &str, host: &str) -> Response {
    login(ca, "host/shop")
        .await
        .post(&format!("/v1/{name}/issue/web"))
        .json(&json!({ "common_name": host }))
        .send()
        .await
}

/// A new certificate, and its root.
async fn issue(ca: &InternalCa, name: &str) -> (Chain, String) {
    let data =
        request_certificate(ca, name, NAME).await.assert_status(StatusCode::OK).json()["data"]
            .take();
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let chain = Chain::new(
        &format!("{}\n{}", text(&data["certificate"]), text(&data["issuing_ca"])),
        &text(&data["private_key"]),
    );
    (chain, text(data["ca_chain"].as_array().unwrap().last().unwrap()))
}

#[tokio::test]
async fn unknown_annotation_is_refused_with_the_nearest_name() {
    let ca = InternalCa::start().await;
    for (resource, annotation, nearest) in [
        ("!webservice {id: conjur/internal/ca/new", "ca/challenges: dns-01", "ca/challenge"),
        ("!webservice {id: conjur/internal/ca/new", "ca/max_ttl: 72h", "ca/max_ttl"),
        ("!webservice {id: conjur/internal/ca/new", "CA/max_ttl: P1D", "ca/max_ttl"),
        ("!webservice {id: conjur/other/ca", "ca/signedby: outside", "ca/signed-by"),
        ("!policy {id: gateway", "certificate/name: a.corp.example", "certificate/names"),
    ] {
        let refused =
            load(&ca.admin, &format!("- {resource}, annotations: {{{annotation}}}}}")).await;
        assert!(
            refused.assert_status(StatusCode::UNPROCESSABLE_ENTITY).text().contains(nearest),
            "{refused:?}"
        );
    }
}

#[tokio::test]
async fn hyphen_and_underscore_are_the_same_in_annotations() {
    let ca = InternalCa::start().await;
    declare(&ca.admin, "team", "ca/max-ttl: PT2H").await;
    assert_eq!(issue(&ca, "team").await.0.hours_left(), 2);
}

#[tokio::test]
async fn ca_with_its_own_root_is_not_trusted_by_clients_of_other_cas() {
    let ca = InternalCa::start().await;
    assert!(
        declare(&ca.admin, "shared", "").await[0].is_string(),
        "a second unconstrained CA joins the root"
    );
    assert!(declare(&ca.admin, "team", "ca/root: own").await.is_null());

    let (chain, root) = issue(&ca, "team").await;
    Verifier::new(&root).assert_valid_server(&chain, NAME);
    assert_eq!(ca.verifier().await.verify_server(&chain, NAME), Err(Rejected::UnknownIssuer));
    let (of_shared, shared_root) = issue(&ca, "shared").await;
    assert_eq!(Verifier::new(&root).verify_server(&of_shared, NAME), Err(Rejected::UnknownIssuer));

    let bundle = ca.client.get(&format!("/spiffe/{ACCOUNT}/team/bundle")).send().await;
    let base64 = |pem: &str| pem.lines().filter(|line| !line.starts_with('-')).collect::<String>();
    assert!(
        bundle.text().contains(&base64(&root)) && !bundle.text().contains(&base64(&shared_root)),
        "{bundle:?}"
    );

    assert_unlimited_signing_causes_warnings(&ca, "team").await;
}

/// The CA `name` has no `ca/max_ttl`, unlike the CA `internal`.
async fn assert_unlimited_signing_causes_warnings(ca: &InternalCa, name: &str) {
    for (target, is_unlimited) in [("internal", false), (name, true)] {
        let policy = format!(
            "- !permit {{role: !host auditor, privileges: [sign], resource: !webservice conjur/{target}/ca}}"
        );
        let loaded = load(&ca.admin, &policy).await.assert_status(StatusCode::CREATED).json();
        assert_eq!(loaded["warnings"].to_string().contains("ca/max_ttl"), is_unlimited, "{loaded}");
    }
    let host = ca.login("host/auditor").await;
    let csr = Csr::new(&[]).pem();
    for (ttl, is_long) in [("P30D", false), ("P3Y", true)] {
        let request = host.post(&format!("/ca/{ACCOUNT}/{name}/sign"));
        let response = request.form(&[("csr", &csr), ("ttl", ttl)]).send().await;
        let mut warnings = response.headers.get_all("warning").iter();
        let warns = warnings.any(|text| text.to_str().unwrap().contains("ca/max_ttl"));
        assert_eq!((response.status, warns), (StatusCode::CREATED, is_long), "{response:?}");
    }
}

#[tokio::test]
async fn own_root_is_rotated_alone() {
    let ca = InternalCa::start().await;
    declare(&ca.admin, "team", "ca/root: own, ca/refresh-hint: PT1S").await;
    let (old_root, shared) = (issue(&ca, "team").await.1, ca.intermediates_and_root().await);

    ca.cluster.admin_cli(&["cert", "ca-rotate", "team:root"]).await.assert_success();
    wait_for("the new root signs", async || {
        (issue(&ca, "team").await.1 != old_root).then_some(()).ok_or(())
    })
    .await;
    assert_eq!(ca.intermediates_and_root().await, shared);
}

#[tokio::test]
async fn dropped_ca_keeps_its_key_and_the_load_warns() {
    let ca = InternalCa::start().await;
    declare(&ca.admin, "team", "ca/root: own").await;
    let key = |entry: &Value| entry["generations"][0]["chain"].clone();
    let before =
        wait_for_ca(&ca.admin, "team", |entry| entry["generations"][0]["status"] == "active").await;

    for query in ["?dryRun=true", ""] {
        assert!(replace(&ca.admin, "team", query, "[]").await[0].is_string(), "{query}");
    }
    wait_for_ca(&ca.admin, "team", |entry| entry["keys_deleted_at"].is_string()).await;
    replace(&ca.admin, "team", "", &body("ca/root: own")).await;
    issue(&ca, "team").await;
    let after = wait_for_ca(&ca.admin, "team", |entry| entry["failure"].is_null()).await;
    assert_eq!((key(&after), after["generations"].as_array().unwrap().len()), (key(&before), 1));
}

#[tokio::test]
async fn certificates_of_a_dropped_ca_stay_visible_and_reach_its_crl() {
    let ca = InternalCa::start().await;
    declare(&ca.admin, "team", "ca/root: own").await;
    let (chain, root) = issue(&ca, "team").await;
    replace(&ca.admin, "team", "", "[]").await;

    assert_eq!(ca.inventory_entry(&chain).await["can_revoke"], true);
    assert_eq!(ca.issued_count().await, 1);
    let path = format!("/certificates/{ACCOUNT}/{}/revoke", chain.serial());
    ca.login("host/auditor").await.post(&path).send().await.assert_status(StatusCode::NOT_FOUND);
    ca.admin.post(&path).send().await.assert_status(StatusCode::NO_CONTENT);
    let crl = ca.client.get(&format!("/ca/{ACCOUNT}/team/crl")).send().await.body;
    let verified = Verifier::new(&root).with_crl(&crl).verify_server(&chain, NAME);
    assert_eq!(verified, Err(Rejected::Revoked));
}

const CERTIFICATE_LOGIN: &str = "
- !policy
  id: conjur/authn-cert/corp
  body: [!webservice , !webservice status, !variable ca-cert, !variable trust-domain]
- !permit {role: !host shop, privileges: [authenticate], resource: !webservice conjur/authn-cert/corp}
";

/// A new certificate of the host `shop` for logins, and a client that sends it without its chain.
async fn workload(ca: &InternalCa) -> (Chain, Client) {
    let request = login(ca, "host/shop").await.post("/v1/internal/issue/workload");
    let response = request.json(&json!({ "uri_sans": "spiffe://corp.example/shop" })).send().await;
    let data = response.assert_status(StatusCode::OK).json()["data"].take();
    let [leaf, key] = ["certificate", "private_key"].map(|name| data[name].as_str().unwrap());
    (
        Chain::new(leaf, key),
        Client::with_certificate(ca.client.url(), &ca.cluster.path("root.pem"), Some([leaf, key])),
    )
}

#[tokio::test]
async fn revoked_ca_gets_a_new_key_and_nothing_below_it_logs_in() {
    let ca = InternalCa::start().await;
    ca.admin.load_policy(CERTIFICATE_LOGIN).await;
    ca.admin.set_secret("conjur/authn-cert/corp/trust-domain", "corp.example").await;
    ca.cluster
        .admin_cli(&["authenticator", "enable", "-i", "authn-cert/corp"])
        .await
        .assert_success();
    let trust = async |pem: &str| ca.admin.set_secret("conjur/authn-cert/corp/ca-cert", pem).await;
    let path = format!("/authn-cert/corp/{ACCOUNT}/authenticate");
    let log_in = async |client: &Client| client.post(&path).send().await.status;
    let (intermediate, root) = ca.intermediates_and_root().await;
    let (old, old_client) = workload(&ca).await;
    trust(&format!("{intermediate}{root}")).await;
    assert_eq!(log_in(&old_client).await, StatusCode::OK);

    let of_root = ca.admin.get(&format!("/certificates/{ACCOUNT}?issuer=root")).send().await.json();
    let serial = of_root["certificates"][0]["serial_number"].as_str().unwrap();
    ca.cluster
        .admin_cli(&["cert", "revoke", serial, "--reason", "keyCompromise"])
        .await
        .assert_success();
    let (new, new_client) = workload(&ca).await;
    assert_ne!(new.authority_key_id(), old.authority_key_id());
    assert_eq!(ca.inventory_entry(&old).await["state"], "Revoked");
    assert_eq!(ca.inventory_entry(&new).await["state"], "Ready");

    for configured in [format!("{intermediate}{root}"), intermediate] {
        trust(&configured).await;
        assert_eq!(log_in(&old_client).await, StatusCode::UNAUTHORIZED);
        let status = ca.admin.get(&format!("/authn-cert/corp/{ACCOUNT}/status")).send().await;
        assert!(status.text().contains("'ca-cert' cannot be used"), "{status:?}");
    }
    let (intermediate, root) = ca.intermediates_and_root().await;
    trust(&format!("{intermediate}{root}")).await;
    assert_eq!(log_in(&new_client).await, StatusCode::OK);
}

#[tokio::test]
async fn keys_of_a_dropped_ca_are_deleted_after_their_retention_with_an_audit_record() {
    let ca = InternalCa::start().await;
    declare(&ca.admin, "team", "ca/root: own, ca/keep: PT1S").await;
    wait_for_ca(&ca.admin, "team", |entry| entry["generations"][0]["status"] == "active").await;
    replace(&ca.admin, "team", "", "[]").await;

    for name in ["team", "team:root"] {
        wait_for_ca(&ca.admin, name, Value::is_null).await;
    }
    wait_for("the deletion is audited", async || {
        let trail = ca.cluster.leader().await.operator_cli(&["audit", "export"]).await.stdout;
        trail.contains("deleted the keys of the CA").then_some(()).ok_or(trail)
    })
    .await;
}

/// The serial numbers and states of the certificates that the root of `team` has signed.
async fn intermediates(admin: &Client) -> Vec<[String; 2]> {
    let list = admin.get(&format!("/certificates/{ACCOUNT}?issuer=team:root")).send().await.json();
    let entries = list["certificates"].as_array().unwrap().iter();
    entries
        .map(|one| ["serial_number", "state"].map(|name| one[name].as_str().unwrap().to_owned()))
        .collect()
}

async fn revoke(admin: &Client, serial: &str) {
    let request = admin.post(&format!("/certificates/{ACCOUNT}/{serial}/revoke"));
    request.send().await.assert_status(StatusCode::NO_CONTENT);
}

/// Waits until `team` has only this generation.
async fn wait_for_only(admin: &Client, number: u32) -> Value {
    wait_for_ca(admin, "team", |entry| {
        entry["generations"][0]["generation"] == number
            && entry["generations"][0]["status"] == "active"
    })
    .await
}

/// Waits until the leader has looked at all CAs again, by having it create and delete one.
async fn wait_for_rounds(admin: &Client) {
    declare(admin, "witness", "ca/root: own, ca/keep: PT1S").await;
    wait_for_ca(admin, "witness", |entry| entry["generations"][0]["status"] == "active").await;
    replace(admin, "witness", "", "[]").await;
    wait_for_ca(admin, "witness:root", Value::is_null).await;
}

#[tokio::test]
async fn root_of_a_dropped_ca_keeps_its_revocations() {
    let ca = InternalCa::start().await;
    declare(&ca.admin, "team", "ca/root: own, ca/keep: PT1S").await;
    wait_for_only(&ca.admin, 1).await;
    let [serial, _] = intermediates(&ca.admin).await.remove(0);
    revoke(&ca.admin, &serial).await;
    replace(&ca.admin, "team", "", "[]").await;
    wait_for_ca(&ca.admin, "team", Value::is_null).await;
    wait_for_rounds(&ca.admin).await;
    assert!(intermediates(&ca.admin).await.contains(&[serial, "Revoked".to_owned()]));
}

#[tokio::test]
async fn retired_root_is_kept_only_for_its_crl_and_is_not_needed_to_revoke() {
    let ca = InternalCa::start().await;
    declare(&ca.admin, "team", "ca/root: own").await;
    // Without SPIFFE ids, a new root does not wait for other trust domains.
    replace(&ca.admin, "team", "", "[!webservice {annotations: {ca/root: own}}]").await;
    wait_for_only(&ca.admin, 1).await;
    let rotate = ca.admin.post(&format!("/ca/{ACCOUNT}/team:root/rotate"));
    let crl = |number: u32| ca.client.get(&format!("/ca/{ACCOUNT}/team:root/crl/{number}"));
    let [first, _] = intermediates(&ca.admin).await.remove(0);
    rotate.send().await.assert_status(StatusCode::NO_CONTENT);
    wait_for_only(&ca.admin, 2).await;
    crl(1).wait_for_status(StatusCode::NOT_FOUND).await;
    let unknown = ca.client.get(&format!("/ca/{ACCOUNT}/team/crl/99"));
    unknown.send().await.assert_status(StatusCode::NOT_FOUND);
    revoke(&ca.admin, &first).await;
    let all = intermediates(&ca.admin).await;
    assert!(all.contains(&[first.clone(), "Revoked".to_owned()]));

    revoke(&ca.admin, &all.iter().find(|[serial, _]| *serial != first).unwrap()[0]).await;
    wait_for_only(&ca.admin, 3).await;
    rotate.send().await.assert_status(StatusCode::NO_CONTENT);
    let team = wait_for_only(&ca.admin, 4).await;
    wait_for_rounds(&ca.admin).await;
    let list = crl(2).send().await.body;
    let (_, list) = CertificateRevocationList::from_der(&list).unwrap();
    assert_eq!(list.iter_revoked_certificates().count(), 1);
    for name in ["team", "team:root"] {
        let roots = wait_for_ca(&ca.admin, name, Value::is_object).await["roots"].take();
        assert_eq!(roots, json!([team["generations"][0]["chain"][0]["pem"]]));
    }
}

#[tokio::test]
async fn imported_chain_is_validated_before_it_replaces_a_working_one() {
    let (ca, company) = (InternalCa::start().await, Company::new());
    declare(&ca.admin, "team", "ca/signed-by: outside").await;
    let request = async || {
        ca.cluster.admin_cli(&["cert", "ca-request", "team"]).await.assert_success().to_owned()
    };
    let import = async |chain: &str| {
        ca.cluster
            .admin_cli(&[
                "cert",
                "ca-import",
                "team",
                "--chain",
                &ca.cluster.write("chain.pem", chain),
            ])
            .await
    };
    import(&company.sign(&request().await, |params| permit(params, &["corp.example"])))
        .await
        .assert_success();

    let unusable = company.sign(&request().await, |params| {
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    });
    assert!(import(&unusable).await.stderr.contains("keyCertSign"));
    let for_clients = company.sign(&request().await, |params| {
        params.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ClientAuth];
    });
    assert!(import(&for_clients).await.stderr.contains("extended key usage"));
    let (chain, root) = issue(&ca, "team").await;
    assert_eq!(root, company.root.pem().trim_end());
    Verifier::new(&root).assert_valid_server(&chain, NAME);
    request_certificate(&ca, "team", "a.other.example")
        .await
        .assert_status(StatusCode::BAD_REQUEST);

    // Removing the annotation by mistake does not lose the key that the company has certified.
    assert!(replace(&ca.admin, "team", "", &body("")).await[0].is_string());
    assert_ne!(issue(&ca, "team").await.1, root);
    replace(&ca.admin, "team", "", &body("ca/signed-by: outside")).await;
    assert_eq!(issue(&ca, "team").await.1, root);
}

#[tokio::test]
async fn status_names_the_member_that_a_new_root_waits_for() {
    let cluster = DevCluster::builder().followers(1).start().await;
    let admin = cluster.admin().await;
    admin.load_policy("- !webservice conjur/team/ca").await;
    wait_for_ca(&admin, "team", |entry| entry["generations"][0]["status"] == "active").await;
    cluster.follower().kill().await;

    cluster.admin_cli(&["cert", "ca-rotate", "root"]).await.assert_success();
    wait_for_ca(&admin, "root", |entry| entry["failure"].is_string()).await;
    let list = cluster.admin_cli(&["cert", "ca-list"]).await;
    assert!(list.assert_success().contains(": f1."), "{}", list.stdout);
}

#[tokio::test]
async fn crl_number_rises_after_a_restore() {
    let number = |der: &[u8]| {
        CertificateRevocationList::from_der(der).unwrap().1.crl_number().unwrap().clone()
    };
    let ca = InternalCa::start().await;
    let (chain, _) = issue(&ca, "internal").await;
    ca.cluster.back_up().await;
    ca.cluster.admin_cli(&["cert", "revoke", &chain.serial()]).await.assert_success();
    let seen = number(&ca.crl().await);

    let machine = Machine::new(LOOPBACK_NAMES);
    machine.restore(&ca.cluster).await.assert_success();
    let _server = machine.start();
    let crl =
        machine.client(&ca.cluster.path("root.pem")).get(&format!("/ca/{ACCOUNT}/internal/crl"));
    wait_for("a CRL with a higher number", async || {
        (number(&crl.send().await.body) > seen).then_some(()).ok_or(())
    })
    .await;
}
