//! Tests of the operator's commands that read: over the admin socket, and over HTTPS with a login.

use std::fs::{self, File};
use std::process::Stdio;

use reqwest::StatusCode;
use serde_json::Value;

use crate::fixture::{DevCluster, Output, conclave, run, wait_until};

const WEBSERVICES: &str = "- !webservice conjur/audit\n- !webservice conjur/cluster\n";

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

async fn local(cluster: &DevCluster, line: &str) -> Output {
    cluster.nodes()[0].operator_cli(&words(line)).await
}

async fn remote(cluster: &DevCluster, line: &str) -> Output {
    cluster.admin_cli(&words(line)).await
}

#[tokio::test]
async fn reports_are_the_same_over_https_but_limited_to_the_account() {
    let cluster = DevCluster::builder().voters(1).followers(0).start().await;
    let admin = cluster.admin().await;
    admin.load_policy(&format!("{WEBSERVICES}- !variable canary\n")).await;
    admin.set_secret("canary", "one").await;
    admin.set_secret("canary", "two").await;
    let updates =
        "audit query --user admin --subject variable:canary --operation update --since 7d";
    wait_until("both updates are in the audit trail", async || {
        local(&cluster, updates).await.assert_success().lines().count() == 2
    })
    .await;

    for line in [
        updates,
        &format!("{updates} --output json"),
        "history -r canary --since P1D",
        "cluster members",
        "cluster cert list",
        "cluster cert show cluster",
        "cluster haproxy",
    ] {
        wait_until(line, async || {
            let (local, remote) = (local(&cluster, line).await, remote(&cluster, line).await);
            !local.stdout.is_empty() && local.assert_success() == remote.assert_success()
        })
        .await;
    }
    assert!(remote(&cluster, "cluster status").await.assert_success().contains("(leader)"));
    assert_eq!(remote(&cluster, "audit tail -n 3").await.assert_success().lines().count(), 3);
    assert_eq!(remote(&cluster, &format!("{updates} --until 1d")).await.assert_success(), "");
    for (line, all) in [(updates, 2), ("history -r canary", 3)] {
        for limit in [all - 1, all] {
            let output = remote(&cluster, &format!("{line} --output json --limit {limit}")).await;
            assert_eq!(output.assert_success().lines().count(), limit);
            assert_eq!(output.stderr.contains("truncated"), limit < all, "{line}");
        }
    }
    for path in ["/audit/records?result=failed", "/history?event=set", "/history?since=soon"] {
        admin.get(path).send().await.assert_status(StatusCode::UNPROCESSABLE_ENTITY);
    }
    remote(&cluster, "audit export").await.assert_exit_code(5);

    check_filters(&cluster).await;
    check_other_account(&cluster).await;
    local(&cluster, "account delete tenant --confirm tenant").await.assert_success();
    check_other_account(&cluster).await;
    check_entry_larger_than_a_page(&cluster).await;
}

async fn check_filters(cluster: &DevCluster) {
    let updates = "audit query --operation update --subject";
    for line in [
        format!("{updates} secret:canary --limit 0"),
        format!("{updates} dev:secret:canary --node {}", cluster.nodes()[0].name()),
        "history secret:canary --event secret-version-added --output json".to_owned(),
    ] {
        assert_eq!(remote(cluster, &line).await.assert_success().lines().count(), 2, "{line}");
    }
    for line in ["audit query --operation recover", "history missing"] {
        assert_eq!(remote(cluster, line).await.assert_success(), "");
    }
    remote(cluster, "audit query --node missing").await.assert_exit_code(2);
    remote(cluster, "diff --from 1h --prefix variable:canary").await.assert_exit_code(2);
    let (event_types, operations) = route_names();
    for (option, names) in [("type", event_types), ("operation", operations)] {
        let unknown = remote(cluster, &format!("audit query --{option} fecth")).await;
        unknown.assert_exit_code(2);
        let valid: Vec<_> = unknown.stderr.split([' ', ',', '\n']).collect();
        assert!(names.iter().any(|name| name == "fetch"));
        for name in names {
            assert!(valid.contains(&name.as_str()), "--{option} does not list {name}");
        }
    }
}

/// A row of a route table contains `"event type" "operation"`.
fn route_names() -> (Vec<String>, Vec<String>) {
    let mut names = (Vec::new(), Vec::new());
    for file in fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../api/src/protocols")).unwrap()
    {
        let source = fs::read_to_string(file.unwrap().path()).unwrap();
        names.extend(source.split("route!(").skip(1).filter_map(|row| {
            let (before, after) = row.split_once("\" \"")?;
            Some((before.rsplit('"').next()?.to_owned(), after.split('"').next()?.to_owned()))
        }));
    }
    names
}

async fn check_other_account(cluster: &DevCluster) {
    let created = local(cluster, "account create tenant --output json").await;
    let created: Value = serde_json::from_str(created.assert_success()).unwrap();
    let tenant = async |line: &str| {
        let mut command = conclave(&cluster.path(""));
        command.args(words(line)).env("CONJUR_CERT_FILE", cluster.path("root.pem"));
        command.env("CONJUR_APPLIANCE_URL", cluster.nodes()[0].client().url());
        command.env("CONJUR_ACCOUNT", "tenant").env("CONJUR_AUTHN_LOGIN", "admin");
        command.env("CONJUR_AUTHN_API_KEY", created["api_key"].as_str().unwrap());
        run(command).await
    };
    tenant("history").await.assert_exit_code(6);
    let policy = cluster.write("webservices.yml", WEBSERVICES);
    tenant(&format!("policy load -b root -f {policy}")).await.assert_success();
    tenant("cluster status").await.assert_exit_code(5);
    remote(cluster, "audit query --user tenant:user:admin").await.assert_success();
    tenant("whoami").await.assert_success();
    wait_until("the tenant's last request is in the audit trail", async || {
        tenant("audit tail").await.assert_success().contains("whoami")
    })
    .await;
    for line in ["audit query", "audit tail -n 1000", "history"] {
        let output = tenant(&format!("{line} --output json")).await;
        let text = output.assert_success();
        assert!(!text.is_empty() && text.lines().all(|line| line.contains("tenant")), "{text}");
        assert!(!text.contains("dev:"), "{text}");
        assert!(!text.contains("predecessor"), "{text}");
    }
    // A later account with the same name must not see this.
    let policy = cluster.write("marker.yml", "- !variable predecessor");
    tenant(&format!("policy load -b root -f {policy}")).await.assert_success();
    wait_until("the marker is in the audit trail", async || {
        tenant("audit query").await.assert_success().contains("predecessor")
    })
    .await;
}

async fn check_entry_larger_than_a_page(cluster: &DevCluster) {
    let variables: Vec<_> = (0..4200).map(|number| format!("- !variable v{number}\n")).collect();
    cluster.admin().await.load_policy(&variables.concat()).await;
    let output = remote(cluster, "history --event resource-added -n 1 --output json").await;
    let entry: Value = serde_json::from_str(output.assert_success()).unwrap();
    assert_eq!(entry["events"].as_array().unwrap().len(), variables.len());
}

#[tokio::test]
async fn out_accepts_a_hyphen_and_a_new_installation_has_no_upgrade_notes() {
    let cluster = DevCluster::builder().voters(1).followers(0).start().await;
    let mut command = conclave(&cluster.path(""));
    command
        .args(words("backup create --out - --config"))
        .arg(cluster.nodes()[0].path("conclave.toml"));
    command.stdout(File::create(cluster.backup_path()).unwrap()).stderr(Stdio::null());
    assert!(tokio::process::Command::from(command).status().await.unwrap().success());
    local(&cluster, &format!("backup verify {}", cluster.backup_path())).await.assert_success();

    let roots = local(&cluster, "cluster cert export-ca --out -").await;
    assert!(roots.assert_success().starts_with("-----BEGIN CERTIFICATE-----"));
    let seed = local(&cluster, "cluster seed --name n9 --role voter --out -").await;
    conclave_server::membership::seed::Seed::parse(seed.assert_success()).unwrap();
    let export = local(&cluster, "audit export --out -").await;
    let export = cluster.write("signed.jsonl", export.assert_success());
    local(&cluster, &format!("audit verify --file {export}")).await.assert_success();

    let unsigned = cluster.write("console.jsonl", "{\"appname\":\"conjur\"}\n");
    let refused = local(&cluster, &format!("audit verify --file {unsigned}")).await;
    refused.assert_exit_code(1);
    assert!(refused.stderr.contains("not a signed export"), "{}", refused.stderr);

    wait_until("the cluster is at the newest feature level", async || {
        let notes = local(&cluster, "config check").await.stderr;
        notes.lines().count() == 1 && notes.starts_with("warning: audit.retention_days")
    })
    .await;
    assert!(local(&cluster, "config check --upgrade-notes").await.stderr.contains("changed in"));

    let node = &cluster.nodes()[0];
    let copy = node.path("copy.toml");
    fs::copy(node.path("conclave.toml"), &copy).unwrap();
    node.kill().await;
    let mut check = conclave(&cluster.path(""));
    check.args(["config", "check"]).arg(copy);
    let notes = crate::fixture::run(check).await.stderr;
    assert!(notes.contains("--upgrade-notes") && !notes.contains("changed in"), "{notes}");
}

#[tokio::test]
async fn invalid_filters_are_usage_errors() {
    let home = tempfile::tempdir().unwrap();
    for line in [
        "audit query --since yesterday",
        "audit query --since 1d --until 7d",
        "audit query --result failed",
        "audit query --subject varaible:db",
        "history --event secret-set",
        "history secret:",
        "history one -r two",
        "history --from 9 --to 1",
        "cluster history --until 7",
    ] {
        let mut command = conclave(home.path());
        command.args(words(line));
        run(command).await.assert_exit_code(2);
    }
}
