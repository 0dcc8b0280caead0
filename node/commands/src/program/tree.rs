//! The command tree that users see. It is derived from the declared commands, which keep their released spellings.
//!
//! The help, the completion scripts and the man pages all show this tree. A command line is checked against it, and then
//! [`declared_spelling`] translates it for the parsers of the declared commands.

use std::ffi::OsString;

use clap::{Arg, ArgMatches, Command, value_parser};
use conclave_client::terminal::output::OutputFormat;

/// The visible place of a command: its parents, its name there, and its declared path, which stays hidden.
const PLACES: [(&[&str], &str, &[&str]); 16] = [
    (&[], "migrate", &["import"]),
    (&["user"], "pubkeys", &["pubkeys", "show"]),
    (&["user"], "ldap-sync", &["ldap-sync"]),
    (&["app"], "hostfactory", &["hostfactory"]),
    (&["policy"], "diff", &["diff"]),
    (&["policy"], "check-access", &["check"]),
    (&["policy"], "role", &["role"]),
    (&["policy"], "resource", &["resource"]),
    (&["policy", "resource"], "list", &["list"]),
    (&["cert"], "mesh", &["mesh"]),
    (&["cluster"], "config", &["config"]),
    (&["cluster"], "account", &["account"]),
    (&["cluster"], "keys", &["keys"]),
    (&["cluster"], "unseal", &["unseal"]),
    (&["cluster"], "site", &["site"]),
    (&["backup"], "restore", &["restore"]),
];

/// Compatibility and plumbing commands, which are hidden and have no other place.
const UNLISTED: [&str; 9] = [
    "authenticate",
    "authn",
    "completions",
    "connect",
    "host",
    "kubernetes",
    "man-pages",
    "version",
    "whoami",
];

/// A visible command with one of these names accepts the others of its row too, unless they are taken.
const SYNONYMS: [&[&str]; 17] = [
    &["list", "ls"],
    &["show", "view", "describe"],
    &["create", "add", "new"],
    &["delete", "rm", "remove"],
    &["move", "mv", "rename"],
    &["copy", "cp"],
    &["get", "read"],
    &["set", "put"],
    &["query", "search"],
    &["secret", "secrets"],
    &["user", "users"],
    &["group", "groups"],
    &["app", "apps", "application"],
    &["request", "requests"],
    &["policy", "policies"],
    &["lease", "leases"],
    &["cert", "certs", "certificate"],
];

/// The ID of the option `-o`. It cannot be global, because the released lists also use it for their offset.
const SHORT_OUTPUT: &str = "short_output";

/// Builds the visible tree. A program that lacks a declared command also lacks its place.
pub(super) fn arrange(declared: Command) -> Command {
    let mut root = with_conventions(declared);
    for (order, (parents, name, path)) in (100..).zip(PLACES) {
        let Some(command) = find(&root, path) else { continue };
        let placed = command.clone().name(name).alias(None).display_order(order);
        root = add_below(root, parents, with_synonyms(placed, &[]));
    }
    root.mut_subcommands(|command| {
        let name = command.get_name();
        let is_hidden = UNLISTED.contains(&name) || PLACES.iter().any(|(.., path)| path[0] == name);
        if is_hidden { command.hide(true) } else { command }
    })
}

/// Adds the synonyms and the option `-o` at all levels.
pub(super) fn with_conventions(command: Command) -> Command {
    let taken: Vec<String> = command.get_subcommands().flat_map(names).map(str::to_owned).collect();
    let command = command.mut_subcommands(|child| with_conventions(with_synonyms(child, &taken)));
    if command.get_arguments().any(|option| option.get_short() == Some('o')) {
        return command;
    }
    let short = Arg::new(SHORT_OUTPUT).short('o').value_name("FORMAT").hide(true);
    command.arg(short.value_parser(value_parser!(OutputFormat)))
}

fn with_synonyms(command: Command, taken: &[String]) -> Command {
    let row = SYNONYMS.iter().find(|row| row.contains(&command.get_name()));
    let Some(row) = row.filter(|_| !command.is_hide_set()) else { return command };
    let is_free = |word: &&str| {
        !taken.iter().map(String::as_str).chain(names(&command)).any(|name| name == *word)
    };
    let free: Vec<&str> = row.iter().copied().filter(is_free).collect();
    command.aliases(free)
}

fn add_below(parent: Command, path: &[&str], command: Command) -> Command {
    match path.split_first() {
        None => parent.subcommand(command),
        Some((name, rest)) => parent.mut_subcommand(name, |child| add_below(child, rest, command)),
    }
}

/// The name and the aliases of a command.
pub(super) fn names(command: &Command) -> impl Iterator<Item = &str> {
    std::iter::once(command.get_name()).chain(command.get_all_aliases())
}

pub(super) fn find<'a>(root: &'a Command, path: &[&str]) -> Option<&'a Command> {
    path.iter().try_fold(root, |parent, name| parent.find_subcommand(name))
}

/// The visible subcommands, in the order of the help.
pub(super) fn visible(command: &Command) -> Vec<&Command> {
    let mut children: Vec<_> = command.get_subcommands().filter(|one| !one.is_hide_set()).collect();
    children.sort_by_key(|child| child.get_display_order());
    children
}

/// The names of the commands that a command line has selected, from the top level down.
pub(super) fn selected(matches: &ArgMatches) -> Vec<&str> {
    let steps = std::iter::successors(matches.subcommand(), |(_, inner)| inner.subcommand());
    steps.map(|(name, _)| name).collect()
}

/// The last value of `-o`.
pub(super) fn short_output(matches: &ArgMatches) -> Option<OutputFormat> {
    let inner = matches.subcommand().and_then(|(_, inner)| short_output(inner));
    inner.or_else(|| matches.try_get_one(SHORT_OUTPUT).ok().flatten().copied())
}

/// The positions of the words that can name commands. Only the output options can precede a command's name.
pub(super) fn word_positions(args: &[OsString]) -> impl Iterator<Item = usize> {
    (1..args.len()).filter(|at| {
        let is_value = args[at - 1] == "--output" || args[at - 1] == "-o";
        !is_value && !args[*at].as_encoded_bytes().starts_with(b"-")
    })
}

/// The command line with the declared path, if it has `selected` one of the [`PLACES`].
pub(super) fn declared_spelling(selected: &[&str], args: &[OsString]) -> Option<Vec<OsString>> {
    // In reverse, so that a place inside another one is found first.
    let (parents, _, path) = PLACES.iter().rev().find(|(parents, name, _)| {
        selected.strip_prefix(*parents).is_some_and(|rest| rest.first() == Some(name))
    })?;
    let words: Vec<usize> = word_positions(args).take(parents.len() + 1).collect();
    let mut declared = Vec::new();
    for (at, argument) in args.iter().enumerate() {
        if words.last() == Some(&at) {
            declared.extend(path.iter().map(OsString::from));
        } else if !words.contains(&at) {
            declared.push(argument.clone());
        }
    }
    Some(declared)
}
