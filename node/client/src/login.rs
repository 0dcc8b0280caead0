//! `init`, `login`, `logout`, `whoami` and `authenticate`: choose a server, log in and out, get access tokens.

use std::path::PathBuf;

use clap::Args;
use conclave_api_types::authn::WhoAmI;
use conclave_common::exit::{Context, Exit, Failure};
use reqwest::Method;
use serde_json::json;
use zeroize::Zeroizing;

use super::api::{HttpsClient, check_url, parse_response};
use super::authn::AuthnType;
use super::conjurrc::Conjurrc;
use super::device_login::{self, OidcArgs, ProviderLogin};
use super::session::{self, session};
use super::settings::{Settings, conjurrc_path, replace_private_file};
use super::{browser_login, input, netrc};
use crate::environment::ClientEnvironment;
use crate::output::{self, OutputFormat};

/// Arguments of `init`.
#[derive(Debug, Args)]
pub struct InitArgs {
    /// URL of the server or its load balancer, https://…
    #[arg(short, long)]
    url: String,
    /// Name of the account.
    #[arg(short, long)]
    account: String,
    /// PEM file with the root certificate of the cluster; by default, the system's root certificates are trusted.
    #[arg(short, long, value_name = "FILE")]
    ca_cert: Option<PathBuf>,
    /// Overwrite an existing .conjurrc.
    #[arg(long)]
    force: bool,
}

/// Arguments of `login`.
#[derive(Debug, Args)]
pub struct LoginArgs {
    /// Login: `alice` for a user, `host/app` for a host; prompted for by default.
    #[arg(short = 'i', long = "id", value_name = "LOGIN")]
    login: Option<String>,
    /// Read the password or API key from this file (`-` for standard input) instead of prompting for it.
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    #[command(flatten)]
    oidc: OidcArgs,
}

/// Arguments of `authenticate`.
#[derive(Debug, Args)]
pub struct AuthenticateArgs {
    /// Print the complete Authorization header, for `curl -H`.
    #[arg(short = 'H', long)]
    header: bool,
}

/// `conclave init`: writes `.conjurrc`.
///
/// # Errors
/// When the file exists already, or cannot be written.
pub fn init(args: InitArgs, output: OutputFormat) -> Result<(), Failure> {
    let path = conjurrc_path(&ClientEnvironment::read())?;
    if path.exists() && !args.force {
        return Err(Failure::new(
            Exit::Configuration,
            format!("{} exists already; pass --force to overwrite it", path.display()),
        ));
    }
    check_url(&args.url)?;
    let cert_file = match &args.ca_cert {
        Some(file) => {
            let file = std::fs::canonicalize(file).context(Exit::Configuration, file.display())?;
            Some(file.to_string_lossy().into_owned())
        }
        None => None,
    };
    // Building the client validates the root certificates before the file is written.
    HttpsClient::new(&args.url, &args.account, args.ca_cert.as_deref())?;
    let file = Conjurrc {
        account: Some(args.account),
        appliance_url: Some(args.url.trim_end_matches('/').to_owned()),
        cert_file,
        ..Conjurrc::default()
    };
    replace_private_file(&path, file.to_text().as_bytes())?;
    output.show(&json!({ "conjurrc": path }), || format!("Wrote {}", path.display()))
}

/// `conclave login`: exchanges a password or API key for the API key and saves it; or logs in at an OpenID
/// provider and saves the access token.
///
/// # Errors
/// When the server refuses, or the login cannot be saved.
pub async fn login(args: LoginArgs, output: OutputFormat) -> Result<(), Failure> {
    let settings = Settings::load(&ClientEnvironment::read())?;
    if settings.credential_storage.as_deref() == Some("none") {
        return Err(Failure::new(
            Exit::Configuration,
            "credential_storage is none, so the login cannot be saved; set CONJUR_AUTHN_LOGIN and \
             CONJUR_AUTHN_API_KEY instead",
        ));
    }
    let at_provider = args.oidc.login().or_else(|| {
        let is_usual = settings.authn.kind == AuthnType::Oidc
            && args.login.is_none()
            && args.password_file.is_none();
        is_usual.then(|| ProviderLogin::Browser(settings.authn.service.clone()))
    });
    if let Some(login) = at_provider {
        return login_at_provider(&login, &settings, output).await;
    }
    let login = match args.login {
        Some(login) => login,
        None => input::read_line("Login: ")?,
    };
    let prompt = format!("Password or API key of {login}: ");
    let password = input::read_secret_line(args.password_file.as_deref(), &prompt)?;
    let api = session::api(&settings)?;
    let api_key = api.login_at(&settings.authn.route(&login), &login, &password).await?;
    let entry = netrc::NetrcEntry { login, api_key };
    save_login(&settings, &entry)?;
    output
        .show(&json!({ "login": entry.login, "netrc": settings.netrc }), || "Logged in".to_owned())
}

fn save_login(settings: &Settings, entry: &netrc::NetrcEntry) -> Result<(), Failure> {
    let text = netrc::set_entry(&netrc::read(&settings.netrc)?, &settings.own_machines(), entry);
    netrc::write(&settings.netrc, &text)
}

async fn login_at_provider(
    login: &ProviderLogin,
    settings: &Settings,
    output: OutputFormat,
) -> Result<(), Failure> {
    let api = session::api(settings)?;
    // Write to standard error, because standard output may be JSON.
    let say = |line: &str| output::print_note(line);
    let token = match login {
        ProviderLogin::Browser(service) => browser_login::log_in(&api, service, say).await?,
        ProviderLogin::Device(device) => device_login::log_in(&api, device, say).await?,
    };
    let answer = api.call(&token, Method::GET, "/whoami", &[], None).await?;
    let login = parse_response::<WhoAmI>(&answer)?.username;
    let api_key = token.json.clone();
    save_login(settings, &netrc::NetrcEntry { login: netrc::TOKEN_LOGIN.to_owned(), api_key })?;
    output.show(&json!({ "login": login, "netrc": settings.netrc }), || {
        format!("Logged in as {login}, until the access token expires")
    })
}

/// `conclave logout`: removes the saved login.
///
/// # Errors
/// When the file cannot be written.
pub fn logout(output: OutputFormat) -> Result<(), Failure> {
    let settings = Settings::load(&ClientEnvironment::read())?;
    let before = netrc::read(&settings.netrc)?;
    let known = netrc::has_entry(&before, &settings.machines());
    if known {
        let own = settings.own_machines();
        // If several saved logins apply, remove only the one that is used.
        let machines = if netrc::has_entry(&before, &own) { own } else { settings.machines() };
        netrc::write(&settings.netrc, &netrc::remove_entries(&before, &machines))?;
    }
    output.show(&json!({ "logged_out": known }), || {
        if known { "Logged out" } else { "Was not logged in" }.to_owned()
    })
}

/// `conclave whoami`.
///
/// # Errors
/// When not logged in, or the server refuses.
pub async fn whoami(output: OutputFormat) -> Result<(), Failure> {
    let (api, token) = session().await?;
    let answer = api.call(&token, Method::GET, "/whoami", &[], None).await?;
    output::show_document(&answer, output, |document| {
        format!(
            "{} in account {}",
            document["username"].as_str().unwrap_or("?"),
            document["account"].as_str().unwrap_or("?")
        )
    })
}

/// `conclave authenticate`: prints an access token.
///
/// # Errors
/// When not logged in, or the server refuses.
pub async fn authenticate(args: AuthenticateArgs, output: OutputFormat) -> Result<(), Failure> {
    let (_, token) = session().await?;
    if args.header {
        let header = Zeroizing::new(format!("Authorization: {}", token.header().as_str()));
        return match output {
            OutputFormat::Text => output::print_verbatim_line(header.as_bytes()),
            OutputFormat::Json => output.show(&json!({ "header": *header }), String::new),
        };
    }
    output::print_verbatim_line(token.json.as_bytes())
}
