//! The top-level help, which groups the commands by audience. clap itself can only show one list.

use std::fmt::Write as _;

use clap::Command;
use conclave_common::exit::EXIT_CODES;

const GROUPS: [(&str, &[&str]); 7] = [
    (
        "Everyday commands",
        &["init", "login", "logout", "status", "whoami", "variable", "list", "watch", "run"],
    ),
    (
        "Access control commands",
        &[
            "user", "group", "app", "grant", "revoke", "request", "policy", "undo", "role",
            "resource", "access", "diff", "check", "lease",
        ],
    ),
    (
        "Authentication commands",
        &["host", "hostfactory", "authenticator", "ldap-sync", "authenticate", "pubkeys"],
    ),
    ("Certificate commands", &["cert", "mesh"]),
    (
        "Operator commands",
        &[
            "server",
            "cluster",
            "site",
            "audit",
            "history",
            "config",
            "account",
            "unseal",
            "keys",
            "backup",
            "restore",
            "import",
            "kubernetes",
        ],
    ),
    ("Compatibility commands", &["authn", "connect"]),
    ("Other commands", &["dev", "version", "completions", "man-pages"]),
];

const FOOTER: &str = "Run `conclave COMMAND --help` for more information about a command.";
const SERVER_FOOTER: &str = "\nTo try Conclave on this machine, run `conclave dev`.";

const EXAMPLES: &str = "\
Store and read a secret:
  conclave init -u https://conclave.example.com -a acme -c root.pem
  conclave login admin
  conclave secret create db/password
  conclave secret get db/password";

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
            let names = entry.get_name_and_visible_aliases().join(", ");
            let about = entry.get_about().unwrap_or_default();
            let _infallible = writeln!(template, "  {literal}{names:16}{literal:#}  {about}");
        }
    }
    let _infallible = write!(template, "\n{header}Options:{header:#}\n{{options}}{{after-help}}");
    let of_server = |text| if command.find_subcommand("server").is_some() { text } else { "" };
    let footer = [FOOTER, of_server(SERVER_FOOTER)].concat();
    let examples = [EXAMPLES, of_server(SERVER_EXAMPLES)].concat();
    command
        .help_template(template)
        .after_long_help([&examples, EXIT_CODES, &footer].join("\n\n"))
        .after_help(footer)
}
