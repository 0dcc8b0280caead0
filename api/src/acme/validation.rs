//! Checks that a client has a name, by the three ways of ACME (RFC 8555, 8; RFC 8737). Addresses that
//! the operator does not allow are not called.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use conclave_api_core::wire::base64;
use conclave_domain::model::pki::names::SubjectName;
use conclave_domain::rules::pki::policy::profile::ChallengeType;
use conclave_domain::types::digest::sha256;
use conclave_outbound::client::OutboundClient;
use conclave_outbound::client::target::BoxedStream;
use http::header::{HOST, LOCATION, USER_AGENT};
use http::{Request, StatusCode, Uri};
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper_util::rt::TokioIo;
use rustls::pki_types::{CertificateDer, ServerName};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::resolver::NameResolver;

/// How long a proof is looked for: records and servers may need a moment.
const PATIENCE: Duration = Duration::from_secs(8);
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const STEP_TIMEOUT: Duration = Duration::from_secs(4);
const REDIRECTS_MAX: usize = 10;
const BODY_BYTES_MAX: usize = 4 << 10;
/// The protocol of `tls-alpn-01`, and the extension with the proof.
const ALPN: &[u8] = b"acme-tls/1";
const PROOF_OID: &[u64] = &[1, 3, 6, 1, 5, 5, 7, 1, 31];

/// Why a proof failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ProofError {
    /// The type of the error in ACME.
    pub(crate) kind: &'static str,
    pub(crate) detail: String,
    /// Whether it may still come right: nothing was found, and nothing wrong.
    is_early: bool,
}

fn wrong(detail: String) -> ProofError {
    ProofError { kind: "incorrectResponse", detail, is_early: false }
}

fn missing(kind: &'static str, detail: String) -> ProofError {
    ProofError { kind, detail, is_early: true }
}

/// What is to be proven.
pub(crate) struct Proof<'a> {
    pub(crate) name: &'a SubjectName,
    pub(crate) challenge: ChallengeType,
    pub(crate) token: &'a str,
    /// The thumbprint of the account's key.
    pub(crate) thumbprint: &'a [u8; 32],
}

impl Proof<'_> {
    fn key_authorization(&self) -> String {
        format!("{}.{}", self.token, base64::encode_url(self.thumbprint))
    }
}

/// Looks for proofs.
pub(crate) struct Validator {
    pub(crate) outbound: Arc<OutboundClient>,
    pub(crate) dns_server: Option<SocketAddr>,
}

impl Validator {
    /// Looks for a proof, and again for some seconds if there is none yet.
    pub(crate) async fn check(&self, proof: &Proof<'_>) -> Result<(), ProofError> {
        let give_up = Instant::now() + PATIENCE;
        loop {
            let result = match proof.challenge {
                ChallengeType::Http01 => self.check_http(proof).await,
                ChallengeType::Dns01 => self.check_dns(proof).await,
                ChallengeType::TlsAlpn01 => self.check_tls(proof).await,
            };
            match result {
                Err(error) if error.is_early && Instant::now() + RETRY_PAUSE < give_up => {
                    sleep(RETRY_PAUSE).await;
                }
                result => return result,
            }
        }
    }

    fn resolver(&self) -> Result<NameResolver, ProofError> {
        NameResolver::new(self.dns_server).map_err(|error| missing("dns", error))
    }

    async fn check_dns(&self, proof: &Proof<'_>) -> Result<(), ProofError> {
        let SubjectName::Dns(name) = proof.name else {
            return Err(wrong("the dns-01 challenge requires a DNS name".to_owned()));
        };
        let record = format!("_acme-challenge.{}", name.strip_prefix("*.").unwrap_or(name));
        let found = self.resolver()?.texts(&record).await;
        let found = found.map_err(|error| missing("dns", format!("{record}: {error}")))?;
        let expected = base64::encode_url(&sha256(proof.key_authorization().as_bytes()));
        if found.contains(&expected) {
            return Ok(());
        }
        let count = found.len();
        // Another client's record may be there, and this one's not yet.
        Err(missing(
            "incorrectResponse",
            format!("none of the {count} TXT records for {record} matches {expected}"),
        ))
    }

    /// Connects to a host, at one of its allowed addresses.
    async fn connect(&self, host: &str, port: u16) -> Result<TcpStream, ProofError> {
        let addresses = if let Ok(address) = host.parse::<IpAddr>() {
            vec![address]
        } else {
            let found = self.resolver()?.addresses(host).await;
            found.map_err(|error| missing("dns", format!("{host}: {error}")))?
        };
        let mut last = missing("dns", format!("no IP address found for {host}"));
        for address in addresses {
            if !self.outbound.is_allowed(address) {
                let detail = format!(
                    "{host} resolves to {address}, to which outbound connections are not allowed"
                );
                last = ProofError { kind: "connection", detail, is_early: false };
                continue;
            }
            match timeout(STEP_TIMEOUT, TcpStream::connect((address, port))).await {
                Ok(Ok(stream)) => return Ok(stream),
                Ok(Err(error)) => {
                    last = missing("connection", format!("{address} port {port}: {error}"));
                }
                Err(_) => {
                    last = missing(
                        "connection",
                        format!("the connection to {address} port {port} timed out"),
                    );
                }
            }
        }
        Err(last)
    }

    async fn check_http(&self, proof: &Proof<'_>) -> Result<(), ProofError> {
        let host = match proof.name {
            SubjectName::Dns(name) => name.clone(),
            SubjectName::Address(IpAddr::V6(address)) => format!("[{address}]"),
            SubjectName::Address(address) => address.to_string(),
            SubjectName::Uri(_) => {
                return Err(wrong("this challenge cannot validate URI identifiers".to_owned()));
            }
        };
        let mut url = format!("http://{host}/.well-known/acme-challenge/{}", proof.token);
        for _ in 0..=REDIRECTS_MAX {
            let answer = timeout(STEP_TIMEOUT * 2, self.fetch(&url)).await;
            let answer = answer.unwrap_or_else(|_| {
                Err(missing("connection", format!("the request to {url} timed out")))
            })?;
            match answer {
                Fetched::Redirect(next) => url = resolve_redirect(&url, &next)?,
                Fetched::Body(body) => {
                    let found = String::from_utf8_lossy(&body).trim_end().to_owned();
                    if found == proof.key_authorization() {
                        return Ok(());
                    }
                    return Err(wrong(format!(
                        "the response from {url} ({} characters) does not match the key \
                         authorization",
                        found.chars().count()
                    )));
                }
            }
        }
        Err(wrong(format!("stopped after more than {REDIRECTS_MAX} redirects")))
    }

    async fn fetch(&self, url: &str) -> Result<Fetched, ProofError> {
        let uri: Uri = url.parse().map_err(|_| wrong(format!("{url} is not a valid URL")))?;
        let is_tls = uri.scheme_str() == Some("https");
        let port = uri.port_u16().unwrap_or(if is_tls { 443 } else { 80 });
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        let stream = self.connect(&host, port).await?;
        let stream: BoxedStream =
            if is_tls { Box::new(start_tls(stream, &host, &[]).await?) } else { Box::new(stream) };
        let cut_off = |error: hyper::Error| missing("connection", format!("{url}: {error}"));
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(cut_off)?;
        // Ends with the response, whatever happens.
        let mut driver = JoinSet::new();
        driver.spawn(connection);
        let path = uri.path_and_query().map_or("/", http::uri::PathAndQuery::as_str);
        let authority = uri.authority().map_or_default(http::uri::Authority::as_str);
        let request = Request::builder().uri(path).header(HOST, authority);
        let request = request.header(USER_AGENT, "conclave-acme").body(Empty::<Bytes>::new());
        let request = request.map_err(|_| wrong(format!("{url} is not a valid URL")))?;
        let answer = sender.send_request(request).await.map_err(cut_off)?;
        if answer.status().is_redirection() {
            let next = answer.headers().get(LOCATION).and_then(|value| value.to_str().ok());
            let next = next.ok_or_else(|| {
                wrong(format!("{url} returned a redirect without a valid Location header"))
            })?;
            return Ok(Fetched::Redirect(next.to_owned()));
        }
        if answer.status() != StatusCode::OK {
            let status = answer.status().as_u16();
            return Err(missing("incorrectResponse", format!("{url} returned status {status}")));
        }
        let body = Limited::new(answer.into_body(), BODY_BYTES_MAX).collect().await;
        let body =
            body.map_err(|_| wrong(format!("the response from {url} is too large or incomplete")))?;
        Ok(Fetched::Body(body.to_bytes()))
    }

    async fn check_tls(&self, proof: &Proof<'_>) -> Result<(), ProofError> {
        let (host, server_name) = match proof.name {
            SubjectName::Dns(name) => (name.clone(), name.clone()),
            SubjectName::Address(address) => (address.to_string(), reverse_name(*address)),
            SubjectName::Uri(_) => {
                return Err(wrong("this challenge cannot validate URI identifiers".to_owned()));
            }
        };
        let stream = self.connect(&host, 443).await?;
        let stream = start_tls(stream, &server_name, &[ALPN]).await?;
        let (_, session) = stream.get_ref();
        if session.alpn_protocol() != Some(ALPN) {
            return Err(wrong(format!("{host} did not negotiate acme-tls/1 on port 443")));
        }
        let leaf = session.peer_certificates().and_then(<[_]>::first);
        let expected = sha256(proof.key_authorization().as_bytes());
        match leaf.map(|leaf| has_proof(leaf, proof.name, &expected)) {
            Some(true) => Ok(()),
            _ => Err(wrong(format!(
                "the certificate from {host} has no matching acmeIdentifier extension or \
                 contains unexpected names"
            ))),
        }
    }
}

enum Fetched {
    Redirect(String),
    Body(Bytes),
}

/// The URL of a redirect, which must lead to port 80 or 443.
fn resolve_redirect(from: &str, to: &str) -> Result<String, ProofError> {
    let url = if to.starts_with('/') {
        let end = from.find("//").and_then(|at| from[at + 2..].find('/').map(|end| at + 2 + end));
        format!("{}{to}", &from[..end.unwrap_or(from.len())])
    } else {
        to.to_owned()
    };
    let refused =
        || wrong(format!("cannot follow the redirect to {to}: only ports 80 and 443 are allowed"));
    let uri: Uri = url.parse().map_err(|_| refused())?;
    let port = match uri.scheme_str() {
        Some("http") => uri.port_u16().unwrap_or(80),
        Some("https") => uri.port_u16().unwrap_or(443),
        _ => return Err(refused()),
    };
    if matches!(port, 80 | 443) { Ok(url) } else { Err(refused()) }
}

/// The name of an address in the reverse zone (RFC 8738).
fn reverse_name(address: IpAddr) -> String {
    match address {
        IpAddr::V4(v4) => {
            let [a, b, c, d] = v4.octets();
            format!("{d}.{c}.{b}.{a}.in-addr.arpa")
        }
        IpAddr::V6(v6) => {
            let nibbles = v6.octets().into_iter().rev();
            let nibbles = nibbles.flat_map(|byte| [byte & 15, byte >> 4]);
            let digits = nibbles.filter_map(|nibble| char::from_digit(u32::from(nibble), 16));
            digits.flat_map(|digit| [digit, '.']).chain("ip6.arpa".chars()).collect()
        }
    }
}

/// Whether a certificate has the proof, and the one name.
fn has_proof(leaf: &CertificateDer<'_>, name: &SubjectName, expected: &[u8; 32]) -> bool {
    let Ok((_, certificate)) = X509Certificate::from_der(leaf) else { return false };
    let names = certificate.subject_alternative_name().ok().flatten();
    let names = names.map_or_default(|found| found.value.general_names.as_slice());
    let is_name = |found: &GeneralName<'_>| match (found, name) {
        (GeneralName::DNSName(dns), SubjectName::Dns(name)) => dns.eq_ignore_ascii_case(name),
        (GeneralName::IPAddress(bytes), SubjectName::Address(IpAddr::V4(v4))) => {
            **bytes == v4.octets()
        }
        (GeneralName::IPAddress(bytes), SubjectName::Address(IpAddr::V6(v6))) => {
            **bytes == v6.octets()
        }
        _ => false,
    };
    let proof = certificate
        .extensions()
        .iter()
        .find(|extension| extension.oid.iter().into_iter().flatten().eq(PROOF_OID.iter().copied()));
    // An OCTET STRING of 32 bytes.
    let has_value = proof.is_some_and(|proof| {
        proof.critical && proof.value.strip_prefix(&[4, 32]) == Some(expected.as_slice())
    });
    names.len() == 1 && is_name(&names[0]) && has_value
}

async fn start_tls(
    stream: TcpStream,
    host: &str,
    protocols: &[&[u8]],
) -> Result<TlsStream<TcpStream>, ProofError> {
    let failed = |error: &dyn std::fmt::Display| missing("tls", format!("{host}: {error}"));
    // The client has no certificate yet, and the proof is in the one that it presents, or behind it.
    let mut config = conclave_x509::unverified::client_config().map_err(|error| failed(&error))?;
    config.alpn_protocols = protocols.iter().map(|name| name.to_vec()).collect();
    let name = ServerName::try_from(host.to_owned()).map_err(|error| failed(&error))?;
    let connecting = TlsConnector::from(Arc::new(config)).connect(name, stream);
    match timeout(STEP_TIMEOUT, connecting).await {
        Ok(Ok(stream)) => Ok(stream),
        // A server without the protocol refuses the handshake.
        Ok(Err(error)) if !protocols.is_empty() => {
            Err(ProofError { kind: "tls", detail: format!("{host}: {error}"), is_early: false })
        }
        Ok(Err(error)) => Err(failed(&error)),
        Err(_) => Err(failed(&"no response")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirects_lead_to_ports_80_and_443_only() {
        let from = "http://a.example/.well-known/acme-challenge/x";
        let next = |to: &str| resolve_redirect(from, to).ok();
        assert_eq!(next("/y").as_deref(), Some("http://a.example/y"));
        assert_eq!(next("https://b.example/y").as_deref(), Some("https://b.example/y"));
        for bad in
            ["http://b.example:8080/y", "ftp://b.example/y", "https://b.example:22/", "gopher"]
        {
            assert_eq!(next(bad), None, "{bad}");
        }
    }

    #[test]
    fn addresses_have_names_in_the_reverse_zone() {
        assert_eq!(reverse_name([192, 0, 2, 7].into()), "7.2.0.192.in-addr.arpa");
        let v6: IpAddr = "2001:db8::1".parse().unwrap();
        assert!(
            reverse_name(v6).starts_with("1.0.0.0.")
                && reverse_name(v6).ends_with("8.b.d.0.1.0.0.2.ip6.arpa")
        );
    }
}
