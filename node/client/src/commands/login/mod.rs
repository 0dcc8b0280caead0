//! `login`, `logout`, `whoami` and `authenticate`, also under the name `authn` of the classic Conjur CLI.

mod browser;
mod callback;
mod device;
pub(crate) mod password;
pub(crate) mod session_key;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use conclave_api_types::authn::{IssuedSessionKey, WhoAmI};
use conclave_common::exit::{Exit, Failure};
use reqwest::Method;
use serde_json::json;
use zeroize::Zeroizing;

use self::device::{OidcArgs, ProviderLogin};
use self::session_key::is_session_key;
use crate::api::{Caller, ClientRequest, body_text, escape_segment, parse_response};
use crate::config::authn::AuthnType;
use crate::config::netrc;
use crate::config::settings::Settings;
use crate::environment::ClientEnvironment;
use crate::session::{self, session};
use crate::terminal::input;
use crate::terminal::output::{self, OutputFormat, with_hint};

/// The login commands of the classic Conjur CLI.
#[derive(Debug, Subcommand)]
pub enum AuthnCommand {
    /// Log in and save the API key in .netrc.
    Login(Box<LoginArgs>),
    /// Remove the saved credentials, and revoke a session key.
    Logout(LogoutArgs),
    /// Print the current account and username as JSON.
    Whoami,
    /// Print a short-lived access token.
    Authenticate(AuthenticateArgs),
}

/// Arguments of `login`.
#[derive(Debug, Args)]
pub struct LoginArgs {
    /// Login name, such as `alice` for a user or `host/app` for a host. If omitted, you are prompted for it.
    #[arg(value_name = "LOGIN", conflicts_with_all = ["login", "oidc"])]
    name: Option<String>,
    /// Login name, as an alternative to the positional argument.
    #[arg(short = 'i', long = "id", short_alias = 'u', alias = "username", value_name = "LOGIN")]
    login: Option<String>,
    /// Password or API key. Other users can see it in the process list, so prefer the prompt or --password-file.
    #[arg(short, long, allow_hyphen_values = true, conflicts_with_all = ["password_file", "oidc"])]
    password: Option<String>,
    /// Read the password or API key from this file (`-` for standard input) instead of prompting for it.
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// The current code from your authenticator app. On a terminal, the command prompts for it if necessary.
    #[arg(long, value_name = "CODE", value_parser = password::parse_code)]
    totp: Option<String>,
    /// Log in through the web console in a browser on this machine. This saves a session key, which expires after
    /// 8 hours, instead of the API key.
    #[arg(long, conflicts_with_all = ["name", "login", "password", "password_file", "totp", "oidc"])]
    browser: bool,
    #[command(flatten)]
    oidc: OidcArgs,
}

/// Arguments of `logout`.
#[derive(Debug, Args)]
pub struct LogoutArgs {
    /// Remove a session key even if it cannot be revoked. Any copy of it then remains valid until it expires.
    #[arg(long)]
    force: bool,
}

/// Arguments of `authenticate`.
#[derive(Debug, Args)]
pub struct AuthenticateArgs {
    /// Print the token as an Authorization header, for use with `curl -H`.
    #[arg(short = 'H', long)]
    header: bool,
}

/// `conclave authn …`.
///
/// # Errors
/// As the command of the same name.
pub async fn authn(command: AuthnCommand, output: OutputFormat) -> Result<(), Failure> {
    match command {
        AuthnCommand::Login(args) => login(*args, output).await,
        AuthnCommand::Logout(args) => logout(args, output).await,
        AuthnCommand::Authenticate(args) => authenticate(args, output).await,
        AuthnCommand::Whoami => {
            let WhoAmI { account, username, .. } = identity().await?;
            output::print(json!({ "account": account, "username": username }).to_string())
        }
    }
}

/// Who is logged in, according to the server.
async fn identity() -> Result<WhoAmI, Failure> {
    parse_response(&session::get(|_| Ok("/whoami".to_owned())).await?)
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
    // Fail before asking for a password if the login cannot be saved.
    settings.netrc_path()?;
    if args.browser {
        return login_in_console(&settings, output).await;
    }
    let (name, password) = (args.name.or(args.login), args.password.map(Zeroizing::new));
    let at_provider = args.oidc.login().or_else(|| {
        let is_usual = settings.authn.kind == AuthnType::Oidc
            && name.is_none()
            && password.is_none()
            && args.password_file.is_none();
        is_usual.then(|| ProviderLogin::Browser(settings.authn.service.clone()))
    });
    if let Some(login) = at_provider {
        return login_at_provider(&login, &settings, output).await;
    }
    let login = match name {
        Some(login) => login,
        None => input::read_line("Login: ")?,
    };
    let prompt = format!("Password or API key for {login}: ");
    let password = match password {
        Some(password) => password,
        None => input::read_secret_line(args.password_file.as_deref(), &prompt)?,
    };
    let api = session::api(&settings)?;
    let path = format!("/{}/{}/login", settings.authn.route(&login), escape_segment(api.account()));
    let (request, caller) =
        (ClientRequest::new(Method::GET, path), Caller::Basic(&login, &password));
    let api_key = body_text(&password::send(&api, request, caller, args.totp.as_deref()).await?)?;
    let entry = netrc::NetrcEntry { login, api_key };
    save_login(&settings, &entry).await?;
    output
        .show(&json!({ "login": entry.login, "netrc": settings.netrc }), || "Logged in".to_owned())
}

async fn login_in_console(settings: &Settings, output: OutputFormat) -> Result<(), Failure> {
    save_session_key(settings, session_key::obtain(&session::api(settings)?).await?, output).await
}

pub(crate) async fn save_session_key(
    settings: &Settings,
    IssuedSessionKey { login, session_key, expires_at }: IssuedSessionKey,
    output: OutputFormat,
) -> Result<(), Failure> {
    let entry = netrc::NetrcEntry { login, api_key: session_key.0 };
    save_login(settings, &entry).await?;
    output.show(
        &json!({ "login": entry.login, "netrc": settings.netrc, "expires_at": expires_at }),
        || format!("Logged in as {} until {expires_at}", entry.login),
    )
}

/// Revokes the session key that a file has for these machines, if it has one.
async fn revoke_saved(settings: &Settings, text: &str, machines: &[String]) -> Result<(), Failure> {
    let saved = netrc::has_entry(text, machines).then(|| netrc::find(text, machines)).flatten();
    match saved.filter(|entry| is_session_key(&entry.api_key)) {
        Some(entry) => session_key::revoke(settings, &entry).await,
        None => Ok(()),
    }
}

fn warn_about_unrevoked_key(failure: &Failure) {
    output::print_note(format_args!(
        "Warning: any copy of the removed session key remains valid until it expires, because it could not be \
         revoked: {failure}"
    ));
}

async fn save_login(settings: &Settings, entry: &netrc::NetrcEntry) -> Result<(), Failure> {
    let (before, machines) = (netrc::read(settings.netrc_path()?)?, settings.own_machines());
    netrc::write(settings.netrc_path()?, &netrc::set_entry(&before, &machines, entry))?;
    if let Err(failure) = revoke_saved(settings, &before, &machines).await {
        warn_about_unrevoked_key(&failure);
    }
    warn_about_overrides(settings, "commands will not use this login");
    Ok(())
}

fn warn_about_overrides(settings: &Settings, consequence: &str) {
    let names = ClientEnvironment::read().login_overrides(settings.authn.kind == AuthnType::Jwt);
    if !names.is_empty() {
        output::print_note(format_args!(
            "Warning: {consequence}, because credentials in the environment take precedence. To \
             remove them, run: unset {}",
            names.join(" ")
        ));
    }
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
        ProviderLogin::Browser(service) => browser::log_in(&api, service, say).await?,
        ProviderLogin::Device(device) => device::log_in(&api, device, say).await?,
    };
    let answer = api.call(&token, Method::GET, "/whoami", &[], None).await?;
    let login = parse_response::<WhoAmI>(&answer)?.username;
    let api_key = token.json.clone();
    save_login(settings, &netrc::NetrcEntry { login: netrc::TOKEN_LOGIN.to_owned(), api_key })
        .await?;
    output.show(&json!({ "login": login, "netrc": settings.netrc }), || {
        format!("Logged in as {login}. The login is valid until the access token expires.")
    })
}

/// `conclave logout`: removes the saved login.
///
/// # Errors
/// When a session key cannot be revoked, or the file cannot be written.
pub async fn logout(args: LogoutArgs, output: OutputFormat) -> Result<(), Failure> {
    let settings = Settings::load(&ClientEnvironment::read())?;
    let before = netrc::read(settings.netrc_path()?)?;
    let known = netrc::has_entry(&before, &settings.machines());
    if known {
        let own = settings.own_machines();
        // If several saved logins apply, remove only the one that is used.
        let machines = if netrc::has_entry(&before, &own) { own } else { settings.machines() };
        match revoke_saved(&settings, &before, &machines).await {
            Ok(()) => {}
            Err(failure) if args.force => warn_about_unrevoked_key(&failure),
            Err(failure) => {
                let hint = "You are still logged in, because the session key could not be revoked. Try again, or \
                            pass --force to remove it anyway.";
                return Err(with_hint(&failure, hint));
            }
        }
        // The file may have changed while the server was asked.
        let current = netrc::read(settings.netrc_path()?)?;
        netrc::write(settings.netrc_path()?, &netrc::remove_entries(&current, &machines))?;
    }
    warn_about_overrides(&settings, "logging out has no effect in this shell");
    output.show(&json!({ "logged_out": known }), || {
        if known { "Logged out" } else { "Not logged in" }.to_owned()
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
