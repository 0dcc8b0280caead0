//! Login at an OpenID provider with a browser on this machine (RFC 8252). The server returns the login URL of
//! the provider, which redirects the browser to a local port with a code; the server exchanges the code.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use reqwest::{Method, Url};
use serde::Deserialize;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;
use zeroize::Zeroizing;

use crate::api::{Caller, ClientRequest, HttpsClient, Token, escape_segment};
use crate::retry::Retry;

/// Time limit for the login in the browser.
const LOGIN_TIMEOUT: Duration = Duration::from_mins(5);
/// Limits of one request of the browser.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(5);
const REQUEST_BYTES_MAX: usize = 16 << 10;
/// Concurrent connections; browsers open more than they use.
const CONNECTIONS_MAX: usize = 16;

/// A provider in the server's list, with the secrets for one login.
#[derive(Deserialize)]
struct ListedProvider {
    service_id: String,
    nonce: String,
    code_verifier: String,
    /// Conjur servers do not send one; they use the nonce instead.
    state: Option<String>,
    /// The login URL for the browser.
    redirect_uri: String,
}

/// How to recognize the redirect of this login among other requests.
struct ExpectedCallback {
    path: String,
    state: Option<String>,
}

/// The response to the browser, and the result of the login if this request ended it.
struct CallbackReply {
    status: &'static str,
    page: &'static str,
    outcome: Option<Result<Zeroizing<String>, Failure>>,
}

/// Logs in; `say` prints a line for the user.
///
/// # Errors
/// When the server has no such provider, its redirect URI is not on this machine, the login takes too long, or
/// the server refuses it.
pub(super) async fn log_in(
    api: &HttpsClient,
    service: &str,
    say: impl Fn(&str),
) -> Result<Token, Failure> {
    let mut provider = fetch_provider(api, service).await?;
    let nonce = Zeroizing::new(std::mem::take(&mut provider.nonce));
    let verifier = Zeroizing::new(std::mem::take(&mut provider.code_verifier));
    let (address, path) = parse_callback_address(service, &provider.redirect_uri)?;
    let listener = TcpListener::bind(address).await.map_err(|error| {
        let message = format!(
            "cannot listen on {address} for the login callback: {error}; check that the port is not in use"
        );
        Failure::new(Exit::Failed, message)
    })?;
    say(&format!("Open this URL in a browser on this machine: {}", provider.redirect_uri));
    let expected = ExpectedCallback { path, state: provider.state.clone() };
    let code = timeout(LOGIN_TIMEOUT, wait_for_code(&listener, Arc::new(expected))).await;
    let code = code.map_err(|_elapsed| {
        Failure::new(Exit::Unauthenticated, "timed out waiting for the browser login; try again")
    })??;
    let (service, account) = (escape_segment(service), escape_segment(api.account()));
    let path = format!("/authn-oidc/{service}/{account}/authenticate");
    // The code is valid only once.
    let mut ask = ClientRequest::new(Method::GET, path)
        .retry(Retry::UnlessSent)
        .query("code", &code)
        .query("nonce", &nonce)
        .query("code_verifier", &verifier);
    if let Some(state) = &provider.state {
        ask = ask.query("state", state);
    }
    api.request_token(ask).await
}

async fn fetch_provider(api: &HttpsClient, service: &str) -> Result<ListedProvider, Failure> {
    let path = format!("/authn-oidc/{}/providers", escape_segment(api.account()));
    let listed =
        api.send(Caller::Anonymous, ClientRequest::new(Method::GET, path)).await?.success()?;
    let all: Vec<ListedProvider> = serde_json::from_slice(&listed)
        .context(Exit::Failed, "invalid list of providers from the server")?;
    let names: Vec<String> = all.iter().map(|one| one.service_id.clone()).collect();
    all.into_iter().find(|one| one.service_id == service).ok_or_else(|| {
        let message = format!(
            "provider {service:?} is not available for browser login (available: {names:?}); \
             enable it and set its client-secret, claim-mapping and redirect-uri variables, or \
             specify --provider and --client-id to log in with a device code"
        );
        Failure::new(Exit::NotFound, message)
    })
}

/// The local address and path to which the provider will redirect the browser.
fn parse_callback_address(
    service: &str,
    authorization: &str,
) -> Result<(SocketAddr, String), Failure> {
    let invalid = |message: String| Failure::new(Exit::Configuration, message);
    // The URL is printed on a terminal, so refuse control characters.
    let is_plain = authorization.bytes().all(|byte| byte.is_ascii_graphic());
    let url = Url::parse(authorization).ok();
    let url = url.filter(|url| is_plain && url.scheme() == "https").ok_or_else(|| {
        invalid("the server returned a login URL that is not a valid https:// URL".to_owned())
    })?;
    let back = url.query_pairs().find(|(name, _)| name == "redirect_uri");
    let back = back.map(|(_, value)| value.into_owned()).unwrap_or_default();
    let here = Url::parse(&back).ok().filter(|url| url.scheme() == "http").and_then(|url| {
        let ip = match url.host_str()? {
            "127.0.0.1" | "localhost" => IpAddr::from(Ipv4Addr::LOCALHOST),
            "[::1]" => IpAddr::from(Ipv6Addr::LOCALHOST),
            _ => return None,
        };
        Some((SocketAddr::new(ip, url.port_or_known_default()?), url.path().to_owned()))
    });
    here.ok_or_else(|| {
        invalid(format!(
            "the redirect-uri of {service:?} is {back:?}, which is not on this machine; set it to \
             a URL such as http://127.0.0.1:8888/callback, and add the URL of the console to \
             allowed-redirect-uris"
        ))
    })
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
    fn redirect_uri_must_be_a_loopback_url() {
        let of = |back: &str| {
            let address =
                format!("https://idp/auth?client_id=x&redirect_uri={}", escape_segment(back));
            parse_callback_address("idp", &address)
        };
        for (back, address, path) in [
            ("http://127.0.0.1:8888/callback", "127.0.0.1:8888", "/callback"),
            ("http://localhost:9/", "127.0.0.1:9", "/"),
            ("http://[::1]:9/a/b", "[::1]:9", "/a/b"),
            ("http://127.0.0.1/x", "127.0.0.1:80", "/x"),
        ] {
            let (at, found) = of(back).unwrap();
            assert_eq!((at.to_string().as_str(), found.as_str()), (address, path), "{back}");
        }
        for back in
            ["https://127.0.0.1:8888/x", "http://conclave.example/x", "http://0.0.0.0:1/", ""]
        {
            let failure = of(back).unwrap_err();
            assert!(failure.message.contains("http://127.0.0.1:8888/callback"), "{failure}");
        }
        for address in ["http://idp/?redirect_uri=http://127.0.0.1:1/", "https://i\u{1b}dp/", "x"] {
            assert!(parse_callback_address("idp", address).is_err(), "{address:?}");
        }
    }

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
