//! Adds a remedy to the usage errors that users of other secrets managers commonly run into.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Command, Error};

/// The commands that the client does not have, each after its parent.
const OF_SERVER: [(&str, &str); 16] = [
    ("", "server"),
    ("", "dev"),
    ("", "unseal"),
    ("", "restore"),
    ("", "man-pages"),
    ("cluster", "init"),
    ("cluster", "join"),
    ("cluster", "recover"),
    ("config", "check"),
    ("config", "apply"),
    ("keys", "rotate-all"),
    ("keys", "rewrap"),
    ("keys", "recovery"),
    ("backup", "verify"),
    ("backup", "rehearse"),
    ("backup", "key"),
];

/// `error` is the result of parsing `args` with `definition`.
pub(crate) fn add(mut error: Error, definition: Command, args: &[OsString]) -> Error {
    let is_client = definition.find_subcommand("server").is_none();
    let Ok(matches) = definition.ignore_errors(true).try_get_matches_from(args) else {
        return error;
    };
    let (command, action) = matches
        .subcommand()
        .map_or(("", None), |(name, arguments)| (name, arguments.subcommand_name()));
    let rejected = error.get(ContextKind::InvalidArg).or(error.get(ContextKind::InvalidSubcommand));
    let rejected = if let Some(ContextValue::String(word)) = rejected { word.as_str() } else { "" };
    let hint = match (error.kind(), command, action) {
        (ErrorKind::UnknownArgument, "variable", Some("set" | "create")) => {
            // The argument may be a secret, even if it looks like an option.
            error.remove(ContextKind::InvalidArg);
            "specify the value with --file FILE or --value=VALUE, or omit it to be prompted"
        }
        (ErrorKind::UnknownArgument, "variable", Some("list")) if !rejected.starts_with('-') => {
            "to filter the list, use --under BRANCH or --search TEXT"
        }
        (ErrorKind::InvalidSubcommand, "variable", _) if ["remove", "rm"].contains(&rejected) => {
            error.remove(ContextKind::SuggestedSubcommand);
            "to delete a secret, run `conclave variable delete ID`"
        }
        (ErrorKind::InvalidSubcommand, "user", _) if rejected == "create" => {
            "to create a user, run `conclave user add NAME`"
        }
        (ErrorKind::InvalidSubcommand, "host", _) if ["create", "add"].contains(&rejected) => {
            "to create a host, run `conclave app add NAME`"
        }
        (ErrorKind::InvalidSubcommand, ..)
            if is_client && OF_SERVER.contains(&(command, rejected)) =>
        {
            error.remove(ContextKind::SuggestedSubcommand);
            "this program is only the client; use the server's program, on a node"
        }
        _ => return error,
    };
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![hint.into()]));
    error
}
