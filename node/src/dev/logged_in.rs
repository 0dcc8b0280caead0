//! Runs the command of `--run` with the environment variables of Conjur clients.

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitStatus;

use conclave_common::exit::{Context, Exit, Failure};
use tokio::process::Command;

pub(crate) struct Login<'a> {
    pub(crate) url: &'a str,
    pub(crate) account: &'a str,
    pub(crate) name: &'a str,
    pub(crate) api_key: &'a str,
    pub(crate) cert_file: &'a Path,
}

pub(crate) async fn run_logged_in(
    argv: &[OsString],
    login: &Login<'_>,
    adjust: impl FnOnce(&mut Command),
) -> Result<ExitStatus, Failure> {
    let mut command = Command::new(&argv[0]);
    command
        .args(&argv[1..])
        .env("CONJUR_APPLIANCE_URL", login.url)
        .env("CONJUR_ACCOUNT", login.account)
        .env("CONJUR_AUTHN_LOGIN", login.name)
        .env("CONJUR_AUTHN_API_KEY", login.api_key)
        .env("CONJUR_CERT_FILE", login.cert_file)
        .kill_on_drop(true);
    adjust(&mut command);
    let what = argv[0].to_string_lossy().into_owned();
    let mut child = command.spawn().map_err(|error| {
        let is_line = argv.len() == 1
            && what.contains(char::is_whitespace)
            && error.kind() == std::io::ErrorKind::NotFound;
        let how = if is_line {
            format!(
                ". The entire argument was interpreted as a program name. Remove the \
                 quotes: --run {what}, or use a shell: --run sh -c '{what}'"
            )
        } else {
            String::new()
        };
        Failure::new(Exit::Usage, format!("cannot run {what:?}: {error}{how}"))
    })?;
    child.wait().await.context(Exit::Failed, what)
}
