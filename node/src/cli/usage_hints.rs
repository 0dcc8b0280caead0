//! Adds a remedy to the usage errors that users of other secrets managers commonly run into.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Command, Error};

/// `error` is the result of parsing `args` with `definition`.
pub(super) fn add(mut error: Error, definition: Command, args: &[OsString]) -> Error {
    let Ok(matches) = definition.ignore_errors(true).try_get_matches_from(args) else {
        return error;
    };
    let Some((command, arguments)) = matches.subcommand() else { return error };
    let rejected = error.get(ContextKind::InvalidArg).or(error.get(ContextKind::InvalidSubcommand));
    let rejected = if let Some(ContextValue::String(word)) = rejected { word.as_str() } else { "" };
    let hint = match (error.kind(), command, arguments.subcommand_name()) {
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
        (ErrorKind::InvalidSubcommand, "user", _) if ["create", "add"].contains(&rejected) => {
            "to create a user, save `- !user NAME` in a file, and run `conclave policy load root FILE`"
        }
        (ErrorKind::InvalidSubcommand, "host", _) if ["create", "add"].contains(&rejected) => {
            "to create a host, run `conclave app add NAME`"
        }
        _ => return error,
    };
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![hint.into()]));
    error
}
