//! Tests the translation of ACL policies into permits.

use super::*;

struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        usize::try_from(self.0 >> 33).unwrap() % end
    }

    fn pick(&mut self, choices: &[&'static str]) -> &'static str {
        choices[self.below(choices.len())]
    }

    fn path(&mut self, segments: &[&'static str]) -> String {
        let depth = self.below(3) + 1;
        (0..depth).map(|_| self.pick(segments)).collect::<Vec<_>>().join("/")
    }

    fn rule(&mut self) -> Generated {
        let start = self.pick(&["secret/data/", "secret/data/", "secret/+/", "+/data/"]);
        let start = if self.below(4) == 0 {
            self.pick(&["secret/destroy/", "secret/metadata/", "secret/metadata/"])
        } else {
            start
        };
        let middle = self.path(&["a", "a", "ab", "b", "+"]);
        let path = match self.below(12) {
            0 => format!("{start}*"),
            1 => format!("{start}{TEMPLATE}/*"),
            _ => format!("{start}{middle}{}", self.pick(&["", "", "/*", "/*", "*", "/"]))
                .replace("+*", "*"),
        };
        let capabilities = self.pick(&[
            "read",
            "read",
            "read update",
            "create read update",
            "create read update delete",
            "create read update delete list",
            "create read update patch delete list",
            "create update delete",
            "read list",
            "patch",
            "delete",
            "create",
            "update",
            "list",
            "deny",
        ]);
        Generated { path, capabilities, is_wrapped: self.below(15) == 0 }
    }
}

const TEMPLATE: &str = "{{identity.entity.name}}";

struct Generated {
    path: String,
    capabilities: &'static str,
    is_wrapped: bool,
}

impl Generated {
    fn to_hcl(&self) -> String {
        let capabilities = json!(self.capabilities.split(' ').collect::<Vec<_>>());
        let wrapping = if self.is_wrapped { "max_wrapping_ttl = 60" } else { "" };
        format!("path \"{}\" {{\ncapabilities = {capabilities}\n{wrapping}\n}}\n", self.path)
    }
}

fn reference_matches(pattern: &str, path: &str) -> bool {
    if pattern == "*" {
        return true;
    }
    if let Some(rest) = pattern.strip_prefix('+') {
        return reference_matches(rest, path.trim_start_matches(|c: char| c != '/'));
    }
    match (pattern.bytes().next(), path.bytes().next()) {
        (Some(left), Some(right)) => left == right && reference_matches(&pattern[1..], &path[1..]),
        (left, right) => left == right,
    }
}

/// Vault's documented rule, for a caller whose templates expand to `entity`.
fn reference_allows(rules: &[&Generated], entity: &str, capability: &str, path: &str) -> bool {
    let expanded = rules.iter().map(|rule| (rule.path.replace(TEMPLATE, entity), *rule));
    let matching: Vec<_> = expanded.filter(|(text, _)| reference_matches(text, path)).collect();
    let best = matching.iter().map(|(text, _)| text.clone()).max_by_key(|text| {
        let first = text.find(['+', '*']).unwrap_or(usize::MAX);
        let fewer_wildcards = usize::MAX - text.matches('+').count();
        (first, !text.ends_with('*'), fewer_wildcards, text.len(), text.clone())
    });
    let merged: Vec<_> = matching.iter().filter(|(text, _)| Some(text) == best.as_ref()).collect();
    merged.iter().any(|(_, rule)| rule.capabilities.contains(capability))
        && !merged.iter().any(|(_, rule)| rule.capabilities == "deny" || rule.is_wrapped)
}

/// Whether every release of Vault allows listing a directory. They differ in the form that they try first.
fn reference_lists(rules: &[&Generated], entity: &str, path: &str) -> bool {
    let slashed = format!("{path}/");
    let is_matched = |form: &str| {
        rules.iter().any(|rule| reference_matches(&rule.path.replace(TEMPLATE, entity), form))
    };
    let forms = [slashed.as_str(), path];
    let exact = forms.into_iter().find(|form| rules.iter().any(|rule| rule.path == *form));
    [forms, [path, slashed.as_str()]].into_iter().all(|order| {
        exact
            .or_else(|| order.into_iter().find(|form| is_matched(form)))
            .is_some_and(|form| reference_allows(rules, entity, "list", form))
    })
}

/// Each privilege, with the requests that it allows, as `ENDPOINT:CAPABILITY`.
const REQUESTS: [(&str, &str); 10] = [
    ("execute", "data:read"),
    ("list", "metadata:list"),
    ("metadata", "metadata:read"),
    ("create", "data:create data:update"),
    ("write", "data:update"),
    ("patch", "data:patch"),
    ("delete", "data:delete"),
    ("destroy", "delete:update undelete:update destroy:update"),
    ("manage", "metadata:create metadata:update metadata:delete"),
    (
        "update",
        "data:update data:patch data:delete delete:update undelete:update destroy:update \
         metadata:create metadata:update metadata:patch metadata:delete",
    ),
];

fn reference_allows_all(rules: &[&Generated], entity: &str, requests: &str, secret: &str) -> bool {
    requests.split(' ').all(|request| {
        let (endpoint, capability) = request.split_once(':').unwrap();
        let path = format!("secret/{endpoint}/{secret}");
        if capability == "list" {
            reference_lists(rules, entity, &path)
        } else {
            reference_allows(rules, entity, capability, &path)
        }
    })
}

#[test]
fn generated_roles_have_the_access_that_vault_gave_or_less_with_a_report() {
    let names = ["default", "p1", "p2", "p3"];
    let (mut allowed, mut granted) = (0, BTreeSet::new());
    for seed in 0..150 {
        let mut random = Random(seed);
        let secrets: BTreeSet<String> = (0..12).map(|_| random.path(&["a", "ab", "b"])).collect();
        let policies =
            names.map(|_| (0..=random.below(3)).map(|_| random.rule()).collect::<Vec<_>>());
        let texts: Vec<String> =
            policies.iter().map(|rules| rules.iter().map(Generated::to_hcl).collect()).collect();
        let hosts = json!({"one": {"token_policies": ["p1"]}, "all": {"token_policies": names}});
        let mappings = json!({"g2": {"policies": ["p2"]}, "g3": {"policies": ["p3"]}});
        let mut imported = Imported::new(&vault(
            &secrets.iter().map(String::as_str).collect::<Vec<_>>(),
            &names.into_iter().zip(texts.iter().map(String::as_str)).collect::<Vec<_>>(),
            vec![method("approle", "approle", hosts), method("ldap", "ldap", mappings)],
        ));
        let future: BTreeSet<String> = (0..6).map(|_| random.path(&["a", "ac", "b"])).collect();
        let added: Vec<_> =
            future.iter().map(|path| format!("- !variable secret/{path}/k")).collect();
        imported.load(&added.join("\n"));
        // The last field says whether the access depends on anything but these policies.
        let callers = [
            ("host:vault/approle/one", "auth/approle/role/one", vec![0_usize, 1], false),
            ("host:vault/approle/all", "auth/approle/role/all", vec![0, 1, 2, 3], false),
            ("group:conjur/authn-ldap/ldap/groups/g2", "auth/ldap/groups/g2", vec![0, 2], true),
            ("group:conjur/authn-ldap/ldap/groups/g2", "", vec![0, 2, 3], true),
        ];
        for (role, source, held, is_open) in callers {
            let rules: Vec<&Generated> = held.iter().flat_map(|&one| &policies[one]).collect();
            let is_exact = !is_open && !rules.iter().any(|rule| rule.path.contains(TEMPLATE));
            let is_reported = source.is_empty()
                || imported.reports(source)
                || held.iter().any(|&one| imported.reports(&format!("policy {}", names[one])));
            for secret in secrets.union(&future) {
                let variable = format!("secret/{secret}/k");
                let updates = imported.allows(role, "update", &variable);
                let is_future = !secrets.contains(secret);
                for (privilege, requests) in REQUESTS {
                    let here = imported.allows(role, privilege, &variable)
                        || (updates
                            && matches!(
                                privilege,
                                "write" | "patch" | "delete" | "destroy" | "manage"
                            ));
                    allowed += usize::from(here);
                    granted.extend(here.then_some((privilege, is_future)));
                    for entity in ["a", "b/a", "nobody"] {
                        let there = reference_allows_all(&rules, entity, requests, secret);
                        let may_be_less = is_reported && (!is_exact || is_future);
                        assert!(
                            here == there || (there && may_be_less),
                            "seed {seed}: {role} {privilege} {secret}: {here}\n{texts:#?}\n{}",
                            imported.text
                        );
                    }
                }
            }
        }
    }
    assert!(allowed > 300 && granted.len() == 2 * REQUESTS.len(), "{allowed} {granted:?}");
}

#[test]
fn managing_a_whole_mount_needs_access_to_its_settings() {
    for (path, covers_mount) in [("secret/*", true), ("secret/+/*", false)] {
        let text = format!(r#"path "{path}" {{ policy = "write" }}"#);
        let imported = Imported::new(&vault(&["a"], &[("p", text.as_str())], vec![]));
        let role = "group:vault/policies/p";
        assert!(!imported.allows(role, "update", "secret/a/k") && !imported.reports("policy p"));
        for privilege in ["manage", "metadata"] {
            assert!(imported.allows(role, privilege, "secret/a/k"));
            let on_mount = is_allowed(&imported.state, &id(role), privilege, &id("folder:secret"));
            assert_eq!(on_mount, covers_mount, "{privilege} for {path}");
        }
    }
}

#[test]
fn metadata_and_version_changes_are_imported_separately() {
    let policy = |endpoints: &[&str]| {
        let all = r#"["create", "read", "update", "delete", "patch", "list"]"#;
        let rule = |one: &&str| format!(r#"path "secret/{one}/tf/*" {{ capabilities = {all} }}"#);
        endpoints.iter().map(rule).collect::<Vec<_>>().join("\n")
    };
    for (text, expected) in [
        (policy(&["data", "metadata"]), "execute list metadata create write patch delete manage"),
        (policy(&["delete", "undelete", "destroy"]), "destroy"),
        (policy(&["delete", "undelete"]), ""),
    ] {
        let imported = Imported::new(&vault(&["tf/a"], &[("p", text.as_str())], vec![]));
        let all = REQUESTS.iter().map(|(privilege, _)| *privilege);
        let held: Vec<_> = all
            .filter(|privilege| {
                imported.allows("group:vault/policies/p", privilege, "secret/tf/a/k")
            })
            .collect();
        assert_eq!(held.join(" "), expected, "{text}");
        assert_eq!(imported.reports("policy p"), expected != "destroy", "{text}");
    }
}

#[test]
fn common_patterns_are_exact_for_future_secrets_in_both_versions() {
    let text = r#"path "secret/data/shop/*" { capabilities = ["read"] }
                  path "secret/metadata/shop/*" { capabilities = ["list"] }
                  path "secret/data/db" { capabilities = ["read"] }
                  path "old/shop/*" { capabilities = ["read", "list"] }
                  path "old/db" { capabilities = ["read"] }"#;
    let mut inventory = vault(&[], &[("p", text)], vec![]);
    inventory.mounts.push(Mount { name: "old".into(), ..Mount::default() });
    let imported = Imported::new(&inventory);
    assert!(imported.report.inexact.is_empty());
    let role = id("group:vault/policies/p");
    for mount in ["secret", "old"] {
        for (path, expected) in
            [("shop", "list"), ("shop/a/b", "execute list"), ("db", "execute"), ("db/a", "")]
        {
            let folder = id(&format!("folder:{mount}/{path}"));
            let all = REQUESTS.iter().map(|(privilege, _)| *privilege).chain(["read"]);
            let held: Vec<_> = all
                .filter(|privilege| is_allowed(&imported.state, &role, privilege, &folder))
                .collect();
            assert_eq!(held.join(" "), expected, "{folder}");
        }
    }
}

#[test]
fn filtered_list_is_left_out() {
    let text = r#"path "secret/metadata/*" {
        capabilities = ["list"]
        list_scan_response_keys_filter_path = "x"
    }"#;
    let imported = Imported::new(&vault(&["a/b"], &[("p", text)], vec![]));
    assert!(!imported.allows("group:vault/policies/p", "list", "secret/a/b/k"));
    assert!(imported.reports("policy p"));
}

#[test]
fn a_denied_folder_is_not_reported_as_a_secret() {
    let deny = r#"path "secret/data/hr/*" { capabilities = ["deny"] }"#;
    let text = format!("{}\n{deny}", READ_ALL.1);
    let (_, report) = translate(&vault(&["a", "hr/a"], &[("p", text.as_str())], vec![]));
    assert!(report.inexact.iter().all(|one| !one.message.contains("secret/hr")));
}

#[test]
fn all_common_forms_of_a_policy_are_parsed() {
    for text in [
        "# c\npath \"a/*\"\n{\n  capabilities = [\"read\", \"list\",] // c\n}",
        r#"name = "p" /* c */ "path" "/a/*" { "policy" = "read", comment = "x" }"#,
        r#"{"path": {"a/*": {"capabilities": ["read", "list"]}}}"#,
        r#"{"path": [{"a/*": [{"capabilities": ["read", "list"]}]}]}"#,
        r#" {"path": {"a/*": {"capabilities": ["read", "list",],} , } }"#,
        "path \"a/*\" {\r\ncomment = <<END\r\n\" }\r\nEND\r\npolicy = \"write\"\r\n}\r\n",
        "path \"a/*\" {\ncomment = <<-END\nEND\n}\npath \"b\" {\n END\npolicy = \"read\"\n}",
    ] {
        let parsed = rules::parse("p", text).unwrap();
        assert_eq!(parsed.len(), 1, "{text}");
        assert!(parsed[0].pattern.body == "a/" && parsed[0].has("read") && parsed[0].has("list"));
    }
    let repeated = r#"{"path": {"a": {"policy": "deny"}, "a": {"policy": "read"}}}"#;
    assert_eq!(rules::parse("p", repeated).unwrap().len(), 2);
    for text in [
        "path \"a\" {",
        "path \"a\" { capabilities = {} }",
        "path \"a\" { comment = <<END\n}",
        r#"{"path": {"a": {"policy": "read"} "b": {"policy": "read"}}}"#,
        &"a {".repeat(9999),
    ] {
        assert!(rules::parse("p", text).is_err());
    }
}

#[test]
fn unknown_policies_and_identities_can_take_access_away() {
    let hosts = json!({
        "plain": {"token_policies": ["all", "missing"], "role_id": "1"},
        "broken": {"token_policies": ["all", "broken"], "role_id": "2"},
        "entity": {"token_policies": ["all"], "role_id": "3"},
    });
    let deny = ("deny", r#"path "secret/data/a" { capabilities = ["deny"] }"#);
    let methods = vec![method("approle", "approle", hosts)];
    let mut inventory = vault(&["a", "b"], &[READ_ALL, ("broken", "path {{"), deny], methods);
    inventory.identities.push(Identity {
        label: "identity entity e".to_owned(),
        policies: BTreeSet::from(["deny".to_owned()]),
        is_disabled: false,
        aliases: vec![("approle".to_owned(), "3".to_owned())],
    });
    let imported = Imported::new(&inventory);
    for (role, expected) in
        [("plain", [true; 2]), ("broken", [false; 2]), ("entity", [false, true])]
    {
        let host = format!("host:vault/approle/{role}");
        let found = ["secret/a/k", "secret/b/k"].map(|key| imported.allows(&host, "execute", key));
        assert_eq!(found, expected, "{role}");
        assert_eq!(imported.reports(&format!("auth/approle/role/{role}")), role != "plain");
    }
}

#[test]
fn a_prefix_does_not_expose_the_secret_at_its_path_and_names_stay_text() {
    let name = "x\"\n- !user evil\u{2028}\u{85}\u{feff}x";
    let policy = (name, r#"path "secret/data/a/b/*" { capabilities = ["read"] }"#);
    let methods = vec![method("approle", "approle", json!({"r": {"token_policies": [name]}}))];
    let imported = Imported::new(&vault(&["a/b", "a/b/c"], &[policy], methods));
    assert!(imported.allows("host:vault/approle/r", "execute", "secret/a/b/c/k"));
    assert!(!imported.allows("host:vault/approle/r", "execute", "secret/a/b/k"));
    assert!(imported.state.resource(&id("user:evil")).is_none());
}

#[test]
fn rules_for_listing_and_metadata_are_reported_only_if_the_permits_do_not_cover_them() {
    for (path, capability, is_exact) in [
        ("secret/metadata/x/*", "list", true),
        ("secret/metadata/x", "list", true),
        ("secret/metadata/x/", "list", true),
        ("secret/metadata/x/a", "read", true),
        ("secret/destroy/w/*", "update", false),
        ("old/x/", "list", true),
        ("old/x", "list", true),
        ("old/", "list", true),
        ("secret/metadata/*", "list", true),
        ("secret/metadata/x*", "list", false),
        ("secret/metadata/x/*", "delete", false),
        ("secret/metadata/x/*", "deny", false),
        ("secret/destroy/x/*", "update", false),
        ("secret/subkeys/x/*", "read", true),
        ("secret/subkeys/y/*", "read", false),
        ("secret/config", "read", false),
    ] {
        let text = format!(
            r#"path "secret/data/x/*" {{ capabilities = ["read"] }}
               path "secret/data/w/*" {{ policy = "write" }}
               path "old/x/*" {{ capabilities = ["read"] }}
               path "{path}" {{ capabilities = ["{capability}"] }}"#
        );
        let built_in = ("default-ceiling", r#"path "policy/default" { policy = "read" }"#);
        let mut inventory = vault(&["x/a", "y/a"], &[("p", text.as_str()), built_in], vec![]);
        inventory.mounts.push(Mount { name: "old".into(), ..Mount::default() });
        let (_, report) = translate(&inventory);
        assert_eq!(report.inexact.is_empty(), is_exact, "{capability} on {path}");
    }
}

/// A rule for the folder that a field of an alias names.
fn template(accessor: &str, field: &str, capability: &str) -> String {
    let placeholder = format!("{{{{ identity.entity.aliases.{accessor}.{field} }}}}");
    format!(r#"path "secret/data/{placeholder}/*" {{ capabilities = ["{capability}"] }}"#)
}

#[test]
fn templates_are_substituted_only_if_the_role_determines_them() {
    let app = || json!({"role_id": "shop"});
    let pods = |namespaces: &[&str]| json!({"bound_service_account_names": ["shop"], "bound_service_account_namespaces": namespaces});
    let job = |value: Value| json!({"role_type": "jwt", "user_claim": "team", "bound_claims": {"team": value}, "claim_mappings": {"/team": "t", "other": "o"}});
    let namespace = "metadata.service_account_namespace";
    for (kind, mut role, accessor, field, is_known) in [
        ("approle", app(), "m", "metadata.role_name", true),
        ("approle", app(), "m", "name", true),
        ("approle", app(), "other", "name", false),
        ("approle", app(), "m", "metadata.team", false),
        ("kubernetes", pods(&["shop"]), "m", namespace, true),
        ("kubernetes", pods(&["a", "b"]), "m", "metadata.service_account_name", true),
        ("kubernetes", pods(&["shop", "bank"]), "m", namespace, false),
        ("kubernetes", pods(&["sho*"]), "m", namespace, false),
        ("jwt", job(json!("shop")), "m", "name", true),
        ("jwt", job(json!(["shop"])), "m", "metadata.t", true),
        ("jwt", job(json!("bank")), "m", "metadata.role", true),
        ("jwt", job(json!("shop")), "m", "metadata.o", false),
        ("jwt", job(json!("+")), "m", "name", false),
        ("jwt", job(json!("shop/a")), "m", "name", false),
    ] {
        role["token_policies"] = json!(["p"]);
        let host = match kind {
            "approle" => "host:vault/m/shop",
            _ => "host:conjur/authn-jwt/m/roles/shop",
        };
        let import = |text: &str| {
            let methods = vec![method("m", kind, json!({"shop": role}))];
            Imported::new(&vault(&["shop/a/b", "bank/a"], &[("p", text)], methods))
        };
        let reads = |imported: &Imported, role: &str| {
            ["secret/shop/a/b/k", "secret/bank/a/k"]
                .map(|key| imported.allows(role, "execute", key))
        };
        let imported = import(&template(accessor, field, "read"));
        assert_eq!(reads(&imported, host), [is_known, false], "{kind} {field}");
        assert_eq!(reads(&imported, "group:vault/policies/p"), [false; 2]);
        assert_eq!(imported.reports("policy p"), !is_known, "{kind} {field}");
        assert!(!imported.reports("auth/m/role/shop"));

        let imported = import(&format!("{}\n{}", READ_ALL.1, template(accessor, field, "deny")));
        assert_eq!(reads(&imported, host), [false, is_known], "{kind} {field}");
        assert!(imported.reports("policy p"));
    }
}

#[test]
fn rules_for_own_leases_are_exact() {
    for (path, capabilities, is_exact) in [
        ("sys/leases/renew", r#""update""#, true),
        ("sys/leases/revoke/database/creds/a/*", r#""update", "sudo""#, true),
        ("sys/leases/*", r#""create", "update""#, true),
        ("sys/renew/*", r#""update""#, true),
        ("sys/leases/revoke-prefix/*", r#""update", "sudo""#, false),
        ("sys/leases/*", r#""list", "sudo""#, false),
        ("sys/leases/renew", r#""deny""#, false),
        ("sys/*", r#""update""#, false),
    ] {
        let text = format!(r#"path "{path}" {{ capabilities = [{capabilities}] }}"#);
        let (_, report) = translate(&vault(&[], &[("p", text.as_str())], vec![]));
        assert_eq!(report.inexact.is_empty(), is_exact, "{capabilities} on {path}");
    }
}

#[test]
fn policy_of_the_import_itself_is_translated_only_if_a_role_has_it() {
    let text = format!(r#"{} path "sys/auth" {{ capabilities = ["read"] }}"#, READ_ALL.1);
    for (roles, is_held) in
        [(json!({}), false), (json!({"app": {"token_policies": ["conclave-import"]}}), true)]
    {
        let methods = vec![method("approle", "approle", roles)];
        let imported = Imported::new(&vault(&["a"], &[("conclave-import", &text)], methods));
        let has_group =
            imported.allows("group:vault/policies/conclave-import", "execute", "secret/a/k");
        assert_eq!([has_group, !imported.report.inexact.is_empty()], [is_held; 2]);
    }
}
