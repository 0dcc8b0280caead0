//! The `--reason` option of the commands that revoke a certificate.

use clap::ValueEnum;

/// The reasons of RFC 5280 that the server accepts.
#[derive(Clone, Copy, ValueEnum)]
#[value(rename_all = "camelCase")]
enum Reason {
    Unspecified = 0,
    KeyCompromise = 1,
    AffiliationChanged = 3,
    Superseded = 4,
    CessationOfOperation = 5,
    PrivilegeWithdrawn = 9,
}

pub(crate) fn help() -> String {
    format!("Revocation reason: {}", choices())
}

/// Converts a name to its code. A number is passed on for the server to validate.
pub(crate) fn parse(text: &str) -> Result<u8, String> {
    let named = Reason::from_str(&text.replace(['-', '_'], ""), true).map(|reason| reason as u8);
    named.or_else(|_| text.parse()).map_err(|_| format!("expected {}", choices()))
}

fn choices() -> String {
    let values = Reason::value_variants().iter().filter_map(Reason::to_possible_value);
    let names: Vec<String> = values.map(|value| value.get_name().to_owned()).collect();
    format!("{}, or the equivalent RFC 5280 code", names.join(", "))
}
