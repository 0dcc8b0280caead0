//! Imports that replace an earlier file.

use super::*;

#[test]
fn a_later_file_revokes_what_vault_no_longer_allows() {
    let write = ("p", r#"path "secret/data/a/*" { policy = "write" }"#);
    let read = ("p", r#"path "secret/data/a/*" { policy = "read" }"#);
    let with = |policy: (&str, &str), roles: Value| {
        vault(&["a/b"], &[policy], vec![method("approle", "approle", roles)])
    };
    let role = json!({"token_policies": ["p"]});
    let wide = with(write, json!({"kept": role, "gone": role}));
    let narrow = with(read, json!({"kept": role}));
    let mut imported = Imported::new(&wide);
    let mut file = imported.text.replace('\n', "\r\n");
    for (inventory, expected) in
        [(&narrow, [true, false, false]), (&wide, [true; 3]), (&Inventory::default(), [false; 3])]
    {
        // A file that is replaced before it was loaded must not lose its revocations.
        for _ in 0..2 {
            file = write_again(inventory, &file).0;
        }
        imported.load(&file);
        let found = [("kept", "execute"), ("kept", "write"), ("gone", "execute")].map(
            |(name, privilege)| {
                imported.allows(&format!("host:vault/approle/{name}"), privilege, "secret/a/b/k")
            },
        );
        assert_eq!(found, expected, "{file}");
    }
}

#[test]
fn host_is_disabled_while_its_role_is_missing_or_has_another_role_id() {
    let policy = ("p", r#"path "secret/data/a/*" { policy = "read" }"#);
    let with = |roles: Value| vault(&["a/b"], &[policy], vec![method("approle", "approle", roles)]);
    let role = |role_id: &str| json!({"app": {"token_policies": ["p"], "role_id": role_id}});
    let (mut imported, host) = (Imported::new(&with(role("first"))), "host:vault/approle/app");
    for (roles, is_enabled, is_reported) in [
        (json!({}), false, false),
        (role("second"), false, true),
        (role("second"), false, true),
        (role("first"), true, false),
        (role("second"), false, true),
    ] {
        imported.repeat(&with(roles));
        let Report { former_hosts, commands, .. } = &imported.report;
        let allows = imported.allows(host, "execute", "secret/a/b/k");
        let found =
            [former_hosts.is_empty(), !imported.is_disabled(host), allows, !commands.is_empty()];
        assert_eq!(found, [is_enabled; 4], "{}", imported.text);
        let role_id = &imported.state.annotation(&id(host), "vault/role-id").unwrap().value;
        assert_eq!(role_id == "first", is_enabled);
        assert_eq!(imported.reports("auth/approle/role/app"), is_reported);
    }
}

#[test]
fn the_layout_of_the_earlier_file_does_not_change_what_is_revoked() {
    let with = |policy: &str, roles: Value| {
        let text = format!(r#"path "secret/data/a/*" {{ policy = "{policy}" }}"#);
        let methods = vec![method("approle", "approle", roles)];
        render(&translate(&vault(&["a/b"], &[("p", text.as_str())], methods)).0)
    };
    let role = json!({"token_policies": ["p"]});
    let wide = with("write", json!({"kept": role, "gone": role}));
    let narrow = with("read", json!({"kept": role}));
    let replace =
        |earlier: &str| revocations::append(narrow.clone(), &EarlierFile::parse(earlier)?);
    let expected = replace(&wide).unwrap();
    assert_eq!(expected.1, 4, "{}", expected.0);
    for earlier in [
        wide.replace("}\n", "} # reviewed\n"),
        wide.replace("{role:", "{ role:"),
        wide.replace(", resource:", ",\n    resource:"),
        wide.replace('"', "'"),
        format!("{wide}- !grant {{role: !group vault/policies/p, member: !user alice}}\n"),
    ] {
        assert_eq!(replace(&earlier).unwrap(), expected, "{earlier}");
    }
    replace(&format!("{wide}- !permit {{role:")).unwrap_err();
}

#[test]
fn a_later_file_replaces_the_login_settings_that_vault_no_longer_has() {
    let with = |app: Value, job: Value, default_role: &str| {
        let mut jwt = method("ci", "jwt", json!({"job": job}));
        jwt.config = json!({"default_role": default_role});
        vault(&[], &[], vec![method("a/b", "approle", json!({"app": app})), jwt])
    };
    let mut imported = Imported::new(&with(
        json!({"token_period": 60, "token_bound_cidrs": ["10.0.0.0/8"]}),
        json!({"role_type": "jwt", "bound_subject": "s", "bound_audiences": ["x"]}),
        "job",
    ));
    let later = with(
        json!({"token_bound_cidrs": ["10.1.0.0/16"]}),
        json!({"role_type": "jwt", "bound_subject": "s"}),
        "",
    );
    imported.load(&render(&translate(&later).0));
    let app = "host:vault/a/b/app";
    for (record, name, expected) in [
        (app, "vault/auth-path", "a/b"),
        (app, "vault/token-period", "none"),
        ("host:conjur/authn-jwt/ci/roles/job", "authn-jwt-match/ci/aud", "none"),
        ("webservice:conjur/authn-jwt/ci", "vault/default-role", ""),
    ] {
        assert_eq!(imported.state.annotation(&id(record), name).unwrap().value, expected, "{name}");
    }
    let networks = imported.state.credential(&id(app)).unwrap().restricted_to.clone();
    assert_eq!(networks, ["10.1.0.0/16".parse::<ipnet::IpNet>().unwrap()]);
}

#[test]
fn a_later_file_withdraws_database_access_and_privileges() {
    let mut imported = Imported::new(&vault_with_database(READ_RW, "ALL"));
    let earlier_role =
        imported.annotation("variable:data/dynamic/db/rw", "dynamic/role").unwrap().to_owned();
    let later = vault_with_database(&READ_RW.replace("rw", "ro"), "SELECT");
    let (file, count, _) = write_again(&later, &imported.text);
    imported.load(&file);
    assert!(count == 1 && !imported.allows(APP, "execute", "data/dynamic/db/rw"), "{file}");
    let roles = imported.annotation("policy:conjur/issuers/vault-db-shop", "issuer/roles").unwrap();
    assert!(!roles.contains(&earlier_role), "{roles}");
}

#[test]
fn unreadable_mount_is_not_taken_for_a_deleted_one() {
    let mut inventory = vault(&[], &[], Vec::new());
    inventory.issuing.insert("db".to_owned(), Err("permission denied".to_owned()));
    for (mount, is_found) in [("db", true), ("db2", false)] {
        for earlier in [
            format!(
                "- !permit {{role: !group vault/policies/a, privilege: execute, resource: !variable data/dynamic/{mount}/rw}}"
            ),
            format!(
                "- !group {{id: vault/manual/rw, annotations: {{migrate/source: {mount}/roles/rw}}}}"
            ),
        ] {
            let earlier = EarlierFile::parse(&earlier).unwrap();
            assert_eq!(revocations::unreadable_mount(&earlier, &inventory).is_some(), is_found);
        }
    }
}

#[test]
fn host_that_the_operator_disabled_in_the_file_stays_disabled_until_that_is_undone() {
    for (kind, host) in [("approle", "vault/m/app"), ("jwt", "conjur/authn-jwt/m/roles/app")] {
        let with = |uses: u8| {
            let role = json!({"role_id": "1", "role_type": "jwt", "bound_subject": "s", "token_num_uses": uses});
            vault(&[], &[], vec![method("m", kind, json!({"app": role}))])
        };
        let mut imported = Imported::new(&with(0));
        let line = format!("  id: \"{host}\"\n");
        imported.text =
            imported.text.replace(&line, &format!("{line}  restricted_to: 0.0.0.0/32\n"));
        for inventory in
            [with(0), with(1), with(0), Inventory::default(), Inventory::default(), with(0)]
        {
            imported.repeat(&inventory);
            assert!(imported.is_disabled(&format!("host:{host}")), "{}", imported.text);
            assert_eq!(imported.report.kept_disabled, [host]);
        }
        imported.text = imported.text.replace("  restricted_to: [\"0.0.0.0/32\"]\n", "");
        imported.repeat(&with(0));
        assert!(!imported.is_disabled(&format!("host:{host}")), "{}", imported.text);
    }
}
