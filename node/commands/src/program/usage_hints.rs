//! Adds a remedy to the usage errors that users of other secrets managers commonly run into.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Command, Error};

use super::tree;

/// The commands that the client does not have, each after its parent.
const OF_SERVER: [(&str, &str); 18] = [
    ("", "server"),
    ("", "dev"),
    ("", "unseal"),
    ("", "restore"),
    ("", "man-pages"),
    ("cluster", "init"),
    ("cluster", "join"),
    ("cluster", "recover"),
    ("cluster", "unseal"),
    ("config", "check"),
    ("config", "apply"),
    ("keys", "rotate-all"),
    ("keys", "rewrap"),
    ("keys", "recovery"),
    ("backup", "verify"),
    ("backup", "rehearse"),
    ("backup", "key"),
    ("backup", "restore"),
];

/// Words that name a task but no command, with the noun after which they have that meaning, if it matters.
const GUESSES: [(Option<&str>, &[&str], &str); 10] = [
    (None, &["share", "permit", "allow"], "to give access, run `conclave grant ROLE FOLDER/`"),
    (None, &["unshare"], "to remove access, run `conclave revoke ROLE FOLDER/`"),
    (None, &["revert"], "to list the changes that you can revert, run `conclave undo`"),
    (None, &["log", "logs"], "to see who did what, run `conclave audit query [ID]`"),
    (None, &["exec", "env"], "to pass secrets to a program, run `conclave run --from FOLDER CMD`"),
    (Some(""), &["kv", "folder"], "to work with secrets and folders, run `conclave secret`"),
    (Some("secret"), &["edit", "update", "write", "rotate"], "run `conclave secret set ID`"),
    (Some("policy"), &["apply"], "run `conclave policy load`, `update` or `replace`"),
    (
        Some("policy"),
        &["check", "validate"],
        "to check a file, use `conclave policy load --dry-run`",
    ),
    (Some("audit"), &["list", "show"], "to search the trail, run `conclave audit query [ID]`"),
];

/// The most commands that a suggestion names.
const SUGGESTIONS_MAX: usize = 4;

/// `error` is the result of parsing `args` with `definition`.
pub(crate) fn add(mut error: Error, definition: &Command, args: &[OsString]) -> Error {
    let words = tree::word_positions(args).map_while(|at| args[at].to_str());
    let mut words = words.peekable();
    let (mut path, mut command) = (Vec::new(), definition);
    while let Some(child) = words.peek().and_then(|word| command.find_subcommand(word)) {
        path.push(child.get_name());
        command = child;
        words.next();
    }
    let rejected = error.get(ContextKind::InvalidArg).or(error.get(ContextKind::InvalidSubcommand));
    let rejected =
        if let Some(ContextValue::String(word)) = rejected { word.clone() } else { String::new() };
    let has = |name| command.get_arguments().any(|option| option.get_long() == Some(name));
    let (has_out, has_format) = (has("out"), has("format"));
    let is_output = rejected.starts_with("--output ") || rejected.starts_with("-o ") && !has_out;
    let hints = match (error.kind(), &path[..]) {
        (ErrorKind::UnknownArgument, ["secret", "set" | "create"]) => {
            // The argument may be a secret, even if it looks like an option.
            error.remove(ContextKind::InvalidArg);
            vec![
                "specify the value with --file FILE or --value=VALUE, or omit it to be prompted"
                    .into(),
            ]
        }
        (ErrorKind::UnknownArgument, ["group", "create"]) if !rejected.starts_with('-') => {
            vec!["to add a member, run `conclave group add-member GROUP ROLE`".into()]
        }
        (ErrorKind::InvalidValue, _) if has_format && is_output => {
            vec!["for formats other than text and JSON, use --format".into()]
        }
        (ErrorKind::InvalidValue, _) if has_out && rejected.starts_with("-o ") => {
            vec!["to write to a file, use --out".into()]
        }
        (ErrorKind::InvalidSubcommand, _) => {
            let next = words.nth(1);
            let mut hints = Vec::from_iter(for_unknown_command(definition, &path, &rejected, next));
            if !hints.is_empty() {
                error.remove(ContextKind::SuggestedSubcommand);
            }
            if !path.is_empty() {
                let verbs: Vec<_> =
                    tree::visible(command).into_iter().map(Command::get_name).collect();
                hints.push(format!("`conclave {}` has: {}", path.join(" "), verbs.join(", ")));
            }
            hints
        }
        _ => Vec::new(),
    };
    if !hints.is_empty() {
        let hints = hints.into_iter().map(Into::into).collect();
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(hints));
    }
    error
}

/// What the user probably meant by the unknown `word` after `path`. `next` is the word that follows it.
fn for_unknown_command(
    root: &Command,
    path: &[&str],
    word: &str,
    next: Option<&str>,
) -> Option<String> {
    let noun = path.last().copied().unwrap_or_default();
    if root.find_subcommand("server").is_none() && OF_SERVER.contains(&(noun, word)) {
        return Some("this program is only the client; use the server's program, on a node".into());
    }
    let guess = GUESSES
        .iter()
        .find(|(after, words, _)| after.is_none_or(|after| after == noun) && words.contains(&word));
    if let Some((.., hint)) = guess {
        return Some((*hint).to_owned());
    }
    let named = |parent: &Command, word: &str| {
        let child = parent.find_subcommand(word).filter(|child| !child.is_hide_set());
        child.map(|child| child.get_name().to_owned())
    };
    let found = if path.is_empty() {
        // A verb without its noun, or before it.
        let nouns = next.and_then(|next| root.find_subcommand(next));
        let nouns = nouns.map_or_else(|| tree::visible(root), |noun| vec![noun]);
        let with_verb =
            |noun: &Command| Some(format!("{} {}", noun.get_name(), named(noun, word)?));
        nouns.into_iter().filter_map(with_verb).take(SUGGESTIONS_MAX).collect()
    } else {
        Vec::from_iter(named(root, word))
    };
    let found: Vec<_> = found.iter().map(|command| format!("`conclave {command}`")).collect();
    (!found.is_empty()).then(|| format!("try {}", found.join(" or ")))
}
