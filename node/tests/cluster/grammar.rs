//! Holds the command tree against the grammar in the manual, and against the spellings of earlier releases.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;

use clap::Command;
use clap::error::ErrorKind;
use conclave::cli::{Cli, definition};
use conclave_client::terminal::output::OutputFormat;

const PAGE: &str = include_str!("../../docs/reference/command-line.md");

/// The code spans in the first two cells of each row of the table below a heading.
fn table(heading: &str) -> Vec<[Vec<&'static str>; 2]> {
    let (_, section) = PAGE.split_once(&format!("# {heading}\n")).unwrap();
    let lines = section.lines().skip_while(|line| !line.starts_with('|'));
    let rows = lines.take_while(|line| line.starts_with('|')).skip(2);
    let spans = |row: &'static str, cell| {
        row.split('|').nth(cell).unwrap().split('`').skip(1).step_by(2).collect()
    };
    rows.map(|row| [spans(row, 1), spans(row, 2)]).collect()
}

fn visible(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|child| !child.is_hide_set())
}

/// Every command by its path, including the hidden ones but not their subcommands.
fn all_commands(root: &Command) -> BTreeMap<String, &Command> {
    let mut found = BTreeMap::new();
    let mut pending = vec![(String::new(), root)];
    while let Some((prefix, parent)) = pending.pop() {
        for child in parent.get_subcommands() {
            let path = format!("{prefix}{}", child.get_name());
            if !child.is_hide_set() {
                pending.push((format!("{path} "), child));
            }
            found.insert(path, child);
        }
    }
    found
}

fn words(line: &str) -> impl Iterator<Item = OsString> {
    std::iter::once("conclave").chain(line.split(' ')).map(OsString::from)
}

fn parse(line: &str) -> Cli {
    conclave::cli::parse(words(line)).unwrap_or_else(|error| panic!("{line}: {error}"))
}

/// Other errors concern the values, or arguments that are missing.
fn assert_recognized(root: &mut Command, line: &str) {
    let unknown =
        [ErrorKind::InvalidSubcommand, ErrorKind::UnknownArgument, ErrorKind::TooManyValues];
    if let Err(error) = root.try_get_matches_from_mut(words(line)) {
        assert!(!unknown.contains(&error.kind()), "{line}: {error}");
    }
}

#[test]
fn manual_and_help_list_exactly_the_visible_commands_and_their_verbs() {
    definition().debug_assert();
    let root = definition();
    let mut listed = BTreeMap::new();
    for [names, verbs] in table("Commands") {
        listed.extend(names.into_iter().map(|name| (name, BTreeSet::from_iter(verbs.clone()))));
    }
    let actual: BTreeMap<&str, BTreeSet<&str>> = visible(&root)
        .map(|noun| (noun.get_name(), visible(noun).map(Command::get_name).collect()))
        .collect();
    assert_eq!(listed, actual);
    assert!(actual.len() <= 28, "put the new command under a noun");

    let help = definition().render_help().to_string();
    let mut shown: Vec<(&str, BTreeSet<&str>)> = Vec::new();
    for line in help.split("Options:").next().unwrap().lines() {
        let mut words = line.split([' ', ',']).filter(|word| !word.is_empty());
        if line.starts_with("    ") {
            shown.last_mut().unwrap().1.extend(words);
        } else if line.starts_with("  ") {
            shown.push((words.next().unwrap(), BTreeSet::new()));
        }
    }
    shown.sort();
    assert_eq!(shown, Vec::from_iter(actual));
    let examples = help.lines().filter_map(|line| line.strip_prefix("  conclave "));
    let parsed: Vec<_> =
        examples.map(|line| parse(line.split("  #").next().unwrap().trim())).collect();
    assert!(parsed.len() > 5);
}

#[test]
fn every_hidden_command_has_a_visible_spelling_or_is_listed_without_one() {
    let root = definition();
    let commands = all_commands(&root);
    let mut listed = BTreeSet::new();
    for [hidden, places] in table("Earlier spellings") {
        assert_eq!(hidden.len(), places.len(), "{hidden:?}");
        for (hidden, place) in hidden.into_iter().zip(places) {
            let (earlier, current) = (commands[hidden], commands[place]);
            assert!(!current.is_hide_set(), "{place}");
            for verb in visible(earlier).map(Command::get_name) {
                let is_the_place = verb == "show" && !current.has_subcommands();
                assert!(is_the_place || current.find_subcommand(verb).is_some(), "{place} {verb}");
            }
            listed.insert(hidden);
        }
    }
    listed.extend(table("Compatibility and plumbing").into_iter().flat_map(|[names, _]| names));
    let hidden = commands.iter().filter(|(_, command)| command.is_hide_set());
    assert_eq!(listed, hidden.map(|(path, _)| path.as_str()).collect());
}

#[test]
fn verbs_have_the_same_aliases_after_every_noun() {
    let root = definition();
    let verbs = table("Grammar");
    assert!(verbs.len() > 3);
    for (path, noun) in all_commands(&root) {
        for [verb, aliases] in &verbs {
            let Some(command) = visible(noun).find(|child| child.get_name() == verb[0]) else {
                continue;
            };
            for alias in aliases {
                let found = noun.find_subcommand(alias).map(Command::get_name);
                assert_eq!(found, Some(command.get_name()), "{path} {alias}");
            }
        }
    }
}

#[test]
fn visible_and_earlier_spellings_mean_the_same() {
    for (current, earlier) in [
        ("secrets ls", "variable list"),
        ("migrate -d policies --check", "import -d policies --check"),
        ("cluster keys status --node keys", "keys status --node keys"),
        ("--output json cluster site status", "--output json site status"),
        ("cluster --output json account ls", "--output json account list"),
        ("backup restore --config backup restore", "restore --config backup restore"),
        ("user pubkeys pubkeys", "pubkeys show pubkeys"),
        ("policies resource ls -k host", "list -k host"),
        ("policy resource show a", "resource show a"),
        ("policy check-access -- -a read", "check -- -a read"),
        ("cert mesh roots -pem", "mesh roots --pem"),
    ] {
        assert_eq!(format!("{:?}", parse(current)), format!("{:?}", parse(earlier)), "{current}");
    }
}

#[test]
fn every_command_accepts_the_output_options() {
    let (root, mut parser) = (definition(), definition());
    for path in all_commands(&root).keys() {
        for option in ["--json", "-o json", "--output json"] {
            assert_recognized(&mut parser, &format!("{path} {option}"));
        }
    }
    for line in ["--json status", "secret get a -o json", "-o json cluster site status"] {
        assert_eq!(parse(line).output(), OutputFormat::Json, "{line}");
    }
    for line in ["run program --json -o json", "list -o 5", "status -o table"] {
        assert_eq!(parse(line).output(), OutputFormat::Text, "{line}");
    }
}

#[test]
fn released_commands_and_options_are_still_accepted() {
    let mut root = definition();
    for line in include_str!("released_commands.txt").lines().filter(|line| !line.starts_with('#'))
    {
        let (options, command): (Vec<&str>, Vec<&str>) =
            line.split(' ').partition(|word| word.starts_with('-'));
        assert_recognized(&mut root, &command.join(" "));
        let path: Vec<_> = command.into_iter().filter(|word| *word != "ARG").collect();
        let found = path.iter().fold(&root, |parent, name| parent.find_subcommand(name).unwrap());
        let switches: BTreeSet<String> = found
            .get_arguments()
            .filter(|argument| !argument.get_action().takes_values())
            .flat_map(|switch| {
                let short = switch.get_short().map(|letter| format!("-{letter}"));
                short.into_iter().chain(switch.get_long().map(|name| format!("--{name}")))
            })
            .collect();
        for option in options {
            let name = option.trim_end_matches('=');
            assert_eq!(switches.contains(name), name == option, "{path:?} {option}");
            assert_recognized(
                &mut root,
                &format!("{} {}", path.join(" "), option.replace('=', " 1")),
            );
        }
    }
}

#[test]
fn manual_lists_the_exit_codes_of_the_help() {
    let help = definition().render_long_help().to_string();
    let (_, codes) = help.split_once("Exit codes:\n").unwrap();
    let codes = codes.lines().map_while(|line| line.split_whitespace().next());
    let listed = table("Exit codes").into_iter().flat_map(|[code, _]| code);
    assert_eq!(listed.collect::<Vec<_>>(), codes.collect::<Vec<_>>());
}
