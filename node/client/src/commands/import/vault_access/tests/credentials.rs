//! Tests the translation of database and AWS roles.

use super::*;

#[test]
fn database_roles_become_dynamic_variables_with_the_permits_of_their_rules() {
    let all = r#"path "db/creds/*" { capabilities = ["read"] }"#;
    let denied = format!("{all}\n{}", READ_RW.replace("read", "deny"));
    let wrapped = READ_RW.replace(" }", ", min_wrapping_ttl = 1 }");
    for (policy, expected, is_exact) in [
        (READ_RW, [true, false], true),
        (all, [true, true], false),
        (denied.as_str(), [false, true], false),
        (wrapped.as_str(), [false, false], false),
        (r#"path "db/creds/rw" { capabilities = ["update"] }"#, [false, false], true),
        (r#"path "db/roles/rw" { capabilities = ["read"] }"#, [false, false], false),
    ] {
        let imported = Imported::new(&vault_with_database(policy, "SELECT"));
        let found = ["data/dynamic/db/rw", "data/dynamic/db/ro"]
            .map(|variable| imported.allows(APP, "execute", variable));
        assert_eq!(found, expected, "{policy}");
        assert_eq!(imported.reports("policy p"), !is_exact, "{policy}");
    }
    let imported = Imported::new(&vault_with_database(READ_RW, "SELECT"));
    let term = |name: &str| imported.annotation("variable:data/dynamic/db/rw", name).unwrap();
    let terms = ["dynamic/issuer", "dynamic/ttl", "dynamic/max-ttl"].map(term);
    assert_eq!(terms, ["vault-db-shop", "600", "7200"]);
    let grant = format!("GRANT SELECT ON orders TO {};", term("dynamic/role"));
    assert!(imported.report.sql["vault-db-shop"].contains(&grant));
    assert!(!imported.reports("db/roles/rw") && !imported.reports("db/config/shop"));
    assert!(imported.reports("db/roles/barred") && !imported.text.contains("barred"));
    assert!(!format!("{}{}", imported.text, imported.report.to_text()).contains("hunter2"));
}

#[test]
fn a_key_value_mount_never_covers_dynamic_variables() {
    let mut inventory = vault_with_database(r#"path "data/*" { policy = "read" }"#, "SELECT");
    inventory.mounts.push(Mount { name: "data".into(), ..Mount::default() });
    let imported = Imported::new(&inventory);
    assert!(imported.reports("mount db") && !imported.text.contains("data/dynamic"));
}

#[test]
fn aws_roles_are_imported_only_with_all_of_their_restrictions() {
    let assumed = |field: &str, value: Value| {
        let mut role = json!({"credential_type": "assumed_role", "role_arns": ["arn:a"]});
        role[field] = value;
        role
    };
    let roles = json!({
        "plain": assumed("policy_arns", Value::Null),
        "short": assumed("max_sts_ttl", json!(900)),
        "federated": {"credential_type": "federation_token", "policy_document": "{\"a\":1}"},
        "managed": assumed("policy_arns", json!(["arn:p"])),
        "tagged": assumed("session_tags", json!({"a": "b"})),
        "several": assumed("role_arns", json!(["arn:a", "arn:b"])),
        "user": {"credential_type": "iam_user"},
    });
    let policy = r#"path "aws/sts/plain" { capabilities = ["update"] }
                    path "aws/creds/managed" { capabilities = ["read"] }
                    path "aws/creds/short" {
                      capabilities = ["read"]
                      denied_parameters = { "ttl" = [] }
                    }"#;
    let mut inventory = vault(&[], &[("p", policy)], vec![]);
    let mount = IssuingMount {
        path: "aws".to_owned(),
        is_aws: true,
        tuning: tuning(),
        root: json!({"region": "eu-west-1"}),
        roles: serde_json::from_value(roles).unwrap(),
        ..IssuingMount::default()
    };
    add_engine(&mut inventory, mount);
    let (document, report) = translate(&inventory);
    let terms = document.credentials.iter().map(|one| {
        one.variables[0].annotations.values().map(String::as_str).collect::<Vec<_>>().join(" ")
    });
    let expected = [
        r#"{"a":1} vault-aws federation-token eu-west-1 3600"#,
        "vault-aws assume-role eu-west-1 arn:a 3600",
        "vault-aws assume-role eu-west-1 arn:a 900",
    ];
    assert_eq!(terms.collect::<Vec<_>>(), expected);
    assert!(render(&document).contains("dynamic/ttl: 900\n"));
    let permits = &document.groups["vault/policies/p"].permits;
    assert!(permits.keys().map(|target| target.path.as_str()).eq(["data/dynamic/aws/plain"]));
    let drafts = document.draft_groups.iter().map(|group| {
        let source = group.role.annotations["migrate/source"].as_str();
        let item = report.inexact.iter().find(|one| one.subject == source).unwrap();
        assert!(item.policy.as_ref().unwrap().contains(&group.role.id));
        (source.strip_prefix("aws/roles/").unwrap(), !group.members.is_empty())
    });
    let expected = [("managed", true), ("several", false), ("tagged", false), ("user", false)];
    assert_eq!(drafts.collect::<Vec<_>>(), expected);
    assert_eq!(report.aws_issuers[0]["id"], "vault-aws");
}
