//! Receives the authorization code of a login from a browser on this machine (RFC 8252).

use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use reqwest::Url;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;
use zeroize::Zeroizing;

/// Time limit for the login in the browser.
const LOGIN_TIMEOUT: Duration = Duration::from_mins(5);
/// Limits of one request of the browser.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(5);
const REQUEST_BYTES_MAX: usize = 16 << 10;
/// Concurrent connections; browsers open more than they use.
const CONNECTIONS_MAX: usize = 16;

/// How to recognize the redirect of this login among other requests.
pub(crate) struct ExpectedCallback {
    pub(crate) path: String,
    pub(crate) state: Option<String>,
}

/// The response to the browser, and the result of the login if this request ended it.
struct CallbackReply {
    status: &'static str,
    page: &'static str,
    outcome: Option<Result<Zeroizing<String>, Failure>>,
}

/// Returns the code, unless the login is denied or takes too long.
pub(crate) async fn receive_code(
    listener: &TcpListener,
    expected: ExpectedCallback,
) -> Result<Zeroizing<String>, Failure> {
    timeout(LOGIN_TIMEOUT, wait_for_code(listener, Arc::new(expected))).await.map_err(
        |_elapsed| {
            Failure::new(
                Exit::Unauthenticated,
                "timed out waiting for the browser login; try again",
            )
        },
    )?
}

/// Waits for the redirected browser and returns its code.
async fn wait_for_code(
    listener: &TcpListener,
    expected: Arc<ExpectedCallback>,
) -> Result<Zeroizing<String>, Failure> {
    let mut open = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept(), if open.len() < CONNECTIONS_MAX => {
                let (stream, _) = accepted.context(Exit::Failed, "cannot accept a connection from the browser")?;
                let expected = expected.clone();
                open.spawn(async move {
                    timeout(REQUEST_TIME_MAX, serve_connection(stream, &expected)).await.ok().flatten()
                });
            }
            Some(served) = open.join_next() => {
                if let Ok(Some(outcome)) = served {
                    return outcome;
                }
            }
        }
    }
}

/// Handles one request; returns the result of the login if it is the expected redirect.
async fn serve_connection(
    mut stream: TcpStream,
    expected: &ExpectedCallback,
) -> Option<Result<Zeroizing<String>, Failure>> {
    let mut head = Zeroizing::new(vec![0; REQUEST_BYTES_MAX]);
    let mut length = 0;
    while !head[..length].windows(4).any(|four| four == b"\r\n\r\n") {
        match stream.read(&mut head[length..]).await {
            Ok(count) if count > 0 => length += count,
            // The connection was closed, or the request is too long.
            _ => return None,
        }
    }
    let line = head[..length].split(|byte| *byte == b'\r').next().unwrap_or_default();
    let reply = handle_callback(std::str::from_utf8(line).unwrap_or_default(), expected);
    let page = format!("<!doctype html><title>Conclave</title><p>{}</p>\n", reply.page);
    let answer = format!(
        "HTTP/1.1 {}\r\ncontent-type: text/html; charset=utf-8\r\ncontent-length: {}\r\n\
         cache-control: no-store\r\nreferrer-policy: no-referrer\r\nconnection: close\r\n\r\n{page}",
        reply.status,
        page.len()
    );
    // The login continues even if the browser does not get the page.
    let _heard = stream.write_all(answer.as_bytes()).await;
    let _closed = stream.shutdown().await;
    reply.outcome
}

/// Interprets the request line of a redirect (RFC 6749, 4.1.2). Any local program can send one.
fn handle_callback(line: &str, expected: &ExpectedCallback) -> CallbackReply {
    let nothing = |status, page| CallbackReply { status, page, outcome: None };
    let target = line.strip_prefix("GET /").and_then(|rest| rest.split(' ').next());
    let url = target.and_then(|target| Url::parse(&format!("http://127.0.0.1/{target}")).ok());
    let Some(url) = url.filter(|url| url.path() == expected.path) else {
        return nothing("404 Not Found", "Not found.");
    };
    let field = |name: &str| {
        let found = url.query_pairs().find(|(key, _)| key == name);
        found.map(|(_, value)| value.into_owned()).filter(|value| !value.is_empty())
    };
    if expected.state.is_some() && field("state") != expected.state {
        return nothing(
            "400 Bad Request",
            "This response does not match the current login attempt.",
        );
    }
    if let Some(error) = field("error") {
        let failure = if error == "access_denied" {
            Failure::new(Exit::Unauthenticated, "the login was denied in the browser")
        } else {
            // Quoted, because the provider's message can contain control characters.
            let description = field("error_description").unwrap_or(error);
            Failure::new(Exit::Refused, format!("the provider refused the login: {description:?}"))
        };
        let page = "The login failed. You can close this page.";
        return CallbackReply { status: "200 OK", page, outcome: Some(Err(failure)) };
    }
    match field("code") {
        Some(code) => CallbackReply {
            status: "200 OK",
            page: "You can close this page and return to the terminal.",
            outcome: Some(Ok(Zeroizing::new(code))),
        },
        None => nothing("400 Bad Request", "The authorization code is missing."),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_matching_callback_ends_the_wait() {
        let expected = ExpectedCallback { path: "/back".to_owned(), state: Some("s t".to_owned()) };
        let code = |line: &str| {
            handle_callback(line, &expected)
                .outcome
                .map(|found| found.map(|code| code.to_string()).map_err(|failure| failure.exit))
        };
        assert_eq!(code("GET /back?code=a%2Fb&state=s+t HTTP/1.1"), Some(Ok("a/b".to_owned())));
        for (query, exit) in [
            ("error=access_denied", Exit::Unauthenticated),
            ("error=server_error&error_description=x", Exit::Refused),
        ] {
            let line = format!("GET /back?state=s%20t&{query} HTTP/1.1");
            assert_eq!(code(&line), Some(Err(exit)), "{query}");
        }
        for line in [
            "GET /back?code=a&state=other HTTP/1.1",
            "GET /back?code=a HTTP/1.1",
            "GET /back?error=access_denied HTTP/1.1",
            "GET /back?code=&state=s+t HTTP/1.1",
            "GET /back?state=s+t HTTP/1.1",
            "GET /favicon.ico HTTP/1.1",
            "GET /back/?code=a&state=s+t HTTP/1.1",
            "POST /back?code=a&state=s+t HTTP/1.1",
            "GET http://elsewhere/back?code=a&state=s+t HTTP/1.1",
            "",
        ] {
            assert_eq!(code(line), None, "{line}");
        }
    }
}
