//! Authentication paths of Vault's API can have any name.

use http::StatusCode;
use serde_json::json;

use crate::harness::TestServer;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_path_takes_role_ids_and_passwords_unless_it_belongs_to_a_directory() {
    let server = TestServer::with_settings(|settings| {
        settings.authenticators = vec!["authn-ldap/undeclared".to_owned()];
    });
    server.load_policy("demo", "- !user login\n- !webservice conjur/authn-ldap/corp-eu\n").await;
    let key = server.api_key("demo/admin");
    for path in ["approle", "approle-prod", "teams/a/approle", "login"] {
        let body = json!({"role_id": "admin", "secret_id": key});
        let reply = server.post_vault_auth(&format!("{path}/login"), &body).await;
        server.assert_logged_in(path, &reply, "demo:user:admin");
    }
    let password = json!({"password": server.api_key("demo/login")});
    for path in ["userpass", "people", "teams/a/people"] {
        let reply = server.post_vault_auth(&format!("{path}/login/login"), &password).await;
        server.assert_logged_in(path, &reply, "demo:user:login");
    }
    for (path, reason) in [("corp/eu", "CONJ00004E"), ("undeclared", "CONJ00005E")] {
        let reply = server.post_vault_auth(&format!("{path}/login/login"), &password).await;
        server.assert_vault_refused(&reply, reason);
    }
    let reply = server.post_vault_auth("token/roles/login", &json!({})).await;
    assert_eq!(reply.status, StatusCode::NOT_FOUND);
}

#[tokio::test]
async fn login_metadata_has_the_role_name_of_a_host() {
    let server = TestServer::with_settings(|_| {});
    server.load_policy("demo", "- !host vault/approle/shop\n").await;
    let login = "host/vault/approle/shop";
    let body = json!({"role_id": login, "secret_id": server.api_key(&format!("demo/{login}"))});
    let reply = server.post_vault_auth("approle/login", &body).await;
    assert_eq!(reply.json()["auth"]["metadata"], json!({"role": login, "role_name": "shop"}));
}

#[tokio::test]
async fn login_method_that_is_missing_or_unsupported_says_so() {
    let server = TestServer::with_settings(|_| {});
    for (path, fields, expected) in [
        ("github", json!({"token": "x"}), "not supported"),
        ("aws", json!({"role": "web", "pkcs7": "x"}), "not supported"),
        ("gcp", json!({"role": "web", "jwt": "x"}), "authn-jwt"),
    ] {
        let reply = server.post_vault_auth(&format!("{path}/login"), &fields).await;
        assert_eq!(reply.status, StatusCode::BAD_REQUEST);
        assert!(reply.text().contains(expected) && reply.text().contains(path), "{}", reply.text());
    }
}
