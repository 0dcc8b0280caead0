//! `init`: verifies the server's certificate and writes `.conjurrc`.

use std::path::{self, PathBuf};
use std::sync::Arc;

use clap::Args;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::types::digest::hex;
use conclave_x509::Certificate;
use serde_json::json;

use crate::api::tls::{IssuerRecorder, TrustedRoots};
use crate::api::{HttpsClient, check_url};
use crate::config::conjurrc::Conjurrc;
use crate::config::settings::{Settings, conjurrc_path, read_conjurrc, replace_private_file};
use crate::environment::ClientEnvironment;
use crate::terminal::input;
use crate::terminal::output::{OutputFormat, print_note};

/// Arguments of `init`.
#[derive(Debug, Args)]
pub struct InitArgs {
    /// HTTPS URL of the server or its load balancer.
    #[arg(short, long)]
    url: String,
    /// Name of the account.
    #[arg(short, long)]
    account: String,
    /// PEM file with the cluster's root CA certificate. Defaults to the system trust store.
    #[arg(short, long, value_name = "FILE")]
    ca_cert: Option<PathBuf>,
    /// Fetch the CA certificate from the server, and trust it after you confirm its fingerprint.
    #[arg(short, long, conflicts_with_all = ["ca_cert", "offline"])]
    self_signed: bool,
    /// With --self-signed, require this SHA-256 fingerprint instead of prompting.
    #[arg(long, value_name = "HEX", requires = "self_signed", conflicts_with_all = ["ca_cert", "offline"])]
    fingerprint: Option<String>,
    /// Type of the authenticator to log in with.
    #[arg(short = 't', long, value_name = "TYPE", value_parser = ["authn", "ldap", "oidc", "jwt"])]
    authn_type: Option<String>,
    /// Service ID of the authenticator, such as corp for authn-ldap/corp.
    #[arg(long, value_name = "ID")]
    service_id: Option<String>,
    /// Write the configuration without contacting the server.
    #[arg(long)]
    offline: bool,
    /// Overwrite an existing .conjurrc. Its netrc_path and credential_storage settings are preserved.
    #[arg(long)]
    force: bool,
}

/// `conclave init`.
///
/// # Errors
/// When the server's certificate is not trusted, or the file exists already or cannot be written.
pub async fn init(args: InitArgs, output: OutputFormat) -> Result<(), Failure> {
    if args.authn_type.as_ref().is_some_and(|name| name != "authn") != args.service_id.is_some() {
        let message = "--service-id and --authn-type ldap, oidc or jwt must be specified together";
        return Err(Failure::new(Exit::Usage, message));
    }
    let environment = ClientEnvironment::read();
    let path = conjurrc_path(&environment)?;
    if path.exists() && !args.force {
        let message = format!("{} already exists; use --force to overwrite it", path.display());
        return Err(Failure::new(Exit::Configuration, message));
    }
    let url = check_url(&args.url)?;
    if url.path_segments().and_then(|mut segments| segments.next()) == Some("ui") {
        let server = url.origin().ascii_serialization();
        let message = format!("{url} is the URL of the web console; use -u {server} instead");
        return Err(Failure::new(Exit::Usage, message));
    }
    // --force must also be able to replace a file that cannot be parsed.
    let previous = read_conjurrc(&path).unwrap_or_default();
    let mut file = Conjurrc {
        account: Some(args.account.clone()),
        appliance_url: Some(args.url.trim_end_matches('/').to_owned()),
        authn_type: args.authn_type.clone(),
        service_id: args.service_id.clone(),
        netrc_path: previous.netrc_path,
        credential_storage: previous.credential_storage,
        ..Conjurrc::default()
    };
    let cert_file = if args.self_signed {
        let issuer = fetch_issuer(&args).await?;
        verify_server(&args, TrustedRoots::Text(issuer.to_pem())).await?;
        confirm(&issuer, args.fingerprint.as_deref())?;
        let saved = path::absolute(path.with_added_extension("pem"))
            .context(Exit::Configuration, path.display())?;
        replace_private_file(&saved, issuer.to_pem().as_bytes())?;
        print_note(format!("Saved the CA certificate to {}.", saved.display()));
        print_note("If this CA is renewed or replaced, run this command again with --force.");
        Some(saved)
    } else if let Some(given) = &args.ca_cert {
        let given = std::fs::canonicalize(given).context(Exit::Configuration, given.display())?;
        verify_server(&args, TrustedRoots::File(given.clone())).await?;
        Some(given)
    } else {
        // Later commands may take the CA from the environment or from /etc/conjur.conf.
        let settings = Settings::with_conjurrc(&environment, file.clone());
        verify_server(&args, settings.map_or_default(|settings| settings.roots)).await?;
        None
    };
    file.cert_file = cert_file.map(|path| path.to_string_lossy().into_owned());
    replace_private_file(&path, file.to_text().as_bytes())?;
    output.show(&json!({ "conjurrc": path }), || format!("Wrote {}", path.display()))
}

/// An unreachable server causes only a warning, because provisioning scripts run `init` before they start it.
async fn verify_server(args: &InitArgs, roots: TrustedRoots) -> Result<(), Failure> {
    let api = match HttpsClient::new(&args.url, &args.account, roots) {
        Ok(api) if args.self_signed => api.with_ca_option("-c FILE"),
        Ok(api) => api.with_ca_option("-c FILE, or fetch it from the server with --self-signed"),
        Err(failure) if args.ca_cert.is_some() || args.self_signed => return Err(failure),
        // The file in CONJUR_CERT_FILE may not exist until the server has started.
        Err(failure) => {
            warn_unverified(&failure);
            return Ok(());
        }
    };
    if !args.offline
        && let Err(error) = api.probe().await
    {
        let failure = api.connection_failure(&error);
        if let Some(file) = args.ca_cert.as_ref().filter(|_| error.is_untrusted()) {
            let message = format!(
                "the server's certificate is not signed by a CA in {}; use the root CA \
                 certificate of this cluster, or replace -c with --self-signed",
                file.display()
            );
            return Err(Failure::new(Exit::Configuration, message));
        }
        if error.is_invalid_certificate() {
            return Err(Failure { exit: Exit::Configuration, ..failure });
        }
        warn_unverified(&failure);
    }
    Ok(())
}

fn warn_unverified(reason: &Failure) {
    print_note(format!("Warning: the server's certificate was not checked: {reason}"));
}

async fn fetch_issuer(args: &InitArgs) -> Result<Certificate, Failure> {
    let recorder = Arc::new(IssuerRecorder::default());
    let api = HttpsClient::with_tls(&args.url, &args.account, recorder.clone().config()?)?;
    match (api.probe().await, recorder.issuer()) {
        (_, Some(issuer)) => Ok(issuer.clone()),
        (Err(error), None) => Err(api.connection_failure(&error)),
        (Ok(()), None) => Err(Failure::new(Exit::Failed, "the server presented no certificate")),
    }
}

fn confirm(issuer: &Certificate, expected: Option<&str>) -> Result<(), Failure> {
    let fingerprint = hex(&issuer.fingerprint());
    if let Some(expected) = expected {
        if expected.replace(':', "").eq_ignore_ascii_case(&fingerprint) {
            return Ok(());
        }
        let message =
            format!("the server's CA has the fingerprint {fingerprint}, expected {expected}");
        return Err(Failure::new(Exit::Configuration, message));
    }
    print_note(Text::lines([
        "The server's certificate was issued by this CA:",
        &format!("  Subject:  {}", issuer.subject),
        &format!("  SHA-256:  {fingerprint}"),
        "To verify the fingerprint, run `conclave cluster cert show cluster-ca` on a node.",
    ]));
    let reply = input::read_line("Trust this CA? [y/N] ").unwrap_or_default();
    if matches!(reply.to_ascii_lowercase().as_str(), "y" | "yes") {
        return Ok(());
    }
    let message = "the CA was not confirmed; enter yes at the prompt, or specify --fingerprint";
    Err(Failure::new(Exit::Configuration, message))
}
