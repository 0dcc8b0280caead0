//! Tests that every command understands a folder, and that a filter which cannot match is an error.

use reqwest::StatusCode;
use serde_json::Value;

use crate::fixture::{DevCluster, Output, Terminal, run, wait_until};

const POLICY: &str = "
- !webservice conjur/audit
- !host shop/web
- !variable shop/prod/DB
- !variable shop/prod/tls/KEY
- !variable shop/production/DB
- !permit {role: !host shop/web, privileges: [read, execute, update], resource: !folder shop/prod}
";
const INSIDE: [&str; 2] = ["shop/prod/DB", "shop/prod/tls/KEY"];
const OUTSIDE: &str = "shop/production/DB";

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn names_only_the_folder(text: &str) -> bool {
    INSIDE.iter().all(|id| text.contains(id)) && !text.contains(OUTSIDE)
}

#[tokio::test]
async fn folder_means_everything_below_it_in_every_filter() {
    let cluster = DevCluster::builder().voters(1).followers(0).start().await;
    let admin = cluster.admin().await;
    let keys = admin.load_policy(POLICY).await;
    for id in [OUTSIDE, INSIDE[0], INSIDE[1]] {
        admin.set_secret(id, "value").await;
        admin.secret(id).await;
    }
    let remote = async |line: &str| cluster.admin_cli(&words(line)).await;
    let local = async |line: &str| cluster.nodes()[0].operator_cli(&words(line)).await;
    let web = async |line: &str| -> Output {
        let mut command = cluster.admin_command(&admin, &words(line));
        command.env("CONJUR_AUTHN_LOGIN", "host/shop/web");
        command.env("CONJUR_AUTHN_API_KEY", &keys["host/shop/web"]);
        run(command).await
    };
    web("secret export shop/prod --format json").await.assert_success();
    wait_until("the export is in the audit trail", async || {
        let reads = remote("audit query --user host/shop/ --operation read").await;
        names_only_the_folder(reads.assert_success())
    })
    .await;

    for line in [
        "audit query shop/prod/ --operation read --user admin",
        "audit query shop/prod/ --operation read --user app:shop/web",
        "audit query shop/prod --operation write",
        "audit query --subject folder:shop/prod --type fetch",
        "history shop/prod/",
        "history shop/prod --event secret-version-added",
    ] {
        for output in [remote(line).await, local(line).await] {
            assert!(names_only_the_folder(output.assert_success()), "{line}: {}", output.stdout);
        }
    }
    let last: Value = serde_json::from_str(&remote("history -n 1 --json").await.stdout).unwrap();
    let last = last["index"].as_u64().unwrap();
    for line in [
        "policy resource list shop/prod/".to_owned(),
        "list shop/prod".to_owned(),
        format!("policy diff shop/prod/ --from {}", last - 2),
        format!("watch shop/prod --after {} --until {last}", last.saturating_sub(20).max(5)),
    ] {
        let output = remote(&line).await;
        assert!(output.assert_success().contains(INSIDE[1]), "{line}: {}", output.stdout);
        assert!(!output.stdout.contains(OUTSIDE), "{line}: {}", output.stdout);
    }
    for subject in ["shop/prod/", "shop/prod"] {
        let path = format!("/audit?paged=true&msgid=fetch&subject={subject}");
        assert!(names_only_the_folder(admin.get(&path).send().await.text()), "{subject}");
    }
    assert_eq!(remote("list users").await.assert_success(), remote("list -k user").await.stdout);
    for line in ["policy list", "list -k host", "role memberships user:admin"] {
        let terminal = Terminal::start(&cluster.admin_command(&admin, &words(line)));
        let (_, screen) = terminal.finish().await;
        let piped = remote(line).await;
        assert!(piped.assert_success().lines().all(|id| id.starts_with("dev:")), "{line}");
        assert!(screen.starts_with("KIND ") && !screen.contains("dev:"), "{line}: {screen}");
        assert_eq!(screen.lines().count(), piped.stdout.lines().count() + 1, "{line}");
    }
    let allowed = remote("check shop/prod/DB execute -r app:shop/web").await;
    assert_eq!(allowed.assert_success(), "true\n");

    for (line, code, remedy) in [
        ("audit query shop/prod/*", 2, "shop/prod/\n"),
        ("history shop/prod/*", 2, "shop/prod/\n"),
        ("watch shop/prod/*", 2, "shop/prod/\n"),
        ("diff --from 1h --prefix shop/prod/*", 2, "shop/prod/\n"),
        ("list --under shop/prod/*", 2, "shop/prod/\n"),
        ("lease list database/*", 2, "database/\n"),
        ("audit query shop/prod/ --operation fecth", 2, "fetch"),
        ("audit query shop/gone", 0, "shop/gone/"),
        ("check shop/prod execute -r host:shop/web", 0, "shop/prod/"),
        ("access shop/prod/ write", 0, "update (set it)"),
        ("secret get shop/none", 6, "conclave: Variable"),
    ] {
        let output = remote(line).await;
        output.assert_exit_code(code);
        assert!(output.stderr.contains(remedy), "{line}: {}", output.stderr);
    }
    for path in [
        "/audit?paged=true&subject=shop/prod/*",
        "/audit?paged=true&msgid=fecth",
        "/audit/records?operation=fecth",
        "/audit/records?user=usr:alice",
        "/history?about=shop//",
        "/diff/dev?from=5&prefix=shop/*",
    ] {
        admin.get(path).send().await.assert_status(StatusCode::UNPROCESSABLE_ENTITY);
    }
    let refused = web("history shop/prod/").await;
    refused.assert_exit_code(6);
    assert!(refused.stderr.contains("`conclave undo`"), "{}", refused.stderr);
}
