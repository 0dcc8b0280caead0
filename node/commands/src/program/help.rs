//! The top-level help, which groups the commands by audience. clap itself can only show one list.

use std::fmt::Write as _;

use clap::Command;
use conclave_common::exit::EXIT_CODES;

use super::tree;

const GROUPS: [(&str, &[&str]); 5] = [
    ("Connection commands", &["init", "login", "logout", "status"]),
    ("Secret commands", &["secret", "run", "watch", "history", "undo"]),
    (
        "Access commands",
        &["user", "group", "app", "grant", "revoke", "access", "review", "request", "policy"],
    ),
    ("Service commands", &["authenticator", "lease", "cert", "audit", "migrate"]),
    ("Operator commands", &["dev", "server", "cluster", "edge", "backup"]),
];

/// The width of the column of names, and of the lines of verbs beside it.
const NAME_WIDTH: usize = 13;
const VERBS_WIDTH: usize = 80;

const FOOTER: &str = "\
Run `conclave COMMAND --help` for more information about a command.
To set up shell completion, run `conclave completions --help`.";
const SERVER_FOOTER: &str = "\nTo try Conclave on this machine, run `conclave dev`.";

const EXAMPLES: &str = "\
Examples (a trailing slash means a folder and everything below it):
  conclave init -u https://conclave.example.com -a acme -c root.pem
  conclave login alice
  conclave secret create shop/prod/DB_PASSWORD        # prompt for the value, or use --value or --file
  conclave secret import .env shop/dev/
  conclave secret copy shop/dev/ shop/staging/
  conclave secret restore shop/prod/DB_PASSWORD --version 1
  conclave run --from shop/dev/ -- ./server
  conclave app create shop/web --secret shop/prod/
  conclave group add-member developers alice
  conclave grant group:developers shop/dev/ --write
  conclave request create on-call --ttl 2h --reason INC-42
  conclave audit query shop/prod/ --operation read --since 7d
  conclave review --format csv
  conclave policy load root policy.yml --dry-run";

const SERVER_EXAMPLES: &str = "

Create a cluster and add a second node:
  conclave cluster init --config n1.toml --account acme     # on the first machine
  conclave server --config n1.toml
  conclave cluster seed --config n1.toml --name n2 --role voter --out n2.seed
  conclave cluster join --config n2.toml --seed n2.seed     # on the second machine
  conclave server --config n2.toml";

pub(crate) fn with_groups(command: Command) -> Command {
    let (header, literal) = (command.get_styles().get_header(), command.get_styles().get_literal());
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS {
        let _infallible = writeln!(template, "\n{header}{heading}:{header:#}");
        for entry in names.iter().filter_map(|name| command.find_subcommand(name)) {
            let name = entry.get_name();
            let about = entry.get_about().unwrap_or_default();
            let _infallible =
                writeln!(template, "  {literal}{name:NAME_WIDTH$}{literal:#}  {about}");
            for line in verb_lines(entry) {
                let _infallible = writeln!(template, "  {:NAME_WIDTH$}    {line}", "");
            }
        }
    }
    let _infallible = write!(template, "\n{header}Options:{header:#}\n{{options}}{{after-help}}");
    let of_server = |text| if command.find_subcommand("server").is_some() { text } else { "" };
    let footer = [FOOTER, of_server(SERVER_FOOTER)].concat();
    let examples = [EXAMPLES, of_server(SERVER_EXAMPLES)].concat();
    // The suggestions for an unknown command follow this order too.
    let order =
        |name: &str| GROUPS.iter().flat_map(|(_, names)| *names).position(|one| *one == name);
    command
        .mut_subcommands(|entry| {
            let position = order(entry.get_name()).unwrap_or(usize::MAX);
            entry.display_order(position)
        })
        .help_template(template)
        .after_long_help([&examples, EXIT_CODES, &footer].join("\n\n"))
        .after_help([EXAMPLES, &footer].join("\n\n"))
}

fn verb_lines(noun: &Command) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for verb in tree::visible(noun).into_iter().map(Command::get_name) {
        match lines.last_mut() {
            Some(line) if line.len() + verb.len() < VERBS_WIDTH => line.extend([", ", verb]),
            Some(line) => {
                line.push(',');
                lines.push(verb.to_owned());
            }
            None => lines.push(verb.to_owned()),
        }
    }
    lines
}
