//! Tests the life cycle of users, groups and applications, and how policy files and commands share a branch.

use reqwest::StatusCode;
use serde_json::{Value, json};

use crate::fixture::{DevCluster, Terminal};

struct Printed {
    stdout: String,
    stderr: String,
}

async fn run(cluster: &DevCluster, line: &str, code: i32) -> Printed {
    let output = cluster.admin_cli(&line.split(' ').collect::<Vec<_>>()).await;
    output.assert_exit_code(code);
    Printed { stdout: output.stdout, stderr: output.stderr }
}

async fn run_json(cluster: &DevCluster, line: &str) -> Value {
    serde_json::from_str(&run(cluster, &format!("{line} --output json"), 0).await.stdout).unwrap()
}

fn column(rows: &Value, name: &str) -> Value {
    rows.as_array().unwrap().iter().map(|row| row[name].clone()).collect()
}

/// Runs the command that the output recommends for reverting a change.
async fn undo(cluster: &DevCluster, output: &Printed) {
    let (_, rest) = output.stderr.split_once("conclave undo ").unwrap();
    run(cluster, &format!("undo {}", rest.lines().next().unwrap()), 0).await;
}

#[tokio::test]
async fn roles_are_listed_shown_and_deleted_with_the_same_verbs() {
    let cluster = DevCluster::start().await;
    let ok = async |line: &str| run(&cluster, line, 0).await;
    let json = async |line: &str| run_json(&cluster, line).await;
    let admin = cluster.admin().await;
    admin.load_policy("- !policy shop").await;
    ok("secret create shop/prod/KEY -v one").await;
    ok("group create shop/readers").await;
    ok("grant shop/readers shop/prod/").await;
    ok("user create kim@shop --no-invitation").await;
    let key = ok("app create shop/web --secret shop/prod/KEY").await.stdout;
    ok("app create shop/job").await;
    ok("group add-member shop/readers kim@shop").await;
    ok("group add-member shop/readers shop/web").await;
    ok("app disable shop/job").await;

    assert_eq!(column(&json("user list shop").await, "name"), json!(["kim@shop"]));
    assert_eq!(column(&json("group list shop/").await, "name"), json!(["shop/readers"]));
    assert_eq!(column(&json("app list shop").await, "state"), json!(["disabled", "enabled"]));
    assert!(ok("app ls --search job").await.stdout.starts_with("NAME"));
    let web = json("app show host/shop/web").await;
    assert_eq!(column(&web["memberships"], "role"), json!(["dev:group:shop/readers"]));
    let access = &web["access"]["items"];
    assert_eq!(
        column(access, "resource"),
        json!(["dev:variable:shop/prod/KEY", "dev:folder:shop/prod"])
    );
    assert_eq!(column(access, "holder"), json!(["dev:host:shop/web", "dev:group:shop/readers"]));
    let group = ok("group show shop/readers").await.stdout;
    assert!(["user:kim@shop", "host:shop/web", "shop/prod/"].iter().all(|id| group.contains(id)));
    run(&cluster, "user show nobody", 6).await;

    // A viewer learns nothing about the resources that are hidden from it.
    ok("grant shop/job host:shop/web -p read").await;
    ok("app enable shop/job").await;
    let job_key = ok("app rotate-api-key shop/job").await.stdout;
    let job = admin.login("host/shop/job", job_key.trim_end()).await;
    let seen = job.get("/roles/dev/host/shop%2Fweb?access=true").send().await;
    assert!(seen.assert_status(StatusCode::OK).text().contains(r#""items":[]"#));

    ok("group create shop/web").await;
    let ambiguous = run(&cluster, "group remove-member shop/readers shop/web", 2).await;
    assert!(ambiguous.stderr.contains("host:shop/web or group:shop/web"));

    run(&cluster, "app delete shop/web shop/typo", 6).await;
    ok("app delete shop/web --dry-run").await;
    let deleted = ok("app delete shop/web shop/job").await;
    assert_eq!(json("app list shop").await, json!([]));
    let login = admin.authenticate("host/shop/web", key.trim_end());
    login.send().await.assert_status(StatusCode::UNAUTHORIZED);
    assert_eq!(admin.secret("shop/prod/KEY").await, "one");
    undo(&cluster, &deleted).await;
    let restored = admin.login("host/shop/web", key.trim_end()).await;
    assert_eq!(restored.secret("shop/prod/KEY").await, "one");
    assert_eq!(json("app show shop/web").await["access"], web["access"]);

    admin.load_policy("- !variable {id: owned, owner: !host shop/job}").await;
    assert!(run(&cluster, "app delete shop/job --yes", 7).await.stderr.contains("variable:owned"));
    ok("app delete shop/job --with-owned").await;
    ok("group rm shop/readers").await;
    assert_eq!(json("user show kim@shop").await["access"]["items"], json!([]));
    assert_eq!(json("user delete kim@shop --yes").await["deleted"], "dev:user:kim@shop");
}

const FILE: &str = "
- !group staff
- !host old
- !grant {role: !group staff, member: !host old}
- !permit {role: !group staff, privileges: [read, execute], resource: !folder prod}
";

#[tokio::test]
async fn replacement_names_what_it_deletes_and_restores_and_asks_on_a_terminal() {
    let cluster = DevCluster::start().await;
    let ok = async |line: &str| run(&cluster, line, 0).await;
    let admin = cluster.admin().await;
    admin.load_policy("- !policy shop").await;
    let file = cluster.write("shop.yml", FILE);
    let on_terminal = |options: &[&str]| {
        let arguments = [&["policy", "replace", "shop", &file], options].concat();
        Terminal::start(&cluster.admin_command(&admin, &arguments))
    };
    let (status, screen) = on_terminal(&[]).finish().await;
    assert!(status.success() && screen.contains("host:shop/old  ") && !screen.contains('{'));

    ok("secret create shop/prod/KEY -v one").await;
    ok("app create shop/new --secret shop/prod/").await;
    let from_file = "version 1 of policy 'shop' declares";
    assert!(!ok("revoke shop/new shop/prod/").await.stderr.contains("declare"));
    assert!(ok("revoke shop/staff shop/prod/ --dry-run").await.stderr.contains(from_file));
    assert!(ok("revoke shop/staff shop/prod/").await.stderr.contains(from_file));
    assert!(ok("group remove-member shop/staff shop/old").await.stderr.contains(from_file));
    assert!(ok("app delete shop/old --dry-run").await.stderr.contains(from_file));

    // A permit that is new in the file is not restored access.
    let added = "- !permit {role: !host old, privilege: read, resource: !folder dev}";
    cluster.write("shop.yml", format!("{FILE}{added}"));
    let impact =
        run_json(&cluster, "policy replace shop shop.yml --dry-run").await["impact"].take();
    assert_eq!(impact["deleted_roles"], json!(["dev:host:shop/new"]));
    assert_eq!(impact["deleted_secrets"], json!([]));
    let restored = &impact["restored_access"];
    assert_eq!(
        column(restored, "resource"),
        json!(["dev:folder:shop/prod", "dev:group:shop/staff"])
    );
    assert_eq!(column(restored, "privileges"), json!([["execute", "read"], []]));
    assert!(restored[0]["removed_by"].is_u64());
    assert_eq!(impact["removed_access"], json!([]));

    let names = |text: &str| {
        let parts =
            ["host:shop/new", "execute, read on shop/prod/", "membership in group:shop/staff"];
        assert!(parts.iter().all(|part| text.contains(part)), "{text}");
    };
    names(&ok("policy replace shop shop.yml --dry-run --summary").await.stdout);
    let mut terminal = on_terminal(&[]);
    terminal.answer("type yes", "no\r").await;
    let (status, screen) = terminal.finish().await;
    assert_eq!(status.code(), Some(2));
    names(&screen);
    ok("app show shop/new").await;

    let piped = ok("policy replace shop shop.yml").await;
    names(&piped.stderr);
    let response: Value = serde_json::from_str(&piped.stdout).unwrap();
    assert_eq!(
        response.as_object().unwrap().keys().collect::<Vec<_>>(),
        ["created_roles", "version"]
    );
    run(&cluster, "app show shop/new", 6).await;

    undo(&cluster, &piped).await;
    let mut terminal = on_terminal(&[]);
    terminal.answer("type yes", "yes\r").await;
    assert!(terminal.finish().await.0.success());
    ok("revoke shop/staff shop/prod/").await;
    let (status, screen) = on_terminal(&["--yes"]).finish().await;
    assert!(status.success() && screen.contains("execute, read on shop/prod/"), "{screen}");
    assert_eq!(admin.secret("shop/prod/KEY").await, "one");

    // Once the file is no longer among the kept versions, its contents are unknown.
    for number in 0..20 {
        let load = admin.post("/policies/dev/policy/shop").body(&format!("- !group g{number}"));
        load.send().await.assert_status(StatusCode::CREATED);
    }
    assert!(ok("revoke shop/staff shop/prod/").await.stderr.contains("may declare"));
}

#[tokio::test]
async fn every_load_of_a_file_names_what_it_restores() {
    let cluster = DevCluster::start().await;
    let ok = async |line: &str| run(&cluster, line, 0).await;
    cluster.admin().await.load_policy("- !policy shop").await;
    cluster.write("shop.yml", FILE);
    ok("policy load shop shop.yml").await;
    for verb in ["load", "update"] {
        ok("revoke shop/staff shop/prod/").await;
        ok("app disable host/shop/old").await;
        ok("app delete host/shop/old").await;
        let impact =
            run_json(&cluster, &format!("policy {verb} shop shop.yml")).await["impact"].take();
        assert_eq!(impact["restored_roles"], json!(["dev:host:shop/old"]));
        assert_eq!(
            column(&impact["restored_access"], "resource"),
            json!(["dev:folder:shop/prod", "dev:group:shop/staff"])
        );
    }
    assert_eq!(run_json(&cluster, "policy load shop shop.yml").await["impact"], Value::Null);

    cluster.write("keys.yml", "[!variable a/one, !variable a/two, !variable a/three]");
    ok("policy load root keys.yml").await;
    for line in ["a/ --dry-run", "a/one", "a/ --yes"] {
        assert!(ok(&format!("secret delete {line}")).await.stderr.contains("that file"), "{line}");
    }

    ok("grant shop/old shop/dev/").await;
    let impact = run_json(&cluster, "policy replace shop shop.yml").await["impact"].take();
    assert_eq!(column(&impact["removed_access"], "resource"), json!(["dev:folder:shop/dev"]));
}
