//! A mock of AWS STS: an HTTPS server that verifies signatures (version 4) against known
//! credentials and answers as STS does. It also signs requests as clients do. Tests can make it
//! answer wrongly or slowly.

use std::fmt::Write as _;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aws_lc_rs::{digest, hmac};
use axum::Router;
use axum::body::Body;
use http::{HeaderMap, Request, Response, StatusCode};
use serde_json::{Map, Value, json};

use super::{HttpsServer, serve_https};

/// The only query that clients may sign.
pub(crate) const QUERY: &str = "Action=GetCallerIdentity&Version=2011-06-15";

/// The time on the clock of STS and of every test server.
pub(crate) const DATE: &str = "20231114T221320Z";

/// The AWS account of the known roles.
pub(crate) const ACCOUNT: &str = "123456789012";

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").unwrap();
        text
    })
}

fn hmac_sha256(key: &[u8], text: &str) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes()).as_ref().to_vec()
}

/// What a signature covers: query, signed headers in order, date, region and service.
pub(crate) struct SignedRequest<'a> {
    pub(crate) query: &'a str,
    /// Whether the query is the body of a POST request.
    pub(crate) is_post: bool,
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) date: &'a str,
    pub(crate) region: &'a str,
    pub(crate) service: &'a str,
}

impl SignedRequest<'_> {
    pub(crate) fn signature(&self, secret: &str) -> String {
        let lines: Vec<String> =
            self.headers.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
        let lines = lines.concat();
        let names: Vec<&str> = self.headers.iter().map(|(name, _)| name.as_str()).collect();
        let sha = |text: &[u8]| hex(digest::digest(&digest::SHA256, text).as_ref());
        let (method, query, body) =
            if self.is_post { ("POST", "", self.query) } else { ("GET", self.query, "") };
        let request =
            format!("{method}\n/\n{query}\n{lines}\n{}\n{}", names.join(";"), sha(body.as_bytes()));
        let day = &self.date[..8];
        let scope = format!("{day}/{}/{}/aws4_request", self.region, self.service);
        let text = format!("AWS4-HMAC-SHA256\n{}\n{scope}\n{}", self.date, sha(request.as_bytes()));
        let key = hmac_sha256(format!("AWS4{secret}").as_bytes(), day);
        let key =
            [self.region, self.service, "aws4_request"].iter().fold(key, |k, t| hmac_sha256(&k, t));
        hex(&hmac_sha256(&key, &text))
    }
}

/// The example that AWS publishes.
#[test]
fn signature_matches_the_example_published_by_aws() {
    let signed = SignedRequest {
        query: "",
        is_post: false,
        headers: vec![
            ("host".to_owned(), "example.amazonaws.com".to_owned()),
            ("x-amz-date".to_owned(), "20150830T123600Z".to_owned()),
        ],
        date: "20150830T123600Z",
        region: "us-east-1",
        service: "service",
    };
    assert_eq!(
        signed.signature("wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY"),
        "5fa00fa31553b73ebf1942676e86291e8372ff2a2260956d9b8aae1d763fbf31"
    );
}

/// AWS credentials.
#[derive(Debug, Clone)]
pub(crate) struct AwsCredentials {
    pub(crate) id: &'static str,
    pub(crate) secret: &'static str,
    pub(crate) session: Option<&'static str>,
}

/// The credentials of the role `web`, as a machine has them.
pub(crate) const WEB_ROLE: AwsCredentials = AwsCredentials {
    id: "ASIAWEB000000000000A",
    secret: "web-secret",
    session: Some("web-session"),
};

/// The credentials of the role `other`.
pub(crate) const OTHER_ROLE: AwsCredentials = AwsCredentials {
    id: "ASIAOTHER0000000000A",
    secret: "other-secret",
    session: Some("other-session"),
};

/// The credentials of an IAM user with the same name as the role.
pub(crate) const IAM_USER: AwsCredentials =
    AwsCredentials { id: "AKIAUSER00000000000A", secret: "user-secret", session: None };

/// The credentials of a role with the same name in another account.
pub(crate) const FOREIGN_ROLE: AwsCredentials = AwsCredentials {
    id: "ASIAFOREIGN00000000A",
    secret: "foreign-secret",
    session: Some("f-session"),
};

/// Credentials that STS does not know.
pub(crate) const UNKNOWN_CREDENTIALS: AwsCredentials = AwsCredentials {
    id: "ASIASTRANGER0000000A",
    secret: "strange",
    session: Some("strange-session"),
};

fn known_identities() -> [(&'static AwsCredentials, String); 4] {
    let role = |account: &str, name: &str| {
        format!("arn:aws:sts::{account}:assumed-role/{name}/i-0123456789abcdef0")
    };
    [
        (&WEB_ROLE, role(ACCOUNT, "web")),
        (&OTHER_ROLE, role(ACCOUNT, "other")),
        (&IAM_USER, format!("arn:aws:iam::{ACCOUNT}:user/web")),
        (&FOREIGN_ROLE, role("999999999999", "web")),
    ]
}

impl AwsCredentials {
    /// The headers that a client sends to Conclave after signing a request for an endpoint.
    pub(crate) fn sign(&self, host: &str, region: &str) -> Map<String, Value> {
        self.sign_with(host, region, DATE, QUERY, &[])
    }

    /// The same with another date, another query, or more headers. With `content-type`, it is a POST request.
    pub(crate) fn sign_with(
        &self,
        host: &str,
        region: &str,
        date: &str,
        query: &str,
        more: &[(&str, &str)],
    ) -> Map<String, Value> {
        let mut headers =
            vec![("host".to_owned(), host.to_owned()), ("x-amz-date".to_owned(), date.to_owned())];
        headers.extend(self.session.map(|token| ("x-amz-security-token".to_owned(), token.into())));
        headers.extend(more.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())));
        headers.sort();
        let names: Vec<String> = headers.iter().map(|(name, _)| name.clone()).collect();
        let mut all: Map<String, Value> =
            headers.iter().map(|(name, value)| (name.clone(), json!(value))).collect();
        let is_post = all.contains_key("content-type");
        let signed = SignedRequest { query, is_post, headers, date, region, service: "sts" };
        let signature = signed.signature(self.secret);
        let authorization = format!(
            "AWS4-HMAC-SHA256 Credential={}/{}/{region}/sts/aws4_request, SignedHeaders={}, \
             Signature={signature}",
            self.id,
            &date[..8],
            names.join(";"),
        );
        all.insert("authorization".to_owned(), json!(authorization));
        all
    }
}

/// How STS answers requests.
#[derive(Clone)]
pub(crate) enum StsBehavior {
    Normal,
    Status(u16),
    /// An error with this body.
    Error(u16, &'static str),
    Redirect(String),
    Body(String),
    Delayed(Duration),
}

/// A running service.
pub(crate) struct MockSts {
    pub(crate) url: String,
    /// The CA of its certificate, as PEM.
    pub(crate) ca_pem: String,
    pub(crate) behavior: Arc<Mutex<StsBehavior>>,
    /// The headers of all requests.
    pub(crate) requests: Arc<Mutex<Vec<HeaderMap>>>,
    _stop: tokio::sync::oneshot::Sender<()>,
}

impl MockSts {
    pub(crate) async fn start() -> Self {
        let behavior = Arc::new(Mutex::new(StsBehavior::Normal));
        let requests: Arc<Mutex<Vec<HeaderMap>>> = Arc::default();
        let (current, received) = (behavior.clone(), requests.clone());
        let router = Router::new().fallback(move |request: Request<Body>| {
            received.lock().unwrap().push(request.headers().clone());
            let behavior = current.lock().unwrap().clone();
            handle_request(request, behavior)
        });
        let HttpsServer { url, ca_pem, stop, .. } = serve_https(router).await;
        Self { url, ca_pem, behavior, requests, _stop: stop }
    }

    pub(crate) fn set_behavior(&self, behavior: StsBehavior) {
        *self.behavior.lock().unwrap() = behavior;
    }

    pub(crate) fn request_count(&self) -> usize {
        self.requests.lock().unwrap().len()
    }
}

/// The response for a valid signature.
pub(crate) fn caller_identity_json(account: &str, arn: &str) -> String {
    let result =
        json!({"Account": account, "Arn": arn, "UserId": "AROAEXAMPLE:i-0123456789abcdef0"});
    let metadata = json!({"RequestId": "01234567-89ab-cdef-0123-456789abcdef"});
    json!({"GetCallerIdentityResponse": {"GetCallerIdentityResult": result,
        "ResponseMetadata": metadata}})
    .to_string()
}

async fn handle_request(request: Request<Body>, behavior: StsBehavior) -> Response<Body> {
    let of = |status: u16, body: String| {
        let status = StatusCode::from_u16(status).unwrap();
        Response::builder().status(status).body(Body::from(body)).unwrap()
    };
    match behavior {
        StsBehavior::Normal => {}
        StsBehavior::Status(status) => return of(status, "{}".to_owned()),
        StsBehavior::Error(status, body) => return of(status, body.to_owned()),
        StsBehavior::Body(text) => return of(200, text),
        StsBehavior::Redirect(to) => {
            let mut response = of(302, String::new());
            response.headers_mut().insert("location", to.parse().unwrap());
            return response;
        }
        StsBehavior::Delayed(pause) => tokio::time::sleep(pause).await,
    }
    let (parts, body) = request.into_parts();
    let body = axum::body::to_bytes(body, 1024).await.unwrap();
    let request = Request::from_parts(parts, String::from_utf8(body.to_vec()).unwrap());
    match verify_signature(&request) {
        Err(code) => of(403, json!({"Error": {"Code": code}}).to_string()),
        Ok((account, arn)) => {
            if request.headers().get("accept").is_some_and(|value| value == "application/json") {
                of(200, caller_identity_json(&account, &arn))
            } else {
                of(200, format!("<GetCallerIdentityResponse><Arn>{arn}</Arn>"))
            }
        }
    }
}

fn verify_signature(request: &Request<String>) -> Result<(String, String), &'static str> {
    let text = |name: &str| request.headers().get(name).and_then(|value| value.to_str().ok());
    let is_post = request.method() == http::Method::POST;
    if request.uri().path() != "/" {
        return Err("MalformedRequest");
    }
    let authorization = text("authorization").ok_or("MissingAuthenticationToken")?;
    let field = |name: &str| {
        let (_, rest) = authorization.split_once(&format!("{name}="))?;
        Some(rest.split(',').next().unwrap().trim())
    };
    let credential = field("Credential").ok_or("IncompleteSignature")?;
    let [id, day, region, service, _] = credential.split('/').collect::<Vec<_>>()[..] else {
        return Err("IncompleteSignature");
    };
    let all = known_identities();
    let (keys, arn) = all.iter().find(|(keys, _)| keys.id == id).ok_or("InvalidClientTokenId")?;
    if keys.session != text("x-amz-security-token") {
        return Err("InvalidClientTokenId");
    }
    let date = text("x-amz-date").ok_or("IncompleteSignature")?;
    if &date[..8] != day {
        return Err("SignatureDoesNotMatch");
    }
    let names = field("SignedHeaders").ok_or("IncompleteSignature")?;
    let headers: Option<Vec<_>> = names
        .split(';')
        .map(|name| Some((name.to_owned(), text(name)?.trim().to_owned())))
        .collect();
    // As the real service does, refuses `x-amz-` headers that are not signed.
    let is_signed = |name: &http::HeaderName| names.split(';').any(|known| known == name.as_str());
    if request.headers().keys().any(|name| name.as_str().starts_with("x-amz-") && !is_signed(name))
    {
        return Err("AccessDenied");
    }
    let signed = SignedRequest {
        query: if is_post { request.body() } else { request.uri().query().unwrap_or_default() },
        is_post,
        headers: headers.ok_or("SignatureDoesNotMatch")?,
        date,
        region,
        service,
    };
    if Some(signed.signature(keys.secret).as_str()) != field("Signature") {
        return Err("SignatureDoesNotMatch");
    }
    let partition = if region.starts_with("cn-") {
        "aws-cn"
    } else if region.starts_with("us-gov-") {
        "aws-us-gov"
    } else {
        "aws"
    };
    let arn = arn.replacen("arn:aws:", &format!("arn:{partition}:"), 1);
    Ok((arn.split(':').nth(4).unwrap().to_owned(), arn))
}
