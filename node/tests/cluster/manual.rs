//! Runs the examples of the README and of the manual's introductory pages.
//!
//! A `yaml` block is saved under the name in its first line, and a `sh` block is run. Every command must succeed, or do
//! what its comment says: `# prints TEXT` or `# exits with code N`. A `shell` block is setup that the fixture replaces.

use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::Value;

use crate::fixture::{ACCOUNT, DevCluster, run, wait_until};

#[tokio::test]
async fn tutorial_works_through_a_failover() {
    let cluster = DevCluster::builder().voters(3).followers(1).start().await;
    let leader = cluster.leader().await.name();
    let standby = cluster.voters().find(|node| node.name() != leader).unwrap();
    let page = include_str!("../../docs/start/tutorial.md");
    assert!(page.contains("kill -9 LEADER_PID"));
    let page = page.replace("LEADER_PID", &listed_node(&cluster, leader)["pid"].to_string());

    run_examples(&cluster, standby.name(), &page).await;

    // Records reach the audit chain asynchronously, so the page cannot state the output of this command.
    let query = page.lines().find(|line| line.starts_with("conclave audit query")).unwrap();
    let arguments: Vec<&str> = query.split(' ').skip(1).collect();
    wait_until("the query lists the allowed and the denied read", async || {
        let records = standby.operator_cli(&arguments).await.stdout;
        records.contains("shop/prod/DB_PASSWORD") && records.contains("app/db/password")
    })
    .await;
}

#[tokio::test]
async fn readme_concepts_policy_and_team_examples_have_the_stated_effects() {
    let cluster = DevCluster::start().await;
    let (_, first_secret) =
        include_str!("../../../README.md").split_once("## Store your first secret").unwrap();
    let concepts = include_str!("../../docs/start/concepts.md");
    let team = include_str!("../../docs/start/team-setup.md");
    let git = include_str!("../../docs/access/policy-in-git.md");
    for page in [first_secret, concepts, include_str!("../../docs/access/policy.md"), team, git] {
        run_examples(&cluster, cluster.nodes()[0].name(), page).await;
    }
}

/// The entry of a node in `nodes.json`.
fn listed_node(cluster: &DevCluster, name: &str) -> Value {
    let file = std::fs::read(cluster.path("nodes.json")).unwrap();
    let nodes: Vec<Value> = serde_json::from_slice(&file).unwrap();
    nodes.into_iter().find(|node| node["name"] == name).unwrap()
}

/// Runs the examples in one shell, with the variables that `conclave dev` prints.
pub(crate) async fn run_examples(cluster: &DevCluster, node: &str, page: &str) {
    assert!(page.contains(" # prints "), "the page states no results");
    let home = tempfile::tempdir().unwrap();
    let binaries = Path::new(env!("CARGO_BIN_EXE_conclave")).parent().unwrap();
    let mut shell = Command::new("sh");
    shell
        .args(["-euxc", &script(page)])
        .current_dir(home.path())
        .stdin(Stdio::null())
        .env_clear()
        .env("PATH", format!("{}:{}", binaries.display(), env!("PATH")))
        .env("HOME", home.path())
        .env("TMPDIR", home.path())
        .env("CONJUR_APPLIANCE_URL", listed_node(cluster, node)["url"].as_str().unwrap())
        .env("CONJUR_ACCOUNT", ACCOUNT)
        .env("CONJUR_CERT_FILE", cluster.path("root.pem"))
        .env("CONJUR_AUTHN_LOGIN", "admin")
        .env("CONJUR_AUTHN_API_KEY", cluster.admin_key());
    run(shell).await.assert_success();
}

fn script(page: &str) -> String {
    let mut commands = Vec::new();
    for block in page.split("```").skip(1).step_by(2) {
        match block.split_once('\n').unwrap() {
            ("sh", body) => commands.extend(body.lines().map(with_assertion)),
            ("yaml", body) => {
                let file = body.lines().next().unwrap().strip_prefix("# ").unwrap();
                assert!(page.contains(&format!("-f {file}")), "{file} is never loaded");
                commands.push(format!("cat > {file} <<'EOF'\n{body}EOF"));
            }
            (language, _) => assert!(matches!(language, "shell" | "text"), "{block}"),
        }
    }
    commands.join("\n")
}

fn with_assertion(line: &str) -> String {
    let Some((command, comment)) = line.split_once(" # ") else { return line.to_owned() };
    if let Some(text) = comment.strip_prefix("prints ") {
        return format!("output=$({command}); test \"$output\" = '{text}'");
    }
    let code = comment.strip_prefix("exits with code ").unwrap();
    format!("code=0; {command} || code=$?; test $code = {code}")
}
