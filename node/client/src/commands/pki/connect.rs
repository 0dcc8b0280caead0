//! `connect ca …`: the CA of the service mesh, with the options, output and exit codes of Consul's command.

use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use clap::{Args, Subcommand};
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::types::text::EncodingError;
use reqwest::{Method, StatusCode};
use serde_json::{Map, Value, json};
use zeroize::Zeroizing;

use crate::api::{
    Caller, ClientRequest, ClientResponse, HttpsClient, TrustedRoots, escape_segment,
};
use crate::args::revocation_reason;
use crate::commands::login::session_key::is_session_key;
use crate::config::settings::{Settings, replace_private_file};
use crate::environment::{ClientEnvironment, ConsulEnvironment};
use crate::files::x509::{X509File, read_csr};
use crate::session;
use crate::terminal::output::{OutputFormat, print_document, print_verbatim_line};

const CONFIGURATION: &str = "/v1/connect/ca/configuration";
/// The provider whose keys are in the cluster.
const BUILT_IN: &str = "consul";
/// Settings that all providers have.
const LIFETIMES: [&str; 3] = ["LeafCertTTL", "IntermediateCertTTL", "RootCertTTL"];
/// Asks for a document that people can read.
const PRETTY: &str = "?pretty";

/// Examples of `connect ca`.
pub const CA_EXAMPLES: &str = "\
Examples:
  conclave cert mesh roots --pem > roots.pem
  conclave cert mesh leaf web --out /etc/web/tls
  conclave cert mesh get-config > ca.json
  conclave cert mesh set-config --config-file ca.json
  conclave cert mesh set-root --root-cert root.pem --private-key root.key
  conclave cert mesh rotate
  export CONSUL_HTTP_TOKEN=$(conclave cert mesh token)

`conclave cert mesh` and `conclave connect ca` are equivalent. As in Consul, long options can be written with
a single hyphen, and a failed request exits with code 1.";

/// Commands of the service mesh.
#[derive(Debug, Subcommand)]
pub enum ConnectCommand {
    /// Manage the service mesh CA and its certificates.
    #[command(after_help = CA_EXAMPLES)]
    Ca(CaArgs),
}

/// A command with the options that all have.
#[derive(Debug, Args)]
pub struct CaArgs {
    #[command(flatten)]
    server: ServerArgs,
    #[command(subcommand)]
    command: CaCommand,
}

/// Which server, and who asks; by default as `conclave login` saved it.
#[derive(Debug, Args)]
struct ServerArgs {
    /// URL of the server. Defaults to CONSUL_HTTP_ADDR. If neither is set, the current login is used.
    #[arg(long, global = true, value_name = "URL")]
    http_addr: Option<String>,
    /// Token to use with --http-addr. Defaults to CONSUL_HTTP_TOKEN.
    #[arg(long, global = true)]
    token: Option<String>,
    /// File containing the token. Defaults to CONSUL_HTTP_TOKEN_FILE.
    #[arg(long, global = true, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// PEM file with the server's CA certificates. Defaults to CONSUL_CACERT.
    #[arg(long, global = true, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// Accepted and ignored: every node answers for the cluster.
    #[arg(long, global = true, hide = true)]
    stale: bool,
    /// Accepted and ignored: a cluster is one datacenter.
    #[arg(long, global = true, hide = true)]
    datacenter: Option<String>,
}

/// What can be done with the CA.
#[derive(Debug, Subcommand)]
pub enum CaCommand {
    /// Show the CA configuration, with secrets redacted.
    GetConfig,
    /// Update the CA configuration. If the root changes, wait until the new root is active.
    SetConfig {
        /// JSON configuration file, in the format printed by get-config.
        #[arg(long, value_name = "FILE")]
        config_file: Option<PathBuf>,
        /// Replace the root even if the old one cannot cross-sign the new one.
        #[arg(long)]
        force_without_cross_signing: bool,
    },
    /// List the trusted root certificates.
    Roots {
        /// Print the certificates in PEM format.
        #[arg(long)]
        pem: bool,
    },
    /// Get a leaf certificate and private key for a service.
    Leaf {
        /// Name of the service.
        service: String,
        /// Write cert.pem, key.pem and roots.pem into this directory.
        #[arg(long, value_name = "DIR")]
        out: Option<PathBuf>,
    },
    /// Sign a certificate signing request (CSR) and print the certificate chain.
    Sign {
        /// CSR file (PEM or DER) that contains the service's SPIFFE ID.
        request: PathBuf,
    },
    /// Replace the root with your own CA certificate, and wait until it is active.
    SetRoot {
        /// The certificate, followed by its chain if it is an intermediate (PEM, DER or PKCS #7).
        #[arg(long, value_name = "FILE")]
        root_cert: PathBuf,
        /// Unencrypted private key. It can be in the same file as the certificate.
        #[arg(long, value_name = "FILE")]
        private_key: PathBuf,
        /// Replace the root even if the old one cannot cross-sign the new one.
        #[arg(long)]
        force_without_cross_signing: bool,
    },
    /// Rotate a root CA that Conclave generated.
    Rotate,
    /// Revoke a certificate.
    Revoke {
        /// Serial number of the certificate, such as 01:2c.
        serial: String,
        /// The RFC 5280 reason code.
        #[arg(long, default_value = "unspecified")]
        #[arg(value_parser = revocation_reason::parse, help = revocation_reason::help())]
        reason: u8,
    },
    /// Show the status of roots, leaf certificates and pending renewals.
    Status,
    /// Print a token for Consul clients. The token contains your API key.
    Token,
}

/// `conclave connect …`.
///
/// # Errors
/// As [`ca`].
pub async fn connect(command: ConnectCommand, output: OutputFormat) -> Result<(), Failure> {
    let ConnectCommand::Ca(args) = command;
    ca(args, output).await
}

fn failed(text: impl std::fmt::Display) -> Failure {
    Failure::new(Exit::Failed, text)
}

/// `conclave connect ca …`.
///
/// # Errors
/// When a file is invalid, or the server refuses. The messages are those of Consul's command.
pub async fn ca(args: CaArgs, output: OutputFormat) -> Result<(), Failure> {
    let server = &args.server;
    match &args.command {
        CaCommand::GetConfig => {
            let found = server.show(CONFIGURATION, "Error querying CA configuration").await?;
            print_document(&with_tabs(&found))
        }
        CaCommand::SetConfig { config_file, force_without_cross_signing } => {
            let file =
                config_file.as_ref().ok_or_else(|| failed("The -config-file flag is required"))?;
            let body = read_config(file, *force_without_cross_signing)?;
            server.configure(body).await?;
            output.show(&json!({ "updated": true }), || "Configuration updated!")
        }
        CaCommand::SetRoot { root_cert, private_key, force_without_cross_signing } => {
            let root = X509File::read(root_cert)?.into_certificates()?;
            let key = X509File::read(private_key)?.private_key()?;
            let found = server.get(CONFIGURATION, "Error querying CA configuration").await?;
            let body = with_root(&found, &root, &key, *force_without_cross_signing)?;
            server.configure(body).await?;
            output.show(&json!({ "rotated": true }), || "The new root is active.")
        }
        CaCommand::Roots { pem: true } => {
            let found = server.get("/v1/connect/ca/roots?pem=true", "Error querying roots").await?;
            let pem = String::from_utf8_lossy(&found);
            output.show(&json!({ "pem": pem }), || Text::document(&pem))
        }
        CaCommand::Roots { pem: false } => {
            let found = server.show("/v1/connect/ca/roots", "Error querying roots").await?;
            print_document(&with_tabs(&found))
        }
        CaCommand::Leaf { service, out } => {
            let path = format!("/v1/agent/connect/ca/leaf/{}", escape_segment(service));
            let what = "Error getting the certificate";
            let Some(directory) = out else {
                return print_document(&with_tabs(&server.show(&path, what).await?));
            };
            let found = server.get(&path, what).await?;
            let roots = server.get("/v1/connect/ca/roots", "Error querying roots").await?;
            write_files(directory, &found, &roots)?;
            let shown = directory.display().to_string();
            output.show(&json!({ "directory": shown }), || {
                format!("Wrote cert.pem, key.pem and roots.pem to {shown}.")
            })
        }
        CaCommand::Sign { request } => {
            let body = json!({"CSR": read_csr(request)?.to_pem()}).to_string().into_bytes();
            let request = ClientRequest::new(Method::POST, "/v1/connect/ca/sign");
            let request = request.bytes(Zeroizing::new(body));
            let signed = server.send(request, "Error getting the certificate").await?;
            let signed = read_document(&signed)?;
            output.show(&signed, || {
                Text::document(signed["CertPEM"].as_str().unwrap_or_default().trim_end())
            })
        }
        CaCommand::Rotate => {
            let request = ClientRequest::new(Method::PUT, "/v1/connect/ca/rotate");
            server.send(request, "Error replacing the root").await?;
            output.show(&json!({ "rotated": true }), || "The new root is active.")
        }
        CaCommand::Revoke { serial, reason } => {
            let body = json!({"SerialNumber": serial, "Reason": reason}).to_string();
            let request = ClientRequest::new(Method::PUT, "/v1/connect/ca/revoke")
                .bytes(Zeroizing::new(body.into_bytes()));
            server.send(request, "Error revoking the certificate").await?;
            output.show(&json!({ "revoked": serial }), || format!("Revoked {serial}."))
        }
        CaCommand::Status => {
            let found = server.show("/v1/connect/ca/status", "Error querying the status").await?;
            print_document(&with_tabs(&found))
        }
        CaCommand::Token => print_key_token(output),
    }
}

/// Prints the saved login as the token that clients of Consul and Vault send.
///
/// # Errors
/// When nobody is logged in with an API key.
pub fn print_key_token(output: OutputFormat) -> Result<(), Failure> {
    let environment = ClientEnvironment::read();
    let settings = Settings::load(&environment)?;
    let entry = session::credentials(environment, &settings)?;
    if is_session_key(&entry.api_key) {
        let message = "the saved login is a session key, which cannot be used as a token; log in with the API key of a host or user";
        return Err(Failure::new(Exit::Unauthenticated, message));
    }
    let text = Zeroizing::new(format!("{}:{}", entry.login, *entry.api_key));
    let token = Zeroizing::new(format!("key.{}", URL_SAFE_NO_PAD.encode(text.as_bytes())));
    match output {
        OutputFormat::Text => print_verbatim_line(token.as_bytes()),
        OutputFormat::Json => output.show(&json!({ "token": *token }), String::new),
    }
}

impl ServerArgs {
    /// A document for people.
    async fn show(&self, path: &str, what: &str) -> Result<Zeroizing<Vec<u8>>, Failure> {
        self.get(&format!("{path}{PRETTY}"), what).await
    }

    async fn get(&self, path: &str, what: &str) -> Result<Zeroizing<Vec<u8>>, Failure> {
        self.send(ClientRequest::new(Method::GET, path), what).await
    }

    async fn configure(&self, configuration: Zeroizing<Vec<u8>>) -> Result<(), Failure> {
        let request = ClientRequest::new(Method::PUT, CONFIGURATION).bytes(configuration);
        self.send(request, "Error setting CA configuration").await.map(drop)
    }

    /// Sends a request; an error begins with `what`.
    async fn send(
        &self,
        request: ClientRequest,
        what: &str,
    ) -> Result<Zeroizing<Vec<u8>>, Failure> {
        let describe = |failure: Failure| Failure::new(failure.exit, format!("{what}: {failure}"));
        let response = self.exchange(request).await.map_err(describe)?;
        if response.status == StatusCode::OK {
            return Ok(response.body);
        }
        let (code, body) = (response.status.as_u16(), String::from_utf8_lossy(&response.body));
        Err(failed(format!("{what}: Unexpected response code: {code} ({body})")))
    }

    async fn exchange(&self, request: ClientRequest) -> Result<ClientResponse, Failure> {
        let environment = ConsulEnvironment::read();
        let Some(address) = self.http_addr.clone().or(environment.address) else {
            return session::send(|_| Ok(request)).await;
        };
        let address = if address.contains("://") { address } else { format!("https://{address}") };
        let roots = self.ca_file.clone().or(environment.ca_file);
        let roots = roots.map_or(TrustedRoots::System, TrustedRoots::File);
        let api =
            HttpsClient::new(&address, "", roots)?.with_ca_option("--ca-file or CONSUL_CACERT");
        let file = self.token_file.clone().or(environment.token_file);
        let token = match (self.token.clone().or(environment.token), file) {
            (Some(token), _) => Some(Zeroizing::new(token)),
            (None, Some(file)) => {
                let text = std::fs::read_to_string(&file)
                    .map_err(|error| failed(format!("cannot read {}: {error}", file.display())))?;
                Some(Zeroizing::new(text.trim().to_owned()))
            }
            (None, None) => None,
        };
        match token {
            None => api.send(Caller::Anonymous, request).await,
            Some(token) => api.send(Caller::Consul(&token), request).await,
        }
    }
}

/// The file of `set-config` as the server expects it. The option always replaces the file's field.
fn read_config(file: &Path, force: bool) -> Result<Zeroizing<Vec<u8>>, Failure> {
    let text = read_text(file)
        .map_err(|failure| failed(format!("Error reading config file: {failure}")))?;
    let mut fields: Map<String, Value> = serde_json::from_str(&text).map_err(|error| {
        let (line, column) = (error.line(), error.column());
        failed(format!(
            "Error parsing config file: not a JSON object, at line {line}, column {column}"
        ))
    })?;
    fields.retain(|name, _| {
        let name = name.to_ascii_lowercase().replace('_', "");
        name != "forcewithoutcrosssigning"
    });
    fields.insert("ForceWithoutCrossSigning".to_owned(), force.into());
    serde_json::to_vec(&fields).map(Zeroizing::new).map_err(failed)
}

/// A text file in any encoding of Unicode.
fn read_text(file: &Path) -> Result<Zeroizing<String>, Failure> {
    let refuse = |reason: String| failed(format!("cannot read {}: {reason}", file.display()));
    let bytes = std::fs::read(file).map(Zeroizing::new).map_err(|e| refuse(e.to_string()))?;
    let text = conclave_domain::types::text::decode(&bytes);
    text.map(|text| Zeroizing::new(text.into_owned()))
        .map_err(|_| refuse(EncodingError::GENERIC_MESSAGE.to_owned()))
}

fn read_document(document: &[u8]) -> Result<Value, Failure> {
    serde_json::from_slice(document)
        .map_err(|error| failed(format!("invalid response from the server: {error}")))
}

/// A configuration with another root. Settings of another provider do not apply to it.
fn with_root(
    configuration: &[u8],
    root: &str,
    key: &str,
    force: bool,
) -> Result<Zeroizing<Vec<u8>>, Failure> {
    let found = read_document(configuration)?;
    let mut settings = found["Config"].as_object().cloned().unwrap_or_default();
    if found["Provider"] != BUILT_IN {
        settings.retain(|name, _| LIFETIMES.contains(&name.as_str()));
    }
    settings.insert("RootCert".to_owned(), root.into());
    settings.insert("PrivateKey".to_owned(), key.into());
    let body = json!({
        "Provider": BUILT_IN, "Config": settings, "ForceWithoutCrossSigning": force,
        "ModifyIndex": found["ModifyIndex"],
    });
    Ok(Zeroizing::new(body.to_string().into_bytes()))
}

/// Indents a document with tabs, as Consul's command does.
fn with_tabs(document: &[u8]) -> Zeroizing<Vec<u8>> {
    let mut text = Zeroizing::new(Vec::with_capacity(document.len()));
    for line in document.split_inclusive(|byte| *byte == b'\n') {
        let spaces = line.iter().take_while(|byte| **byte == b' ').count();
        text.extend(std::iter::repeat_n(b'\t', spaces / 4));
        text.extend_from_slice(&line[spaces..]);
    }
    text
}

fn write_files(directory: &Path, leaf: &[u8], roots: &[u8]) -> Result<(), Failure> {
    let (leaf, roots) = (read_document(leaf)?, read_document(roots)?);
    let roots = roots["Roots"].as_array().into_iter().flatten();
    let roots: String = roots.filter_map(|root| root["RootCert"].as_str()).collect();
    std::fs::create_dir_all(directory)
        .map_err(|error| failed(format!("cannot create {}: {error}", directory.display())))?;
    // The key last: who watches it finds the certificate that belongs to it.
    for (name, text) in [
        ("roots.pem", roots.as_str()),
        ("cert.pem", leaf["CertPEM"].as_str().unwrap_or_default()),
        ("key.pem", leaf["PrivateKeyPEM"].as_str().unwrap_or_default()),
    ] {
        replace_private_file(&directory.join(name), text.as_bytes())?;
    }
    Ok(())
}
