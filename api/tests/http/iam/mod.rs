//! `authn-iam` with a mock STS that verifies signatures: who logs in, and what happens when STS
//! fails.

mod refusals;
mod vault_login;

use std::time::Duration;

use http::{Method, StatusCode};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Map, Value, json};

use crate::harness::authenticators::{outage_status, with_changes};
use crate::harness::{Reply, TestServer};
use crate::mocks::issuer::MockIssuer;
use crate::mocks::sts::{
    ACCOUNT, DATE, MockSts, OTHER_ROLE, QUERY, StsBehavior, WEB_ROLE, caller_identity_json,
};

const REGIONAL: &str = "sts.eu-central-1.amazonaws.com";
const REGION: &str = "eu-central-1";
const GLOBAL: &str = "sts.amazonaws.com";
const POLICY: &str = "
- !policy
  id: apps
  body:
  - !host 123456789012/web
  - !host 123456789012/other
  - !host {id: fenced/123456789012/web, restricted_to: [10.1.0.0/16]}
  - !host unentitled/123456789012/web
  - !host 123456789012/web/deeper
  - !host web
  - !host 12345678901/web
  - !host 123456789012/wéb
  - !host 123456789012/WEB
  - !host {id: neither/123456789012/web, restricted_to: [10.1.0.0/16]}
- !host web
- !host 123456789012/web
- !user 123456789012/web
- !policy
  id: conjur/authn-iam/aws
  body:
  - !webservice
  - !webservice status
- !policy
  id: conjur/authn-iam/signing
  body:
  - !webservice
  - !webservice status
  - !variable optional-signed-headers
  - !variable status-host
- !permit
  roles: [!host apps/123456789012/web, !host apps/123456789012/other, !host 123456789012/web,
    !host apps/fenced/123456789012/web, !host apps/123456789012/web/deeper, !host apps/web,
    !host apps/12345678901/web, !host apps/123456789012/wéb, !host web,
    !host apps/123456789012/WEB,
    !user 123456789012/web, !user admin]
  privileges: [read, authenticate]
  resources: [!webservice conjur/authn-iam/aws, !webservice conjur/authn-iam/signing]
";

struct IamFixture {
    server: TestServer,
    sts: MockSts,
}

impl IamFixture {
    async fn new() -> Self {
        let sts = MockSts::start().await;
        let server = TestServer::with_outbound_calls(|settings| {
            settings.authenticators =
                ["aws", "signing"].map(|name| format!("authn-iam/{name}")).into();
            settings.clouds.sts_uri = Some(sts.url.clone());
            settings.clouds.authorities = Some(sts.ca_pem.clone());
        })
        .with_secrets(&[WEB_ROLE.session.unwrap(), "Signature="]);
        server.load_policy("demo", POLICY).await;
        let fixture = Self { server, sts };
        fixture.set_optional_signed_headers("x-conclave-server; X-Amz-Client").await;
        fixture
    }

    async fn set_optional_signed_headers(&self, value: &str) {
        self.server.set_variable("conjur/authn-iam/signing/optional-signed-headers", value).await;
    }

    async fn post(&self, path: &str, body: impl Into<axum::body::Body>) -> Reply {
        let json = [("content-type", "application/json")];
        self.server.send(&Method::POST, path, &json, body).await
    }

    async fn authenticate(
        &self,
        service: &str,
        login: &str,
        headers: &Map<String, Value>,
    ) -> Reply {
        let login = utf8_percent_encode(login, NON_ALPHANUMERIC);
        let path = format!("/authn-iam/{service}/demo/{login}/authenticate");
        self.post(&path, Value::Object(headers.clone()).to_string()).await
    }

    /// Authenticates as the host whose id names the role `web`.
    async fn authenticate_as_web(&self, headers: &Map<String, Value>) -> Reply {
        self.authenticate("aws", "host/apps/123456789012/web", headers).await
    }

    async fn assert_logs_in(&self, service: &str, login: &str, headers: &Map<String, Value>) {
        let reply = self.authenticate(service, login, headers).await;
        assert_eq!(reply.status, StatusCode::OK, "{login}: {}", self.server.last_record());
        assert!(reply.text().contains("\"protected\""), "{login}");
    }
}

/// Headers with changes; null removes one.
fn headers_with(headers: &Map<String, Value>, changes: &Value) -> Map<String, Value> {
    let headers = with_changes(Value::Object(headers.clone()), changes);
    headers.as_object().unwrap().clone()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_signed_with_the_credentials_of_a_role_log_in() {
    let fixture = IamFixture::new().await;
    for (host, region) in [
        (GLOBAL, "us-east-1"),
        (REGIONAL, REGION),
        ("sts.us-east-1.amazonaws.com", "us-east-1"),
        ("sts.us-gov-west-1.amazonaws.com", "us-gov-west-1"),
        ("sts.eu-central-1.api.aws", REGION),
        ("sts-fips.us-east-2.amazonaws.com", "us-east-2"),
        ("sts.cn-north-1.amazonaws.com.cn", "cn-north-1"),
    ] {
        let headers = WEB_ROLE.sign(host, region);
        fixture.assert_logs_in("aws", "host/apps/123456789012/web", &headers).await;
        // STS was called with the host that was signed.
        let request = fixture.sts.requests.lock().unwrap().last().unwrap().clone();
        assert_eq!(request["host"], host);
    }
    let record = fixture.server.last_record();
    assert_eq!(record["user"], "demo:host:apps/123456789012/web");
    assert!(
        record["message"].as_str().unwrap().contains(
            "demo:host:apps/123456789012/web successfully authenticated with authenticator \
             authn-iam service aws"
        ),
        "{record}"
    );
    let good = WEB_ROLE.sign(REGIONAL, REGION);
    // The host id may have anything before account and role.
    fixture.assert_logs_in("aws", "host/123456789012/web", &good).await;
    fixture
        .assert_logs_in("aws", "host/apps/123456789012/other", &OTHER_ROLE.sign(REGIONAL, REGION))
        .await;
    // Header names are case-insensitive, and headers that are not signed are not forwarded.
    let shouted: Map<String, Value> =
        good.iter().map(|(name, value)| (name.to_ascii_uppercase(), value.clone())).collect();
    let more = headers_with(&shouted, &json!({"X-Forwarded-For": "10.1.1.1", "user-agent": "x"}));
    fixture.assert_logs_in("aws", "host/apps/123456789012/web", &more).await;
    assert!(!fixture.sts.requests.lock().unwrap().last().unwrap().contains_key("x-forwarded-for"));
    // The client's clock may differ slightly.
    for date in ["20231114T221720Z", "20231114T220000Z"] {
        let headers = WEB_ROLE.sign_with(REGIONAL, REGION, date, QUERY, &[]);
        fixture.assert_logs_in("aws", "host/apps/123456789012/web", &headers).await;
    }
    // Headers that policy allows, and one that is always allowed.
    let empty = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
    let more = [("x-amz-content-sha256", empty)];
    let headers = WEB_ROLE.sign_with(REGIONAL, REGION, DATE, QUERY, &more);
    fixture.assert_logs_in("aws", "host/apps/123456789012/web", &headers).await;
    let more = [("x-amz-client", "y"), ("x-conclave-server", "x")];
    let headers = WEB_ROLE.sign_with(REGIONAL, REGION, DATE, QUERY, &more);
    fixture.assert_logs_in("signing", "host/apps/123456789012/web", &headers).await;
    assert_eq!(fixture.sts.requests.lock().unwrap().last().unwrap()["x-conclave-server"], "x");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bad_sts_responses_refuse_logins() {
    let fixture = IamFixture::new().await;
    let elsewhere = MockIssuer::start().await;
    let good = WEB_ROLE.sign(REGIONAL, REGION);
    let arn = "arn:aws:sts::123456789012:assumed-role/web/x";
    for (behavior, reason) in [
        (StsBehavior::Status(400), "CONJ00063E"),
        (StsBehavior::Status(403), "CONJ00063E"),
        (StsBehavior::Status(500), "the server returned 500"),
        (StsBehavior::Status(204), "the server returned 204"),
        (StsBehavior::Redirect(format!("{}/?{QUERY}", elsewhere.url)), "the server returned 302"),
        (StsBehavior::Redirect("/".to_owned()), "the server returned 302"),
        (StsBehavior::Body("x".repeat(80 << 10)), "too large"),
        (StsBehavior::Body(String::new()), "an invalid response"),
        (StsBehavior::Body("<Arn>arn</Arn>".to_owned()), "an invalid response"),
        (StsBehavior::Body("[]".to_owned()), "an invalid response"),
        (StsBehavior::Body("{}".to_owned()), "an invalid response"),
        (
            StsBehavior::Body(json!({"Arn": arn, "Account": ACCOUNT}).to_string()),
            "an invalid response",
        ),
        (StsBehavior::Body(caller_identity_json("999999999999", arn)), "an invalid response"),
        (StsBehavior::Body(caller_identity_json(ACCOUNT, "")), "an invalid response"),
        (
            StsBehavior::Body(caller_identity_json(ACCOUNT, &arn.replace("aws:", "evil:"))),
            "no AWS role",
        ),
        (
            StsBehavior::Body(caller_identity_json(ACCOUNT, &arn.replace("aws:", "aws-cn:"))),
            "no AWS role",
        ),
        (
            StsBehavior::Body(caller_identity_json(ACCOUNT, &arn.replace(":sts:", ":iam:"))),
            "no AWS role",
        ),
        (
            StsBehavior::Body(caller_identity_json(ACCOUNT, &arn.replace("assumed-role", "role"))),
            "no AWS role",
        ),
        (
            StsBehavior::Body(caller_identity_json(ACCOUNT, &arn.replace("/web/x", "/web"))),
            "no AWS role",
        ),
        (
            StsBehavior::Body(caller_identity_json(ACCOUNT, &arn.replace("/web/x", "/x/web"))),
            "does not match the host ID",
        ),
        (
            StsBehavior::Body(caller_identity_json(ACCOUNT, &arn.replace("/web/x", "/web/x/y"))),
            "no AWS role",
        ),
        (
            StsBehavior::Body(caller_identity_json(ACCOUNT, &arn.replace("/web/x", "/other/web"))),
            "does not match the host ID",
        ),
        (
            StsBehavior::Body(caller_identity_json(
                ACCOUNT,
                "arn:aws:sts::123456789012:federated-user/web",
            )),
            "no AWS role",
        ),
        (
            StsBehavior::Body(caller_identity_json(ACCOUNT, "arn:aws:iam::123456789012:root")),
            "no AWS role",
        ),
        (StsBehavior::Delayed(Duration::from_secs(10)), "no response within"),
    ] {
        fixture.sts.set_behavior(behavior);
        let reply = fixture.authenticate_as_web(&good).await;
        fixture.server.assert_refused(reason, &reply, outage_status(reason).unwrap_or(401), reason);
        assert!(fixture.server.last_record().to_string().contains("CONJ00063E"), "{reason}");
    }
    assert_eq!(elsewhere.request_count("/"), 0, "a redirect was followed");
    // AWS throttling becomes 503, after which clients retry; they do not after 401.
    let throttled =
        r#"{"Error": {"Code": "Throttling", "Message": "Rate exceeded", "Type": "Sender"}}"#;
    for behavior in
        [StsBehavior::Error(400, throttled), StsBehavior::Status(429), StsBehavior::Status(503)]
    {
        fixture.sts.set_behavior(behavior);
        assert_eq!(
            fixture.authenticate_as_web(&good).await.status,
            StatusCode::SERVICE_UNAVAILABLE
        );
    }
    fixture.sts.set_behavior(StsBehavior::Normal);
    fixture.assert_logs_in("aws", "host/apps/123456789012/web", &good).await;
    // Another server's certificate.
    for (what, authorities, reason) in
        [("another CA", Some(elsewhere.ca_pem.clone()), "TLS"), ("none", None, "TLS")]
    {
        let server = TestServer::with_settings(|settings| {
            settings.authenticators = vec!["authn-iam/aws".to_owned()];
            settings.outbound_networks = vec!["127.0.0.0/8".parse().unwrap()];
            settings.clouds.sts_uri = Some(fixture.sts.url.clone());
            settings.clouds.authorities = authorities;
        });
        server.load_policy("demo", POLICY).await;
        let before = fixture.sts.request_count();
        let path = "/authn-iam/aws/demo/host%2F123456789012%2Fweb/authenticate";
        let body = Value::Object(good.clone()).to_string();
        let reply = server.send(&Method::POST, path, &[], body).await;
        assert_eq!(reply.status, StatusCode::BAD_GATEWAY, "{what}");
        let record = server.audit_records().pop().unwrap();
        assert!(record["message"].as_str().unwrap().contains(reason), "{what}: {record}");
        assert_eq!(fixture.sts.request_count(), before);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn iam_status_reports_errors_and_a_follower_logs_in_without_a_leader() {
    let fixture = IamFixture::new().await;
    let status = async |service: &str| {
        fixture.server.authenticator_status(&format!("authn-iam/{service}")).await.text()
    };
    assert_eq!(status("aws").await, "{\"status\":\"ok\"}");
    let last_host = || fixture.sts.requests.lock().unwrap().last().unwrap()["host"].clone();
    assert_eq!(last_host(), GLOBAL);
    let (variable, china) =
        ("conjur/authn-iam/signing/status-host", "sts.cn-north-1.amazonaws.com.cn");
    fixture.server.set_variable(variable, "cn-north-1").await;
    assert!(status("signing").await.contains("CONJ00079E"));
    fixture.server.set_variable(variable, china).await;
    assert_eq!(status("signing").await, "{\"status\":\"ok\"}");
    assert_eq!(last_host(), china);
    for bad in ["connection", "x; Authorization", "a b", "é"] {
        fixture.set_optional_signed_headers(bad).await;
        let text = status("signing").await;
        assert!(text.contains("CONJ00079E"), "{bad}: {text}");
        let good = WEB_ROLE.sign(REGIONAL, REGION);
        let reply = fixture.authenticate("signing", "host/123456789012/web", &good).await;
        fixture.server.assert_refused(bad, &reply, 401, "CONJ00079E");
    }
    fixture.sts.set_behavior(StsBehavior::Status(500));
    assert!(
        status("aws")
            .await
            .contains("CONJ00063E The request to STS failed: the server returned 500")
    );
    fixture.sts.set_behavior(StsBehavior::Normal);

    fixture.server.become_follower_without_leader();
    fixture.assert_logs_in("aws", "host/123456789012/web", &WEB_ROLE.sign(REGIONAL, REGION)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn login_gets_503_when_too_many_wait_for_sts() {
    let fixture = IamFixture::new().await;
    let good = WEB_ROLE.sign(REGIONAL, REGION);
    fixture.sts.set_behavior(StsBehavior::Delayed(Duration::from_secs(1)));
    let together = (0..140).map(|_| fixture.authenticate_as_web(&good));
    let replies = futures::future::join_all(together).await;
    fixture.server.assert_overloaded(&replies, 12, "waiting for STS");
}
