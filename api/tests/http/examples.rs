//! The examples in `node/docs/login/`: their policies load, their commands work, and what
//! each platform sends logs in the intended role and no other.

use std::collections::BTreeSet;
use std::fs;
use std::sync::Arc;

use http::{Method, StatusCode};
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair, SanType};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use serde_json::{Value, json};

use super::cert::{client_certificate_params, params_with_uri_sans};
use super::harness::example::{Example, pages_dir};
use super::harness::pki::{CertificateChain, create_ca, issue_certificate};
use super::harness::{NOW, Reply, TestServer, token_header};
use super::mocks::issuer::{MockIssuer, MockResponse, keys};
use super::mocks::kubernetes::MockKubernetes;
use super::mocks::sts::{MockSts, OTHER_ROLE, WEB_ROLE};

/// Adds the variable with which a service trusts the test's server.
async fn set_issuer_ca(server: &TestServer, service: &str, issuer: &MockIssuer) {
    let id = format!("conjur/{service}/ca-cert");
    server.load_policy("demo", &format!("- !variable {id}\n")).await;
    server.set_variable(&id, &issuer.ca_pem).await;
}

async fn start_issuer() -> MockIssuer {
    let issuer = MockIssuer::start().await;
    issuer.publish_keys(&[&keys()[0]]);
    issuer
}

fn merge(claims: &mut Value, changes: &Value) {
    for (name, value) in changes.as_object().unwrap() {
        match claims.get_mut(name) {
            Some(inner) if inner.is_object() && value.is_object() => merge(inner, value),
            _ => claims[name] = value.clone(),
        }
    }
}

/// The token logs this role in; with any of the other claims it is refused.
async fn assert_logs_in_only_with(
    server: &TestServer,
    login: &str,
    field: &str,
    role: &str,
    claims: &Value,
    others: &[Value],
) {
    let body = format!("{field}={}", keys()[0].token(claims));
    let reply = server.post_form(login, body).await;
    server.assert_logged_in("the documented login", &reply, role);
    for other in others {
        let mut changed = claims.clone();
        merge(&mut changed, other);
        let body = format!("{field}={}", keys()[0].token(&changed));
        let reply = server.post_form(login, body).await;
        assert_eq!(reply.status, StatusCode::UNAUTHORIZED, "{login}: {other} logs in, too");
    }
}

#[test]
fn every_authentication_page_has_a_tested_example() {
    let general = ["overview.md", "shared.md", "bindings.md", "delegation.md", "directory.md"];
    let tests = concat!(include_str!("examples.rs"), include_str!("../interop/ldap/example.rs"));
    let tested: BTreeSet<&str> =
        tests.split("::read(\"").skip(1).filter_map(|rest| rest.split('"').next()).collect();
    for entry in fs::read_dir(pages_dir()).unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        let has_example = !name.ends_with("-reference.md") && !general.contains(&name.as_str());
        assert!(
            !has_example || tested.contains(name.as_str()),
            "no test reads the example of {name}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn host_logs_in_with_its_api_key_as_documented() {
    let server = TestServer::new();
    let example = Example::read("api-keys.md", None);
    example.run(&server, &[]).await;
    let key = server.api_key("demo/host/shop/web");
    let reply = server.post_form(&example.login, key).await;
    server.assert_logged_in("the documented login", &reply, "demo:host:shop/web");
    let token = token_header(&reply.body);
    let path = "/secrets/demo/variable/shop%2Fdb%2Fpassword";
    let reply = server.send(&Method::GET, path, &[("authorization", &token)], "").await;
    assert_eq!(reply.text(), "example");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn host_logs_in_with_its_vault_role_id_as_documented() {
    let server = TestServer::new();
    let policy = Example::read("approle.md", None).policy;
    server.load_policy("demo", &policy).await;
    let role_id = policy.split_whitespace().skip_while(|word| *word != "vault/role-id:").nth(1);
    let secret_id = "a-secret-id-from-vault";
    let body = json!({"secret_ids": [secret_id]}).to_string();
    let reply =
        server.send_as("demo/admin", &Method::POST, "/secret-ids/demo/host/shop", body).await;
    assert_eq!(reply.status, StatusCode::OK, "{}", reply.text());
    let login = json!({"role_id": role_id, "secret_id": secret_id});
    let reply = server.post_vault_auth("approle/login", &login).await;
    server.assert_logged_in("the documented login", &reply, "demo:host:shop");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn machine_enrols_itself_as_documented() {
    let server = TestServer::new();
    Example::read("host-factories.md", None).run(&server, &[]).await;
    let path = "/host_factory_tokens?host_factory=demo:host_factory:app/factory\
                &expiration=2027-01-01T00:00:00Z&max_uses=1";
    let reply = server.send_as("demo/admin", &Method::POST, path, "").await;
    assert_eq!(reply.status, StatusCode::OK, "{}", reply.text());
    let token = format!("Token token=\"{}\"", reply.json()[0]["token"].as_str().unwrap());
    for (host, status) in
        [("app/web-01", StatusCode::CREATED), ("app/web-02", StatusCode::UNAUTHORIZED)]
    {
        let path = format!("/host_factories/hosts?id={host}");
        let reply = server.send(&Method::POST, &path, &[("authorization", &token)], "").await;
        assert_eq!(reply.status, status, "{host}: {}", reply.text());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn github_workflow_logs_in_as_documented() {
    let (issuer, server) = (start_issuer().await, TestServer::with_outbound_calls(|_| {}));
    let example = Example::read("jwt.md", Some("GitHub Actions"));
    example.run(&server, &[("jwks-uri", &format!("{}/keys", issuer.url))]).await;
    set_issuer_ca(&server, "authn-jwt/github", &issuer).await;
    let claims = json!({
        "iss": "https://token.actions.githubusercontent.com", "aud": "https://secrets.example.com",
        "sub": "repo:example/shop:environment:production", "jti": "example-id",
        "repository": "example/shop", "repository_id": "74", "repository_owner": "example",
        "repository_owner_id": "65", "environment": "production", "ref": "refs/heads/main",
        "ref_type": "branch", "event_name": "push", "runner_environment": "github-hosted",
        "workflow_ref": "example/shop/.github/workflows/deploy.yml@refs/heads/main",
        "exp": NOW + 900, "iat": NOW, "nbf": NOW - 5,
    });
    let others = [
        json!({"repository": "example/other"}),
        json!({"repository_owner_id": "66"}),
        json!({"environment": "staging"}),
        json!({"ref": "refs/heads/feature"}),
        json!({"aud": "https://github.com/example"}),
        json!({"iss": "https://token.actions.example.com"}),
        json!({"exp": NOW - 60}),
    ];
    let role = "demo:host:github/example/shop";
    assert_logs_in_only_with(&server, &example.login, "jwt", role, &claims, &others).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn gitlab_job_logs_in_as_documented() {
    let (issuer, server) = (start_issuer().await, TestServer::with_outbound_calls(|_| {}));
    let example = Example::read("jwt.md", Some("GitLab"));
    example.run(&server, &[("provider-uri", &issuer.url)]).await;
    set_issuer_ca(&server, "authn-jwt/gitlab", &issuer).await;
    let claims = json!({
        "iss": issuer.url, "aud": "https://secrets.example.com",
        "sub": "project_path:example/shop:ref_type:branch:ref:main", "jti": "example-id",
        "project_path": "example/shop", "project_id": "22", "namespace_path": "example",
        "namespace_id": "72", "ref": "main", "ref_type": "branch", "ref_protected": "true",
        "environment": "production", "environment_protected": "true", "pipeline_source": "push",
        "user_login": "somebody", "exp": NOW + 3600, "iat": NOW, "nbf": NOW - 5,
    });
    let others = [
        json!({"project_path": "example/other"}),
        json!({"project_id": "23"}),
        json!({"ref_protected": "false"}),
        json!({"environment": "staging"}),
        json!({"aud": "https://gitlab.example.com"}),
        json!({"iss": "https://gitlab.example.net"}),
    ];
    let role = "demo:host:gitlab/example/shop";
    assert_logs_in_only_with(&server, &example.login, "jwt", role, &claims, &others).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kubernetes_service_account_logs_in_as_documented() {
    let server = TestServer::with_outbound_calls(|_| {});
    let example = Example::read("jwt.md", Some("Kubernetes service accounts"));
    let public_keys = json!({"type": "jwks", "value": {"keys": [keys()[0].jwk()]}}).to_string();
    example.run(&server, &[("public-keys", &public_keys)]).await;
    let claims = json!({
        "iss": "https://kubernetes.default.svc.cluster.local", "aud": ["https://secrets.example.com"],
        "sub": "system:serviceaccount:shop:web", "jti": "example-id",
        "kubernetes.io": {
            "namespace": "shop",
            "pod": {"name": "web-69dbb5c6c9-x2tzz", "uid": "example-uid"},
            "serviceaccount": {"name": "web", "uid": "example-uid"},
        },
        "exp": NOW + 600, "iat": NOW, "nbf": NOW,
    });
    let others = [
        json!({"sub": "system:serviceaccount:shop:other"}),
        json!({"sub": "system:serviceaccount:other:web"}),
        json!({"kubernetes.io": {"namespace": "other"}}),
        json!({"kubernetes.io": {"serviceaccount": {"name": "other"}}}),
        json!({"aud": ["https://kubernetes.default.svc.cluster.local"]}),
        json!({"iss": "https://kubernetes.other"}),
    ];
    let role = "demo:host:k8s/system:serviceaccount:shop:web";
    assert_logs_in_only_with(&server, &example.login, "jwt", role, &claims, &others).await;
}

/// Names and values in the first example of `providers.md`, for which the commands of `oidc.md` are
/// used.
struct ProviderSettings(Vec<(String, String)>);

impl ProviderSettings {
    fn read(page: &str) -> Self {
        let text = fs::read_to_string(pages_dir().join(page)).unwrap();
        let (_, block) = text.split_once("```text\n").unwrap();
        let lines = block.split("```").next().unwrap().lines();
        let pairs = lines.map(|line| line.split_once(' ').unwrap());
        Self(pairs.map(|(name, value)| (name.to_owned(), value.trim().to_owned())).collect())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn user_of_an_openid_provider_logs_in_as_documented() {
    let settings = ProviderSettings::read("providers.md").0;
    for settings in [Vec::new(), settings] {
        let (issuer, server) = (start_issuer().await, TestServer::with_outbound_calls(|_| {}));
        let url = &issuer.url;
        let metadata = json!({
            "issuer": url, "jwks_uri": format!("{url}/keys"),
            "authorization_endpoint": format!("{url}/auth"), "token_endpoint": format!("{url}/token"),
        });
        issuer.set_response("/.well-known/openid-configuration", MockResponse::Json(metadata));
        let example = Example::read("oidc.md", None);
        let mut values = vec![
            ("provider-uri", url.as_str()),
            ("client-secret", "example"),
            ("ca-cert", issuer.ca_pem.as_str()),
        ];
        values.extend(settings.iter().map(|(name, value)| (name.as_str(), value.as_str())));
        example.run(&server, &values).await;

        // People with a browser find the service in this list.
        let list = server.send(&Method::GET, "/authn-oidc/demo/providers", &[], "").await.json();
        assert_eq!(list.as_array().unwrap().len(), 1, "{list}");
        assert_eq!(list[0]["service_id"], "idp");

        let groups = Example::read("groups.md", None);
        groups.run(&server, &[]).await;
        let claims = json!({
            "iss": url, "aud": "conclave", "sub": "1234", "exp": NOW + 300, "iat": NOW,
            "groups": ["/platform/eng"],
        });
        let others =
            [json!({"sub": "1235"}), json!({"aud": "other"}), json!({"iss": "https://other"})];
        let role = "demo:user:1234";
        assert_logs_in_only_with(&server, &example.login, "id_token", role, &claims, &others).await;
        let records = server.audit_records();
        let group = "conjur/authn-oidc/idp/groups/platform/eng";
        assert!(records.iter().any(|record| record.to_string().contains(group)));

        Example::read("oidc-users.md", None).run(&server, &[]).await;
        let claims = json!({
            "iss": url, "aud": "conclave", "sub": "5678", "exp": NOW + 300, "iat": NOW,
            "preferred_username": "alice", "groups": ["staff"],
        });
        let role = "demo:user:alice@sso";
        assert_logs_in_only_with(&server, &example.login, "id_token", role, &claims, &[]).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn provider_stands_in_for_a_second_factor_only_as_documented() {
    let (issuer, server) = (start_issuer().await, TestServer::with_outbound_calls(|_| {}));
    let url = &issuer.url;
    let metadata = json!({
        "issuer": url, "jwks_uri": format!("{url}/keys"),
        "authorization_endpoint": format!("{url}/auth"), "token_endpoint": format!("{url}/token"),
    });
    issuer.set_response("/.well-known/openid-configuration", MockResponse::Json(metadata));
    let example = Example::read("oidc.md", None);
    let values = [
        ("provider-uri", url.as_str()),
        ("client-secret", "example"),
        ("ca-cert", issuer.ca_pem.as_str()),
    ];
    example.run(&server, &values).await;
    let required = "- !group conjur/mfa/required\n- !grant {role: !group conjur/mfa/required, member: !user 1234}";
    server.load_policy("demo", required).await;
    let claims =
        json!({ "iss": url, "aud": "conclave", "sub": "1234", "exp": NOW + 300, "iat": NOW });
    let body = format!("id_token={}", keys()[0].token(&claims));
    assert_eq!(server.post_form(&example.login, body.clone()).await.status, 401);
    let trusted = Example::read("mfa.md", None).policy;
    server.send_as("demo/admin", &Method::PATCH, "/policies/demo/policy/root", trusted).await;
    let token = token_header(&server.post_form(&example.login, body).await.body);
    assert_eq!(
        server.send(&Method::GET, "/whoami", &[("authorization", &token)], "").await.status,
        200
    );
}

async fn send_certificate(server: &TestServer, path: &str, chain: CertificateChain) -> Reply {
    let chain: Arc<[_]> = chain.into();
    server.send_with_certificates("192.0.2.7", chain, &Method::POST, path, &[], "").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn client_certificate_logs_in_as_documented() {
    let server = TestServer::new();
    let ca = create_ca("Acme");
    let example = Example::read("client-certificates.md", None);
    example.run(&server, &[("ca-cert", &ca.pem())]).await;
    for (name, status) in
        [("web.billing.example.com", StatusCode::OK), ("other", StatusCode::UNAUTHORIZED)]
    {
        let mut params = client_certificate_params();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, name);
        let chain = issue_certificate(&ca, &params);
        let reply = send_certificate(&server, &example.login, chain).await;
        assert_eq!(reply.status, status, "{name}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn x509_svid_logs_in_as_documented() {
    let (issuer, server) = (MockIssuer::start().await, TestServer::with_outbound_calls(|_| {}));
    let ca = create_ca("example.org");
    let key = json!({"use": "x509-svid", "kty": "EC", "x5c": [base64(ca.der())]});
    issuer.set_response("/", MockResponse::Json(json!({"keys": [key], "spiffe_refresh_hint": 60})));
    let example = Example::read("client-certificates.md", Some("SPIFFE"));
    example.run(&server, &[("bundle-uri", &issuer.url)]).await;
    set_issuer_ca(&server, "authn-cert/spire", &issuer).await;
    let svid = |id: &str| issue_certificate(&ca, &params_with_uri_sans(&[id]));
    let chain = svid("spiffe://example.org/billing/web");
    let reply = send_certificate(&server, &example.login, chain).await;
    server.assert_logged_in("the documented login", &reply, "demo:host:mesh/billing/web");
    let chain = svid("spiffe://other.org/billing/web");
    let reply = send_certificate(&server, &example.login, chain).await;
    assert_eq!(reply.status, StatusCode::UNAUTHORIZED);
}

fn base64(bytes: &[u8]) -> String {
    use base64::Engine as _;
    base64::engine::general_purpose::STANDARD.encode(bytes)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kubernetes_pod_logs_in_as_documented() {
    let cluster = MockKubernetes::start().await;
    let object = |name: &str, owner: Option<(&str, &str)>| {
        let owners: Vec<Value> = owner
            .iter()
            .map(|(kind, name)| {
                json!({"apiVersion": "apps/v1", "kind": kind, "name": name,
                    "uid": format!("uid-{name}"), "controller": true})
            })
            .collect();
        json!({"metadata": {"name": name, "namespace": "shop", "uid": format!("uid-{name}"),
            "ownerReferences": owners}})
    };
    let mut pod = object("web-1", Some(("ReplicaSet", "web-rs")));
    pod["spec"] = json!({"serviceAccountName": "web", "containers": [{"name": "app"}, {"name": "authenticator"}]});
    pod["status"] = json!({"phase": "Running"});
    cluster.put("/api/v1/namespaces/shop/pods/web-1", pod);
    cluster.put("/api/v1/namespaces/shop/serviceaccounts/web", object("web", None));
    let apps = "/apis/apps/v1/namespaces/shop";
    let replicas = object("web-rs", Some(("Deployment", "web")));
    cluster.put(&format!("{apps}/replicasets/web-rs"), replicas);
    cluster.put(&format!("{apps}/deployments/web"), object("web", None));
    let container = cluster.container_dir("web-1", "authenticator");

    let server = TestServer::with_outbound_calls(|settings| {
        settings.outbound_time_max = std::time::Duration::from_secs(15);
    });
    let ca = create_ca("authn-k8s prod");
    let example = Example::read("kubernetes.md", None);
    let values = [
        ("ca/cert", ca.pem()),
        ("ca/key", ca.key().serialize_pem()),
        ("kubernetes/api-url", cluster.url.clone()),
        ("kubernetes/ca-cert", cluster.ca_pem.clone()),
        ("kubernetes/service-account-token", "the-token".to_owned()),
    ];
    let values: Vec<_> = values.iter().map(|(name, value)| (*name, value.as_str())).collect();
    example.run(&server, &values).await;

    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, "web");
    let id = "spiffe://cluster.local/namespace/shop/podname/web-1";
    params.subject_alt_names = vec![SanType::URI(id.try_into().unwrap())];
    let request = params.serialize_request(&KeyPair::generate().unwrap()).unwrap().pem().unwrap();
    let headers = [("host-id-prefix", "host.shop")];
    let path = "/authn-k8s/prod/inject_client_cert";
    let reply = server.send(&Method::POST, path, &headers, request).await;
    let record = server.audit_records().pop().unwrap();
    assert_eq!(reply.status, StatusCode::ACCEPTED, "{record}");
    let pem = fs::read(container.join("client.pem")).unwrap();
    let chain = vec![CertificateDer::from_pem_slice(&pem).unwrap()];
    let reply = send_certificate(&server, &example.login, chain).await;
    server.assert_logged_in("the documented login", &reply, "demo:host:shop/web");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn aws_role_logs_in_as_documented() {
    let sts = MockSts::start().await;
    let server = TestServer::with_outbound_calls(|settings| {
        settings.clouds.sts_uri = Some(sts.url.clone());
        settings.clouds.authorities = Some(sts.ca_pem.clone());
    });
    let example = Example::read("aws.md", None);
    example.run(&server, &[]).await;
    let (host, region) = ("sts.eu-central-1.amazonaws.com", "eu-central-1");
    let headers = Value::Object(WEB_ROLE.sign(host, region)).to_string();
    let reply = server.post_form(&example.login, headers).await;
    server.assert_logged_in("the documented login", &reply, "demo:host:apps/123456789012/web");
    let headers = Value::Object(OTHER_ROLE.sign(host, region)).to_string();
    let reply = server.post_form(&example.login, headers).await;
    assert_eq!(reply.status, StatusCode::UNAUTHORIZED);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn azure_identity_logs_in_as_documented() {
    let (issuer, server) = (start_issuer().await, TestServer::with_outbound_calls(|_| {}));
    let example = Example::read("azure.md", None);
    example.run(&server, &[("provider-uri", &issuer.url)]).await;
    set_issuer_ca(&server, "authn-azure/prod", &issuer).await;
    let claims = json!({
        "iss": issuer.url, "aud": "api://conclave", "iat": NOW, "nbf": NOW, "exp": NOW + 3600,
        "appid": "app-1", "appidacr": "2", "oid": "4e5f6a7b-0000-4000-8000-000000000001",
        "sub": "4e5f6a7b-0000-4000-8000-000000000001", "tid": "tenant-1", "ver": "1.0",
        "idp": issuer.url,
    });
    let others = [json!({"oid": "other"}), json!({"aud": "https://management.azure.com/"})];
    let role = "demo:host:apps/web";
    assert_logs_in_only_with(&server, &example.login, "jwt", role, &claims, &others).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn google_machine_logs_in_as_documented() {
    let issuer = start_issuer().await;
    let server = TestServer::with_outbound_calls(|settings| {
        settings.clouds.google_uri.clone_from(&issuer.url);
        settings.clouds.authorities = Some(issuer.ca_pem.clone());
    });
    let example = Example::read("gcp.md", None);
    example.run(&server, &[]).await;
    let claims = json!({
        "iss": issuer.url, "aud": "conjur/demo/host/apps/web", "azp": "1134", "sub": "1134",
        "email": "web@acme-prod.iam.gserviceaccount.com", "email_verified": true, "iat": NOW,
        "exp": NOW + 3600,
        "google": {"compute_engine": {"instance_id": "77", "instance_name": "web-1",
            "project_id": "acme-prod", "zone": "europe-west3-a"}},
    });
    let others = [
        json!({"google": {"compute_engine": {"project_id": "other"}}}),
        json!({"google": {"compute_engine": {"instance_name": "web-2"}}}),
        json!({"aud": "conjur/demo/host/apps/other"}),
    ];
    let role = "demo:host:apps/web";
    assert_logs_in_only_with(&server, &example.login, "jwt", role, &claims, &others).await;
}
