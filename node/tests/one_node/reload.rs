//! Tests of reloading the configuration: which changes are active at once, which need a restart, and that an invalid
//! file changes nothing.

use std::process::Command;

use crate::node::{MASTER_KEY_SETTING, SingleNode, get};

fn start_node(more: &str) -> SingleNode {
    let mut node = SingleNode::new(MASTER_KEY_SETTING);
    node.configure_with(MASTER_KEY_SETTING, more);
    node.run_ok(&["cluster", "init", "--account", "acme"]);
    node.start();
    node.wait_until_healthy();
    node
}

fn send_sighup(node: &SingleNode) {
    // `kill` of the shell, because not every machine has the program.
    let kill = format!("kill -HUP {}", node.child.as_ref().unwrap().id());
    assert!(Command::new("sh").args(["-c", &kill]).status().unwrap().success());
}

#[test]
fn reload_applies_what_it_can_and_lists_what_needs_a_restart() {
    let node = start_node("");
    assert_eq!(node.run_ok(&["config", "reload"]).trim(), "Nothing has changed");
    assert_eq!(node.health().0, "200");
    node.configure_with(
        MASTER_KEY_SETTING,
        "[log]\nlevel = \"debug\"\nformat = \"json\"\n[raft]\nheartbeat_ms = 40\n\
         [[audit.output]]\nto = \"file\"\npath = \"trail\"\n",
    );
    node.add_api_settings("health_ok_for = [\"follower\"]\nhost_factories_enabled = false");
    let output = node.run_ok(&["config", "reload"]);
    let row =
        |key: &str| output.lines().find(|line| line.starts_with(key)).unwrap_or(&output).to_owned();
    for (key, expected) in [
        ("log.level", "\"info\" "),
        ("log.level", "\"debug\" "),
        ("log.level", "in force"),
        ("log.format", "after a restart"),
        ("raft.heartbeat_ms", "50 "),
        ("raft.heartbeat_ms", "after a restart"),
        ("api.health_ok_for", "in force"),
        ("api.host_factories_enabled", "in force"),
        ("audit.output", "in force"),
    ] {
        assert!(row(key).contains(expected), "{key}: {output}");
    }
    // The changes are active without a restart.
    assert_eq!(node.health().0, "502");
    let https = format!("https://127.0.0.1:{}", node.api);
    get(&format!("{https}/authenticators"));
    node.wait_until("a line of level debug", || node.log().contains("DEBUG"));
    node.wait_until("a record in the file", || {
        std::fs::read_to_string(node.path("trail")).is_ok_and(|text| text.contains("conjur"))
    });
    // Changes that need a restart are reported again.
    let again = node.run_ok(&["config", "reload", "--output", "json"]);
    assert!(again.contains("\"applied\": []") && again.contains("raft.heartbeat_ms"), "{again}");

    // Restore the old configuration, and reload it with SIGHUP.
    node.configure_with(MASTER_KEY_SETTING, "");
    send_sighup(&node);
    node.wait_until("service", || node.health().0 == "200");
    let query = ["audit", "query", "--operation", "reload-configuration", "--output", "json"];
    node.wait_until("four records", || node.run_ok(&query).lines().count() == 4);
    assert!(node.run_ok(&query).contains("api.health_ok_for"), "{}", node.run_ok(&query));
}

#[test]
fn invalid_config_file_changes_nothing_and_error_names_line_and_key() {
    let node = start_node("");
    let wrong = [
        ("[api]", "[api]\nhealth_ok_for = [\"boss\"]", "api.health_ok_for = \"boss\" is not valid"),
        ("[api]", "[api]\ncolour = 1", "unknown field `colour`"),
        ("[api]", "[api]\nauthenticators = [\"authn-none\"]", "authn-none"),
        ("[api]", "[api", "line 7"),
    ];
    let good = std::fs::read_to_string(node.path("conclave.toml")).unwrap();
    for (before, after, expected) in wrong {
        let level = "[log]\nlevel = \"trace\"\n";
        std::fs::write(node.path("conclave.toml"), good.replace(before, after) + level).unwrap();
        let text = node.run_err(&["config", "check"], 3);
        assert!(text.contains(expected) && text.contains("conclave.toml"), "{text}");
        send_sighup(&node);
    }
    // Here the file itself is valid, but the node cannot read a file that it names.
    let text = good.replace(
        "[tls]",
        "[[audit.output]]\nto = \"syslog\"\naddress = \"siem:6514\"\n\
         ca_file = \"no.pem\"\ncertificate_file = \"n.pem\"\nkey_file = \"n.key\"\n[tls]",
    );
    std::fs::write(node.path("conclave.toml"), text + "[log]\nlevel = \"trace\"\n").unwrap();
    let text = node.run_err(&["config", "reload"], 3);
    assert!(text.contains("audit.output") && text.contains("no.pem"), "{text}");
    std::fs::write(node.path("conclave.toml"), &good).unwrap();
    let changed = node.log().matches("reload failed; nothing was changed").count();
    assert!(changed >= 2, "{}", node.log());
    assert!(!node.log().contains("TRACE"), "{}", node.log());
    assert_eq!(node.run_ok(&["config", "reload"]).trim(), "Nothing has changed");
    assert!(node.run_ok(&["config", "check"]).contains("is valid"));
    let failures = ["audit", "query", "--operation", "reload-configuration", "--result", "failure"];
    node.wait_until("records of it", || node.run_ok(&failures).lines().count() >= 2);
}

#[test]
fn reload_adds_a_tls_name_to_the_cluster_certificate() {
    let node = start_node("");
    let named = || node.run_ok(&["cert", "show", "cluster", "--output", "json"]);
    assert!(!named().contains("secrets.example.com"));
    let text = std::fs::read_to_string(node.path("conclave.toml")).unwrap();
    let text = text.replace("names = [", "names = [\"secrets.example.com\", ");
    std::fs::write(node.path("conclave.toml"), text).unwrap();
    let output = node.run_ok(&["config", "reload"]);
    assert!(output.contains("tls.names") && output.contains("in force"), "{output}");
    node.wait_until("the common name", || named().contains("CN=secrets.example.com"));
    assert_eq!(node.health().0, "200");
}

#[test]
fn reason_of_a_failed_login_is_logged_and_not_returned() {
    let mut node = SingleNode::new(MASTER_KEY_SETTING);
    node.configure_with(MASTER_KEY_SETTING, "");
    let founded = node.run_ok(&["cluster", "init", "--account", "acme", "--output", "json"]);
    node.start();
    node.wait_until_healthy();
    node.log_in(&founded);
    let (status, body) = node.send("authn-jwt/none/acme/authenticate", "jwt=x");
    assert_eq!((status.as_str(), body.as_str()), ("401", ""));
    let is_logged = || {
        node.log().lines().any(|line| {
            line.contains("authn.refused")
                && line.contains("CONJ00004E 'authn-jwt/none' is not enabled")
        })
    };
    node.wait_until("the reason in the log", is_logged);
}

#[test]
fn node_does_not_start_with_an_unknown_authenticator() {
    let mut node = SingleNode::new(MASTER_KEY_SETTING);
    node.configure_with(MASTER_KEY_SETTING, "");
    node.run_ok(&["cluster", "init", "--account", "acme"]);
    node.add_api_settings("authenticators = [\"authn-jtw/ci\"]");
    let text = node.run_err(&["server"], 3);
    assert!(text.contains("unknown authenticator \"authn-jtw\"; use one of authn, "), "{text}");
    assert!(node.child.take().is_none(), "it was never started");
}
