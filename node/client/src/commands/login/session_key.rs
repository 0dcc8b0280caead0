//! Obtains a session key through the web console, and revokes it.

use std::net::Ipv4Addr;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use conclave_api_types::authn::{IssuedSessionKey, LoginCode, SESSION_KEY_PREFIX};
use conclave_api_types::field::SecretText;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::types::digest::{hex, sha256};
use reqwest::{Method, StatusCode};
use tokio::net::TcpListener;
use zeroize::Zeroizing;

use super::callback::{self, ExpectedCallback};
use crate::api::retry::Retry;
use crate::api::{Caller, ClientRequest, HttpsClient, escape_segment, parse_response};
use crate::config::netrc::NetrcEntry;
use crate::config::settings::Settings;
use crate::session;
use crate::terminal::output::print_note;

pub(crate) fn is_session_key(key: &str) -> bool {
    key.starts_with(SESSION_KEY_PREFIX)
}

fn request(api: &HttpsClient, method: Method) -> ClientRequest {
    let path = format!("/authn/{}/session_key", escape_segment(api.account()));
    ClientRequest::new(method, path).retry(Retry::Always)
}

pub(crate) async fn obtain(api: &HttpsClient) -> Result<IssuedSessionKey, Failure> {
    const CANNOT_LISTEN: &str = "cannot listen on 127.0.0.1 for the login callback";
    let mut random = Zeroizing::new([0; 32]);
    aws_lc_rs::rand::fill(&mut *random).context(Exit::Fault, "randomness")?;
    let code_verifier = SecretText::from(URL_SAFE_NO_PAD.encode(random.as_slice()));
    let digest = sha256(code_verifier.0.as_bytes());
    let challenge = URL_SAFE_NO_PAD.encode(digest);
    let listener =
        TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.context(Exit::Failed, CANNOT_LISTEN)?;
    let port = listener.local_addr().context(Exit::Failed, CANNOT_LISTEN)?.port();
    print_note(format_args!(
        "Open this URL in a browser on this machine: {}#/cli-login?port={port}&challenge={challenge}",
        api.console_url()
    ));
    print_note(format_args!(
        "Check that the page shows the code {}.",
        hex(&digest[..4]).to_uppercase()
    ));
    let expected = ExpectedCallback { path: "/callback".to_owned(), state: Some(challenge) };
    let code = SecretText(callback::receive_code(&listener, expected).await?);
    let request = request(api, Method::POST).json(&LoginCode { code, code_verifier })?;
    let response = api.send(Caller::Anonymous, request).await?;
    if response.status == StatusCode::UNAUTHORIZED {
        let message = format!(
            "the server refused the login; check that the console belongs to the account {}, and try again",
            api.account()
        );
        return Err(Failure::new(Exit::Unauthenticated, message));
    }
    parse_response(&response.success()?)
}

/// Succeeds if the key is no longer valid afterward.
pub(crate) async fn revoke(settings: &Settings, entry: &NetrcEntry) -> Result<(), Failure> {
    let api = &session::api(settings)?;
    let caller = Caller::Basic(&entry.login, &entry.api_key);
    let response = api.send(caller, request(api, Method::DELETE)).await?;
    if response.status == StatusCode::UNAUTHORIZED { Ok(()) } else { response.success().map(drop) }
}
