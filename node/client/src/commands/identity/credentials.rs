//! `user rotate-api-key|change-password` and `host rotate-api-key`: replace API keys and passwords.

use std::path::PathBuf;

use clap::Args;
use conclave_api_types::authn::WhoAmI;
use conclave_common::exit::{Exit, Failure};
use conclave_domain::model::derived::{Kind, Source};
use reqwest::Method;
use serde_json::json;
use zeroize::Zeroizing;

use crate::api::{Caller, ClientRequest, HttpsClient, escape_segment, parse_response};
use crate::args::ids::FullId;
use crate::commands::login::session_key::is_session_key;
use crate::config::netrc;
use crate::config::settings::{PrivateFile, Settings};
use crate::environment::ClientEnvironment;
use crate::routes::lookup::host_name;
use crate::session;
use crate::terminal::input;
use crate::terminal::output::{self, OutputFormat};

/// Arguments of `rotate-api-key`.
#[derive(Debug, Args)]
pub struct RotateArgs {
    /// ID of the user or host. Defaults to the logged-in role.
    id: Option<String>,
    /// Alternative to the ID argument.
    #[arg(short = 'i', long = "id", value_name = "ID", conflicts_with = "id")]
    id_option: Option<String>,
    /// Write the new key to this file (mode 0600) instead of standard output.
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
}

/// Arguments of `user change-password`.
#[derive(Debug, Args)]
pub struct ChangePasswordArgs {
    /// Read the new password from this file (`-` for standard input) instead of prompting for it.
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
}

pub(crate) async fn rotate(
    kind: &str,
    args: RotateArgs,
    output: OutputFormat,
) -> Result<(), Failure> {
    let environment = ClientEnvironment::read();
    let settings = Settings::load(&environment)?;
    let from_environment = environment.login.is_some();
    let entry = session::credentials(environment, &settings)?;
    let api = session::api(&settings)?;
    let own_login = own_login(&settings, &api, &entry).await?;
    let me = id_of_login(api.account(), &own_login);
    let target = match args.id.as_ref().or(args.id_option.as_ref()) {
        Some(id) if kind == "host" => {
            FullId::parse(api.account(), Some(kind), host_name(id).await?)?
        }
        Some(id) => FullId::parse(api.account(), Some(kind), id)?,
        None if me.kind == kind => me.clone(),
        None => {
            return Err(Failure::new(
                Exit::Usage,
                format!(
                    "you are logged in as {}, which is not a {kind}; specify the ID of a {kind}",
                    entry.login
                ),
            ));
        }
    };
    let path = format!("/authn/{}/api_key", escape_segment(api.account()));
    let ask = ClientRequest::new(Method::PUT, path);
    // Nobody else has the new key, so make sure that it can be written before it is created.
    let key_file = args.key_file.as_deref().map(PrivateFile::open).transpose()?;
    let key = if target == me {
        require_api_key(&entry)?;
        // To rotate its own key, a role must authenticate with the key; a token is not enough.
        let caller = Caller::Basic(&own_login, &entry.api_key);
        api.send(caller, ask).await?.success()?
    } else {
        let route = settings.authn.route(&entry.login);
        let token = api.authenticate_at(&route, &entry.login, &entry.api_key).await?;
        let ask = ask.query("role", &target.to_string());
        api.send(Caller::Token(&token), ask).await?.success()?
    };
    let key = Zeroizing::new(String::from_utf8_lossy(&key).into_owned());
    // Output the key before anything else can fail, because the old one is invalid now.
    let written = match key_file {
        Some(file) => file.replace(Zeroizing::new(format!("{}\n", key.as_str())).as_bytes()),
        None => match output {
            OutputFormat::Text => output::print_verbatim_line(key.as_bytes()),
            OutputFormat::Json => output
                .show(&json!({ "role": target.to_string(), "api_key": key.as_str() }), String::new),
        },
    };
    if target == me && !from_environment {
        update_saved_key(&settings, &api, &entry.login, &key)?;
    }
    written?;
    if output == OutputFormat::Text {
        print_derived_credentials(kind == "host");
    }
    match &args.key_file {
        Some(file) => output.show(&json!({ "role": target.to_string(), "key_file": file }), || {
            format!("Wrote the new API key of {target} to {}", file.display())
        }),
        None => Ok(()),
    }
}

fn require_api_key(entry: &netrc::NetrcEntry) -> Result<(), Failure> {
    if !is_session_key(&entry.api_key) {
        return Ok(());
    }
    let message = "a session key cannot change your own password or API key; change the password on the Account page of the console, or ask an administrator to rotate the key";
    Err(Failure::new(Exit::Unauthenticated, message))
}

/// Tells someone who replaces a leaked key what else they must revoke.
fn print_derived_credentials(is_host: bool) {
    let names = |ends: bool| {
        let kinds = Kind::ALL.into_iter().filter(|kind| is_host || !kind.is_for_hosts());
        let kinds = kinds.filter(|kind| kind.ends_with(Source::ApiKey) == ends);
        kinds.map(Kind::plural).collect::<Vec<_>>().join(", ")
    };
    output::print_note(format_args!("Revoked with the old key: {}.", names(true)));
    output::print_note(format_args!("Not revoked: {}.", names(false)));
    output::print_note(format_args!(
        "Exception: a database lease that ends with its Vault token is revoked too."
    ));
}

/// The login of the role itself. A name in a directory can differ from it.
async fn own_login(
    settings: &Settings,
    api: &HttpsClient,
    entry: &netrc::NetrcEntry,
) -> Result<String, Failure> {
    let route = settings.authn.route(&entry.login);
    if route == "authn" {
        return Ok(entry.login.clone());
    }
    let token = api.authenticate_at(&route, &entry.login, &entry.api_key).await?;
    let answer =
        api.send(Caller::Token(&token), ClientRequest::new(Method::GET, "/whoami")).await?;
    let identity: WhoAmI = parse_response(&answer.success()?)?;
    Ok(identity.username)
}

/// Updates the saved login with the new key, so that the user stays logged in.
fn update_saved_key(
    settings: &Settings,
    api: &HttpsClient,
    login: &str,
    key: &str,
) -> Result<(), Failure> {
    let before = netrc::read(settings.netrc_path()?)?;
    let mut machines = settings.own_machines();
    if !netrc::has_entry(&before, &machines) {
        machines = settings.machines();
    }
    let known =
        netrc::has_entry(&before, &machines).then(|| netrc::find(&before, &machines)).flatten();
    if known.is_none_or(|known| known.login != login) {
        return Ok(());
    }
    let entry =
        netrc::NetrcEntry { login: login.to_owned(), api_key: Zeroizing::new(key.to_owned()) };
    netrc::write(settings.netrc_path()?, &netrc::set_entry(&before, &machines, &entry)).map_err(
        |failure| {
            Failure::new(
                failure.exit,
                format!(
                    "the API key of {login} in account {} was rotated, but the saved login could \
                     not be updated: {failure}; log in with the new key",
                    api.account()
                ),
            )
        },
    )
}

pub(crate) async fn change_password(
    args: &ChangePasswordArgs,
    output: OutputFormat,
) -> Result<(), Failure> {
    let environment = ClientEnvironment::read();
    let settings = Settings::load(&environment)?;
    let entry = session::credentials(environment, &settings)?;
    require_api_key(&entry)?;
    let api = session::api(&settings)?;
    let prompt = format!("New password for {}: ", entry.login);
    let password = input::read_new_secret_line(args.password_file.as_deref(), &prompt)?;
    let path = format!("/authn/{}/password", escape_segment(api.account()));
    let ask =
        ClientRequest::new(Method::PUT, path).bytes(Zeroizing::new(password.as_bytes().to_vec()));
    let own_login = own_login(&settings, &api, &entry).await?;
    api.send(Caller::Basic(&own_login, &entry.api_key), ask).await?.success()?;
    output.show(&json!({ "login": entry.login, "password_changed": true }), || {
        "Password changed".to_owned()
    })
}

/// The role id of a login: `host/app` is the host `app`, `alice` is the user `alice`.
fn id_of_login(account: &str, login: &str) -> FullId {
    let (kind, identifier) = login.split_once('/').unwrap_or(("user", login));
    FullId { account: account.to_owned(), kind: kind.to_owned(), identifier: identifier.to_owned() }
}
