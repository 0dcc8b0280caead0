//! `cert issue`: requests one certificate through the Vault-compatible API, and writes it to a directory.

use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use conclave_api_types::vault::NO_MOUNT;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::model::pki::names::SubjectName;
use reqwest::{Method, StatusCode};
use serde::Deserialize;
use serde_json::{Value, json};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use zeroize::Zeroizing;

use crate::api::{Caller, ClientRequest, escape_segment, parse_response};
use crate::args::times;
use crate::config::settings::PrivateFile;
use crate::files::x509::read_csr;
use crate::session::session;
use crate::terminal::output::OutputFormat;

/// Arguments of `cert issue`.
#[derive(Debug, Args)]
pub struct IssueArgs {
    /// CA and certificate profile, such as internal/web.
    #[arg(value_name = "CA/PROFILE", value_parser = split_profile)]
    profile: (String, String),
    /// DNS names, IP addresses or SPIFFE IDs to include in the certificate.
    #[arg(value_name = "NAME", required_unless_present = "csr")]
    names: Vec<String>,
    /// Lifetime of the certificate, such as 12h or 30d. Defaults to the profile's TTL.
    #[arg(long, value_name = "DURATION", value_parser = times::duration)]
    ttl: Option<Duration>,
    /// Sign this certificate signing request (CSR) instead of generating a key. The names are taken from the CSR.
    #[arg(long, value_name = "FILE")]
    csr: Option<PathBuf>,
    /// Output directory for tls.crt, ca.crt and, unless --csr is specified, tls.key.
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// Overwrite existing files.
    #[arg(long)]
    force: bool,
}

#[derive(Deserialize)]
struct Response {
    data: Issued,
}

#[derive(Deserialize)]
struct Issued {
    certificate: String,
    /// The root comes last.
    ca_chain: Vec<String>,
    private_key: Option<String>,
    serial_number: String,
    expiration: i64,
}

/// `conclave cert issue`.
///
/// # Errors
/// When the server refuses, or the files cannot be written.
pub async fn issue(args: IssueArgs, output: OutputFormat) -> Result<(), Failure> {
    let (operation, mut fields) = match &args.csr {
        Some(path) => ("sign", csr_fields(path, &args.names)?),
        None => ("issue", name_fields(&args.names)),
    };
    if let Some(ttl) = args.ttl {
        if ttl.as_secs() == 0 {
            return Err(Failure::new(Exit::Usage, "--ttl must be at least one second"));
        }
        fields["ttl"] = ttl.as_secs().to_string().into();
    }
    // The server returns the key only once, so the files are opened first.
    fs::create_dir_all(&args.dir).context(Exit::Configuration, args.dir.display())?;
    let key_file = args.csr.is_none().then(|| args.open("tls.key", 0o600)).transpose()?;
    let (chain_file, root_file) = (args.open("tls.crt", 0o644)?, args.open("ca.crt", 0o644)?);

    let mut issued = request(&args.profile, operation, &fields).await?;
    if let Some((file, key)) = key_file.zip(issued.private_key.map(Zeroizing::new)) {
        file.replace(Zeroizing::new([key.as_str(), "\n"].concat()).as_bytes())?;
    }
    root_file.replace((issued.ca_chain.pop().unwrap_or_default() + "\n").as_bytes())?;
    issued.ca_chain.insert(0, issued.certificate);
    chain_file.replace((issued.ca_chain.join("\n") + "\n").as_bytes())?;

    let expiry = OffsetDateTime::from_unix_timestamp(issued.expiration).ok();
    let expiry = expiry.and_then(|time| time.format(&Rfc3339).ok()).unwrap_or_default();
    let (serial, directory) = (issued.serial_number, args.dir.to_string_lossy());
    let files = if args.csr.is_some() { "tls.crt" } else { "tls.crt, tls.key" };
    let result = json!({ "serial_number": serial, "not_after": expiry, "directory": directory });
    output.show(&result, || {
        Text::lines([
            format!("Issued certificate {serial}, valid until {expiry}."),
            format!("Wrote {files} and ca.crt to {directory}."),
        ])
    })
}

impl IssueArgs {
    fn open(&self, name: &str, mode: u32) -> Result<PrivateFile, Failure> {
        let path = self.dir.join(name);
        if path.exists() && !self.force {
            let message = format!("{} already exists; use --force to overwrite it", path.display());
            return Err(Failure::new(Exit::Configuration, message));
        }
        PrivateFile::with_mode(&path, mode)
    }
}

fn split_profile(text: &str) -> Result<(String, String), &'static str> {
    let parts = text.rsplit_once('/').filter(|(ca, profile)| !ca.is_empty() && !profile.is_empty());
    let (ca, profile) = parts.ok_or("expected a CA and a profile, such as internal/web")?;
    Ok((ca.to_owned(), profile.to_owned()))
}

fn name_fields(names: &[String]) -> Value {
    let (uris, hosts): (Vec<&str>, Vec<&str>) =
        names.iter().map(String::as_str).partition(|name| name.contains("://"));
    let (addresses, domains): (Vec<&str>, Vec<&str>) =
        hosts.into_iter().partition(|name| name.parse::<IpAddr>().is_ok());
    json!({
        "common_name": domains.first(),
        "alt_names": domains.join(","),
        "ip_sans": addresses.join(","),
        "uri_sans": uris.join(","),
        "private_key_format": "pkcs8",
    })
}

fn csr_fields(path: &Path, names: &[String]) -> Result<Value, Failure> {
    let csr = read_csr(path)?;
    let alternative = csr.alternative_names.names.iter().map(SubjectName::value);
    let present: Vec<String> = alternative.chain(csr.subject.common_name()).collect();
    let is_missing = |name: &&String| !present.iter().any(|other| other.eq_ignore_ascii_case(name));
    if let Some(name) = names.iter().find(is_missing) {
        let message =
            format!("{} does not include {name}; add the name to the CSR", path.display());
        return Err(Failure::new(Exit::Usage, message));
    }
    Ok(json!({ "csr": csr.to_pem() }))
}

/// `operation` is both the name of the route and the privilege that it requires.
async fn request(
    (ca, profile): &(String, String),
    operation: &str,
    fields: &Value,
) -> Result<Issued, Failure> {
    let (api, token) = session().await?;
    let path = format!("/v1/{}/{operation}/{}", escape_segment(ca), escape_segment(profile));
    let request = ClientRequest::new(Method::POST, path)
        .header("x-vault-namespace", api.account())
        .body("application/json", fields.to_string().into_bytes().into());
    let response = api.send(Caller::Bearer(&token.to_base64()), request).await?;
    // Only the administrator gets status 404 for a CA that does not exist.
    let is_missing = response.status == StatusCode::FORBIDDEN
        && response.to_failure().message.contains(NO_MOUNT);
    match if is_missing { StatusCode::NOT_FOUND } else { response.status } {
        StatusCode::FORBIDDEN => Err(Failure::new(
            Exit::Forbidden,
            format!(
                "permission denied: log in as a host that has the {operation} privilege on profile \
                 {ca}/{profile}"
            ),
        )),
        StatusCode::NOT_FOUND => Err(Failure::new(
            Exit::NotFound,
            format!("CA {ca} not found; run `conclave cert ca list` to see the available CAs"),
        )),
        // In Vault's API, a profile is called a role.
        StatusCode::BAD_REQUEST => {
            let Failure { exit, message } = response.to_failure();
            let message = message.replace("unknown role", "unknown profile");
            Err(Failure::new(exit, message.replace("this role", "this profile")))
        }
        _ => Ok(parse_response::<Response>(&response.success()?)?.data),
    }
}
