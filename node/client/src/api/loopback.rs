//! Tests a login at a node on this machine, whose certificate may have only names that resolve to other machines.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use reqwest::RequestBuilder;
use zeroize::Zeroizing;

use super::tls::{self, TrustedRoots};
use super::{Token, escape_segment};

const TIMEOUT: Duration = Duration::from_secs(30);

/// A client that connects to one address, without DNS and without a proxy.
pub struct LoopbackClient {
    http: reqwest::Client,
    url: String,
}

impl LoopbackClient {
    /// `host` is the name that the node's certificate must have, or the IP address in `address`.
    ///
    /// # Errors
    /// When `roots` cannot be read.
    pub fn new(host: &str, address: SocketAddr, roots: &Path) -> Result<Self, Failure> {
        let mut tls = tls::config(&TrustedRoots::File(roots.to_owned()))?;
        // The name could select an imported certificate of another CA.
        tls.enable_sni = false;
        let builder = reqwest::Client::builder().tls_backend_preconfigured(tls).no_proxy();
        let http = builder.resolve(host, address).timeout(TIMEOUT).build();
        let http = http.context(Exit::Configuration, "cannot build the HTTPS client")?;
        Ok(Self { http, url: format!("https://{host}:{}", address.port()) })
    }

    /// Succeeds if the node is ready.
    ///
    /// # Errors
    /// Why it is not.
    pub async fn check_ready(&self) -> Result<(), Failure> {
        send(self.http.get(format!("{}/health/ready", self.url))).await.map(drop)
    }

    /// Logs in with an API key, and uses the access token once.
    ///
    /// # Errors
    /// When the node refuses either.
    pub async fn check_login(&self, account: &str, login: &str, key: &str) -> Result<(), Failure> {
        let (url, account, login) = (&self.url, escape_segment(account), escape_segment(login));
        let request = self.http.post(format!("{url}/authn/{account}/{login}/authenticate"));
        let token = Token { json: send(request.body(key.to_owned())).await? };
        let request = self.http.get(format!("{url}/whoami"));
        send(request.header("authorization", token.header().as_str())).await.map(drop)
    }
}

async fn send(request: RequestBuilder) -> Result<Zeroizing<String>, Failure> {
    let response = request.send().await.context(Exit::Failed, "no response")?;
    let status = response.status();
    let body = Zeroizing::new(response.text().await.context(Exit::Failed, "invalid response")?);
    if status.is_success() {
        return Ok(body);
    }
    Err(Failure::new(Exit::Failed, format!("the node returned {status}: {}", body.trim())))
}
