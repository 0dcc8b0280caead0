//! Login at an OpenID provider with a browser on this machine (RFC 8252). The server returns the login URL of
//! the provider, which redirects the browser to a local port with a code; the server exchanges the code.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use conclave_common::exit::{Context, Exit, Failure};
use reqwest::{Method, Url};
use serde::Deserialize;
use tokio::net::TcpListener;
use zeroize::Zeroizing;

use super::callback::{self, ExpectedCallback};
use crate::api::retry::Retry;
use crate::api::{Caller, ClientRequest, HttpsClient, Token, escape_segment};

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

/// Logs in; `say` prints a line for the user.
///
/// # Errors
/// When the server has no such provider, its redirect URI is not on this machine, the login takes too long, or
/// the server refuses it.
pub(crate) async fn log_in(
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
    let code = callback::receive_code(&listener, expected).await?;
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
    let back = back.map_or_default(|(_, value)| value.into_owned());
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
}
