//! An ordinary request for each route, from the list that the API's own tests use.

use serde_json::json;

use super::fixture::Fixture;
use super::request::RouteRequest;
use crate::process::cluster::ACCOUNT;
use crate::process::command::HarnessError;

const TABLE: &str = include_str!("../../../../api/tests/http/tables/requests.txt");
/// The account and the outside server that the list names.
const LISTED_ACCOUNT: &str = "demo";
const LISTED_PARTNER: &str = "https://127.0.0.1:1";

/// For `web.corp.example`. Its private key was discarded.
const CSR: &str = "-----BEGIN CERTIFICATE REQUEST-----
MIIBBTCBqwIBADAbMRkwFwYDVQQDDBB3ZWIuY29ycC5leGFtcGxlMFkwEwYHKoZI
zj0CAQYIKoZIzj0DAQcDQgAE3VxesdasgG/8jq3NQ7uq5h3ieHgXFEYjsru5MwQk
g5vhfbauK34quSJT0wDqJpAbR2WhAOL4vLHPPzdQJjGcYKAuMCwGCSqGSIb3DQEJ
DjEfMB0wGwYDVR0RBBQwEoIQd2ViLmNvcnAuZXhhbXBsZTAKBggqhkjOPQQDAgNJ
ADBGAiEA8qeBV5AsOk6St3QMocZcwuRUoS8qnTDN3IobfxgaYSACIQDx/XeCDwvs
TLt2HaUQyxtn4kLiokcvn4PbIyr8hC3Zcg==
-----END CERTIFICATE REQUEST-----
";

pub(super) fn requests(
    fixture: &Fixture,
    partner: &str,
) -> Result<Vec<RouteRequest>, HarnessError> {
    let table = TABLE.replace(LISTED_ACCOUNT, ACCOUNT).replace(LISTED_PARTNER, partner);
    let lines = table.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let requests = lines.map(|line| {
        let mut parts = line.splitn(3, ' ');
        let [name, target, listed] = std::array::from_fn(|_| parts.next().unwrap_or_default());
        let body = body(name, fixture).unwrap_or_else(|| listed.to_owned());
        RouteRequest::new(name, adapt_target(name, target, fixture), body)
    });
    requests.collect()
}

fn adapt_target(name: &str, target: &str, fixture: &Fixture) -> String {
    match name {
        // Replacing the root policy would delete the fixture.
        "policies.append" | "policies.update" | "policies.replace" => {
            "/policies/chaos/policy/sandbox".to_owned()
        }
        "authn.authenticate" => "/authn/chaos/admin/authenticate".to_owned(),
        "vault.login_password" => "/v1/auth/userpass/login/admin".to_owned(),
        "certificates.show" => format!("/certificates/chaos/{}", fixture.serial),
        "certificates.revoke" => format!("/certificates/chaos/{}/revoke", fixture.serial),
        _ => target.to_owned(),
    }
}

/// A body that takes the route beyond the validation of its input.
fn body(name: &str, fixture: &Fixture) -> Option<String> {
    let key = fixture.admin_key();
    let document = match name {
        "authn.authenticate" => return Some(key.to_owned()),
        "authn.password" => return Some("Two-Upper-12-lower".to_owned()),
        "secrets.set" => return Some("value".to_owned()),
        "policies.append" | "policies.update" | "policies.replace" => {
            return Some(format!("- !variable {name}\n- !host h\n"));
        }
        "vault.login" => json!({ "role_id": "admin", "secret_id": key }),
        "vault.login_password" => json!({ "password": key }),
        "console.log_in" => json!({ "login": "admin", "password": key }),
        "vault.issue" => json!({ "common_name": "web.corp.example" }),
        "vault.sign" => json!({ "csr": CSR }),
        "ca.sign" => json!({ "csr": CSR, "ttl": "PT1H" }),
        "vault.revoke" => json!({ "serial_number": fixture.serial }),
        "connect.sign" => json!({ "CSR": CSR }),
        "connect.configure" => json!({ "Provider": "consul", "Config": { "LeafCertTTL": "72h" } }),
        "connect.set_intention" => json!({ "Action": "allow" }),
        "connect.authorize" | "connect.authorize_put" => json!({
            "Target": "db",
            "ClientCertURI": "spiffe://other.consul/ns/default/dc/dc1/svc/web",
        }),
        _ => return None,
    };
    Some(document.to_string())
}
