//! The policies to start from that the report has for roles that are left out.

use super::*;

const ONCE: &str = "auth/m/role/once";
const READ_DB: &str = r#"path "db/*" { capabilities = ["read"] }"#;
const DRAFTS: [(&str, &str); 2] =
    [("db/roles/custom", "data/dynamic/db/custom"), ("db/static-roles/fixed", "db/fixed/password")];

/// The role `once`, which has a use limit, with changed settings. It is deleted if they are null.
fn with_role(kind: &str, changes: &Value) -> Inventory {
    let mut role = json!({"token_policies": ["all"], "token_num_uses": 1, "role_id": "1", "role_type": "jwt", "bound_subject": "s"});
    let roles = changes.as_object().map_or(json!({}), |changes| {
        role.as_object_mut().unwrap().extend(changes.clone());
        json!({"once": role})
    });
    vault(&["a"], &[READ_ALL], vec![method("m", kind, roles)])
}

#[test]
fn host_of_a_draft_has_access_only_while_vault_gives_it_on_the_same_terms() {
    let cases = [
        (json!({}), true),
        (json!({"token_num_uses": 0}), true),
        (json!({"token_policies": []}), false),
        (json!({"token_bound_cidrs": ["10.0.0.0/8"]}), false),
        (json!({"token_ttl": 60}), false),
        (json!({"role_id": "2", "bound_subject": "t"}), false),
        (Value::Null, false),
    ];
    for (kind, host) in
        [("approle", "host:vault/m/once"), ("jwt", "host:conjur/authn-jwt/m/roles/once")]
    {
        for (changes, keeps_access) in &cases {
            let mut imported = Imported::new(&with_role(kind, &json!({})));
            assert!(imported.state.resource(&id(host)).is_none());
            assert!(imported.report.commands.iter().all(|one| !one.contains("secret-id")));
            imported.load(&imported.draft(ONCE));
            assert!(imported.allows(host, "execute", "secret/a/k"));
            for _ in 0..2 {
                imported.repeat(&with_role(kind, changes));
                let allows = imported.allows(host, "execute", "secret/a/k");
                assert_eq!(allows, *keeps_access, "{kind} {changes}\n{}", imported.text);
            }
        }
    }
}

#[test]
fn changed_role_logs_in_again_once_its_new_draft_is_loaded() {
    let (host, service) =
        (id("host:conjur/authn-jwt/m/roles/once"), id("webservice:conjur/authn-jwt/m"));
    let mut imported = Imported::new(&with_role("jwt", &json!({"token_num_uses": 0})));
    for changes in [json!({}), json!({"bound_subject": "t"}), json!({})] {
        imported.repeat(&with_role("jwt", &changes));
        assert!(!is_allowed(&imported.state, &host, "authenticate", &service));
        imported.load(&imported.draft(ONCE));
        imported.repeat(&with_role("jwt", &changes));
        assert!(is_allowed(&imported.state, &host, "authenticate", &service));
    }
}

#[test]
fn secret_ids_of_a_draft_do_not_pass_to_another_role_with_its_name() {
    for uses in [0, 1] {
        let mut imported = Imported::new(&with_role("approle", &json!({})));
        imported.load(&imported.draft(ONCE));
        imported.repeat(&with_role("approle", &json!({"role_id": "2", "token_num_uses": uses})));
        assert!(imported.is_disabled("host:vault/m/once"));
        assert!(imported.reports(ONCE) && imported.draft(ONCE).is_empty());
    }
}

fn with_loaded_drafts() -> Imported {
    let mut imported = Imported::new(&vault_with_database(READ_DB, "SELECT"));
    for (source, variable) in DRAFTS {
        assert!(!imported.text.contains(variable));
        imported.load(&imported.draft(source));
    }
    imported
}

fn fetches(imported: &Imported) -> [bool; 2] {
    DRAFTS.map(|(_, variable)| imported.allows(APP, "execute", variable))
}

#[test]
fn access_to_the_draft_of_a_database_role_follows_the_rules() {
    let mut imported = with_loaded_drafts();
    assert!(!imported.allows(APP, "execute", "db/fixed/url"));
    for (policy, expected) in [(READ_DB, true), (READ_RW, false), (READ_DB, true)] {
        imported.repeat(&vault_with_database(policy, "SELECT"));
        assert_eq!(fetches(&imported), [expected; 2], "{}", imported.text);
    }
}

#[test]
fn changed_statements_need_a_new_draft_and_a_static_role_outlasts_its_deletion() {
    let changed = |policy: &str| {
        let mut inventory = vault_with_database(policy, "SELECT");
        let mount = inventory.issuing.get_mut("db").unwrap().as_mut().unwrap();
        mount.static_roles.clear();
        mount.roles.get_mut("custom").unwrap()["creation_statements"] = json!(["CALL less()"]);
        inventory
    };
    let mut imported = with_loaded_drafts();
    for changed_drafts in [&["db/roles/custom"][..], &[]] {
        imported.repeat(&changed(READ_DB));
        assert_eq!(imported.report.changed_drafts, changed_drafts);
        assert_eq!(imported.report.deleted_static_roles, ["db/static-roles/fixed"]);
        assert_eq!(fetches(&imported), [false, true], "{}", imported.text);
        assert!(!imported.reports("db/static-roles/fixed"));
    }
    imported.load(&imported.draft("db/roles/custom"));
    assert_eq!(fetches(&imported), [true; 2]);
    imported.repeat(&changed(READ_RW));
    assert_eq!(fetches(&imported), [false; 2]);
}

#[test]
fn static_role_that_is_refused_or_has_another_user_loses_its_access() {
    for is_refused in [true, false] {
        let mut inventory = vault_with_database(READ_DB, "SELECT");
        let mount = inventory.issuing.get_mut("db").unwrap().as_mut().unwrap();
        if is_refused {
            mount.connections.get_mut("shop").unwrap()["allowed_roles"] = json!(["custom"]);
        } else {
            mount.static_roles.get_mut("fixed").unwrap()["username"] = json!("reporting");
        }
        let mut imported = with_loaded_drafts();
        imported.repeat(&inventory);
        assert_eq!(fetches(&imported), [true, false], "{}", imported.text);
    }
}

#[test]
fn draft_keeps_the_ttl_of_secret_ids() {
    let imported = Imported::new(&with_role("approle", &json!({"secret_id_ttl": 5})));
    assert!(imported.draft(ONCE).contains("vault/m/once --file SECRET_IDS_FILE --ttl 5s"));
}
