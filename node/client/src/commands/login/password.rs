//! Sends a password, and asks for a one-time code if the server requires one.

use std::io::IsTerminal;

use conclave_api_types::mfa::{CODE_REQUIRED, REFUSALS, TOTP_HEADER};
use conclave_common::exit::{Exit, Failure};
use reqwest::StatusCode;
use zeroize::Zeroizing;

use crate::api::retry::Retry;
use crate::api::{Caller, ClientRequest, ClientResponse, HttpsClient, credentials_refused};
use crate::terminal::input;

/// Returns the body of the response. Without a code or a terminal, the server looks for one at the end of the password.
pub(crate) async fn send(
    api: &HttpsClient,
    request: ClientRequest,
    caller: Caller<'_>,
    code: Option<&str>,
) -> Result<Zeroizing<Vec<u8>>, Failure> {
    // The server spends a code even if its response is lost.
    let with_code = |code: &str| request.clone().header(TOTP_HEADER, code).retry(Retry::UnlessSent);
    let can_prompt = code.is_none() && std::io::stdin().is_terminal();
    let first = match code {
        Some(code) => with_code(code),
        None if can_prompt => request.clone().header(TOTP_HEADER, ""),
        None => request.clone(),
    };
    let mut response = api.send(caller, first).await?;
    if can_prompt && refusal(&response) == Some(CODE_REQUIRED) {
        let code = read_code("Code from your authenticator app: ")?;
        response = api.send(caller, with_code(&code)).await?;
    }
    match refusal(&response) {
        Some(CODE_REQUIRED) => Err(Failure::new(
            Exit::Unauthenticated,
            "a second factor is required; pass the code from your authenticator app with --totp",
        )),
        Some(text) => Err(Failure::new(Exit::Unauthenticated, text)),
        None => response.success().map_err(|failure| credentials_refused(failure, api.account())),
    }
}

/// Why the server has refused a second factor, if it has.
pub(crate) fn refusal(response: &ClientResponse) -> Option<&'static str> {
    let body = (response.status == StatusCode::UNAUTHORIZED)
        .then(|| String::from_utf8_lossy(&response.body))?;
    REFUSALS.into_iter().find(|text| body.contains(text))
}

/// Reads a code. Apps display it with a space in the middle.
pub(crate) fn read_code(prompt: &str) -> Result<String, Failure> {
    parse_code(&input::read_line(prompt)?).map_err(|message| Failure::new(Exit::Usage, message))
}

pub(crate) fn parse_code(text: &str) -> Result<String, &'static str> {
    let code = text.replace(' ', "");
    let is_code = code.len() == 6 && code.bytes().all(|byte| byte.is_ascii_digit());
    if is_code { Ok(code) } else { Err("a code has six digits") }
}
