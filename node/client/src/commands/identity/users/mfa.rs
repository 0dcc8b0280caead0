//! `user enroll-totp`, `user factors` and `user reset-mfa`.

use std::io::IsTerminal;
use std::path::PathBuf;

use clap::Args;
use conclave_api_types::mfa::{CODE_INVALID, FactorAnswer, FactorList, FactorPrompt, ListedFactor};
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use reqwest::Method;
use serde_json::json;

use super::route;
use crate::api::{Caller, ClientRequest, escape_segment, parse_response};
use crate::args::ids::short;
use crate::commands::login::{self, password};
use crate::config::settings::Settings;
use crate::environment::ClientEnvironment;
use crate::session::{self, Session};
use crate::terminal::input;
use crate::terminal::output::{self, OutputFormat, print_note};

/// The light modules around a QR code.
const QUIET_ZONE: usize = 4;

/// Arguments of `user enroll-totp`.
#[derive(Debug, Args)]
pub struct EnrollArgs {
    /// Your login name. If omitted, the command prompts for it.
    login: Option<String>,
    /// Read the password from this file instead of prompting for it.
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// The current code from the app that this one replaces. On a terminal, the command prompts for it if necessary.
    #[arg(long, value_name = "CODE", value_parser = password::parse_code)]
    totp: Option<String>,
    /// A name for the device.
    #[arg(long)]
    name: Option<String>,
}

pub(super) async fn enroll_totp(args: EnrollArgs, output: OutputFormat) -> Result<(), Failure> {
    output::refuse_journal("the seed")?;
    let settings = Settings::load(&ClientEnvironment::read())?;
    settings.netrc_path()?;
    let api = session::api(&settings)?;
    let login = args.login.map_or_else(|| input::read_line("Login: "), Ok)?;
    let password =
        input::read_secret_line(args.password_file.as_deref(), &format!("Password for {login}: "))?;
    let path = format!("/authn/{}/enrollment", escape_segment(api.account()));
    let directory = (settings.authn.route(&login) != "authn").then_some(&settings.authn.service);
    let request = ClientRequest::new(Method::POST, &path).query_opt("ldap", directory);
    let body =
        password::send(&api, request, Caller::Basic(&login, &password), args.totp.as_deref())
            .await?;
    let FactorPrompt { ticket, enrollment, .. } = parse_response(&body)?;
    let enrollment =
        enrollment.ok_or_else(|| Failure::new(Exit::Failed, "the server did not return a seed"))?;
    print_note("Add this account to your authenticator app, and enter the code that it shows.");
    if std::io::stderr().is_terminal() {
        eprint!("{}", draw(&enrollment.qr_code.0));
    }
    print_note(enrollment.uri.0.as_str());
    let mut answer =
        FactorAnswer { ticket, totp: None, assertion: None, registration: None, name: args.name };
    let response = loop {
        answer.totp = Some(password::read_code("Code: ")?.into());
        let request = ClientRequest::new(Method::PUT, &path).json(&answer)?;
        let response = api.send(Caller::Anonymous, request).await?;
        if password::refusal(&response) != Some(CODE_INVALID) {
            break response;
        }
        print_note(format_args!("{CODE_INVALID}."));
    };
    let issued = parse_response(&response.success()?)?;
    print_note(
        "The app is enrolled. Your logins now require a code, and your API key is no longer accepted.",
    );
    login::save_session_key(&settings, issued, output).await
}

/// Draws two rows in each line, in black on white whatever the terminal's colors are.
fn draw(qr_code: &str) -> String {
    let rows: Vec<&[u8]> = qr_code.lines().map(str::as_bytes).collect();
    let is_dark = |x: usize, y: usize| {
        let row = rows.get(y.wrapping_sub(QUIET_ZONE));
        row.and_then(|row| row.get(x.wrapping_sub(QUIET_ZONE))) == Some(&b'1')
    };
    let size = rows.len() + 2 * QUIET_ZONE;
    let mut text = String::new();
    for y in (0..size).step_by(2) {
        text.push_str("\x1b[30;107m");
        text.extend((0..size).map(|x| match (is_dark(x, y), is_dark(x, y + 1)) {
            (true, true) => '█',
            (true, false) => '▀',
            (false, true) => '▄',
            (false, false) => ' ',
        }));
        text.push_str("\x1b[0m\n");
    }
    text
}

pub(super) async fn list(name: &str, output: OutputFormat) -> Result<(), Failure> {
    let session = Session::open().await?;
    let user = route::user_id(&session, name)?;
    let list: FactorList =
        route::send(&session, route::request(Method::GET, "factors", &user)).await?;
    if list.needs_reset {
        print_note(
            "The user cannot log in or enroll a factor until you run `conclave user reset-mfa`.",
        );
    }
    if list.codes_blocked {
        print_note("Codes are blocked for up to 15 minutes, because five wrong ones were entered.");
    }
    output.show(&list, || {
        if list.factors.is_empty() {
            let need = if list.required { ", but needs one" } else { "" };
            return Text::line(format_args!("{} has no second factor{need}.", short(&user)));
        }
        let row =
            |one: &ListedFactor| vec![one.kind.clone(), one.name.clone(), one.created_at.clone()];
        let head = ["KIND", "NAME", "ENROLLED"].map(str::to_owned).to_vec();
        Text::table(&std::iter::once(head).chain(list.factors.iter().map(row)).collect::<Vec<_>>())
    })
}

pub(super) async fn reset(name: &str, output: OutputFormat) -> Result<(), Failure> {
    let session = Session::open().await?;
    let user = route::user_id(&session, name)?;
    let request = route::request(Method::DELETE, "factors", &user);
    session.api.send(Caller::Token(&session.token), request).await?.success()?;
    output.show(&json!({ "role": user }), || {
        format!(
            "{} now has no second factor, and their sessions, tokens and invitation have ended. Anyone who knows the password can enroll a new factor.",
            short(&user)
        )
    })
}
