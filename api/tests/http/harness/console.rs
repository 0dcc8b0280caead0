//! Requests as the pages of the web console send them.

use axum::body::Body;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use conclave_domain::types::digest::sha256;
use http::{Method, Request};
use http_body_util::BodyExt;
use serde_json::{Value, json};

use super::{Reply, TestServer};

pub(crate) const PAGE: [(&str, &str); 2] =
    [("x-conclave-console", "1"), ("sec-fetch-site", "same-origin")];

const CODE_VERIFIER: &str = "what only the command line knows";

/// Sends a request as a page of the console, which OpenAPI does not describe.
pub(crate) async fn send(
    server: &TestServer,
    method: &Method,
    uri: &str,
    headers: &[(&str, &str)],
    body: &Value,
) -> Reply {
    let mut request = Request::builder().method(method).uri(uri);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let response = server.send_unchecked(request.body(Body::from(body)).unwrap()).await;
    let (parts, body) = response.into_parts();
    let body = body.collect().await.unwrap().to_bytes().to_vec();
    Reply { status: parts.status, headers: parts.headers, body }
}

/// The cookie that an answer sets, as the browser sends it back.
pub(crate) fn cookie(reply: &Reply) -> String {
    let whole = reply.header("set-cookie");
    for part in ["__Host-conclave-", "; Path=/", "; Secure", "; HttpOnly", "; SameSite=Strict"] {
        assert!(whole.contains(part), "{whole:?} lacks {part}");
    }
    whole.split(';').next().unwrap().to_owned()
}

pub(crate) async fn log_in(server: &TestServer, body: &Value) -> Reply {
    send(server, &Method::POST, "/ui/session", &PAGE, body).await
}

pub(crate) async fn ask(server: &TestServer, cookie: &str, path: &str) -> Reply {
    let headers = [&PAGE[..], &[("cookie", cookie)]].concat();
    send(server, &Method::GET, path, &headers, &Value::Null).await
}

/// The body of a login for which the command line waits.
pub(crate) fn login_for_code(login: &str, password: &str) -> Value {
    let challenge = URL_SAFE_NO_PAD.encode(sha256(CODE_VERIFIER.as_bytes()));
    json!({ "login": login, "password": password, "code_challenge": challenge })
}

/// The body with which the command line redeems the code of that login.
pub(crate) fn redemption(code: &str) -> String {
    json!({ "code": code, "code_verifier": CODE_VERIFIER }).to_string()
}

/// Logs in to the account `demo` as `conclave login --browser` does. `None` if the server refuses.
pub(crate) async fn session_key(
    server: &TestServer,
    login: &str,
    password: &str,
) -> Option<String> {
    let session = log_in(server, &login_for_code(login, password)).await;
    let session = session.status.is_success().then(|| session.json())?;
    let body = redemption(session["login_code"].as_str().unwrap());
    let reply = server.send(&Method::POST, "/authn/demo/session_key", &[], body).await;
    Some(reply.json()["session_key"].as_str().unwrap().to_owned())
}
