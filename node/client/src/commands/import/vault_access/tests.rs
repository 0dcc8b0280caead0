//! Loads generated policy files, and compares the resulting access with Vault's.

use std::collections::BTreeSet;

use conclave_domain::access::rbac::{Subject, is_allowed};
use conclave_domain::apply::apply_in_memory;
use conclave_domain::journal::MemoryArchive;
use conclave_domain::model::command::{Actor, Command, Envelope, LoadMode};
use conclave_domain::model::feature_level::NEWEST;
use conclave_domain::model::records::{Digest, NewApiKey, RequestId, Sealed, SigningKey};
use conclave_domain::state::State;
use conclave_domain::types::id::{AccountName, Id};
use conclave_domain::types::time::{LogIndex, Timestamp};
use conclave_policy::{LoadRequest, PolicyRules, plan};
use serde_json::{Value, json};

use super::inventory::{Identity, Inventory, IssuingMount, Method, Mount, Tuning};
use super::render::render;
use super::report::Report;
use super::translate::translate;
use super::{former_roles, revocations, rules};

fn id(text: &str) -> Id {
    Id::parse(&format!("acme:{text}"), None).unwrap()
}

fn key() -> NewApiKey {
    NewApiKey { sealed: Sealed(vec![0]), digest: Digest([0; 32]) }
}

struct Imported {
    state: State,
    archive: MemoryArchive,
    index: u8,
    text: String,
    report: Report,
}

impl Imported {
    fn new(inventory: &Inventory) -> Self {
        let (document, report) = translate(inventory);
        let text = render(&document);
        let mut imported = Self {
            state: State::new(),
            archive: MemoryArchive::default(),
            index: 0,
            text: text.clone(),
            report,
        };
        let account = AccountName::new("acme").unwrap();
        let signing_key =
            SigningKey { id: "kid".to_owned(), public: vec![1], private: Sealed(vec![2]) };
        imported.run(Command::RaiseLevel { level: NEWEST });
        imported.run(Command::CreateAccount { account, signing_key, admin_key: key() });
        let mut variables = vec!["- !host unrelated".to_owned()];
        for mount in &inventory.mounts {
            let ids = mount.secrets.iter().map(|path| format!("{}/{path}/k", mount.name));
            variables.extend(ids.map(|id| format!("- !variable {}", json!(id))));
        }
        imported.load(&variables.join("\n"));
        imported.load(&text);
        imported
    }

    fn run(&mut self, body: Command) {
        self.index += 1;
        let envelope = Envelope {
            request_id: RequestId([self.index; 16]),
            actor: Actor::Node,
            at: Timestamp(self.index.into()),
            client_ip: "127.0.0.1".to_owned(),
            body,
        };
        apply_in_memory(&mut self.state, &mut self.archive, LogIndex(self.index.into()), &envelope)
            .reply
            .unwrap();
    }

    fn load(&mut self, text: &str) {
        let (policy, admin, mode) = (id("policy:root"), id("user:admin"), LoadMode::Update);
        let (actor, rules) = (Subject::from(&admin), PolicyRules::default());
        let planned = plan(&self.state, &LoadRequest { policy: &policy, mode, text, actor, rules })
            .unwrap_or_else(|error| panic!("{error}\n{text}"));
        let mistake = planned.warnings.iter().find(|one| one.starts_with("The annotation"));
        assert_eq!(mistake, None, "{text}");
        self.run(Command::LoadPolicy {
            policy,
            mode,
            text: text.to_owned(),
            text_sha256: "0".repeat(64),
            based_on: planned.based_on.clone(),
            changes: planned.into_changes(|_| key()),
        });
    }

    fn allows(&self, role: &str, privilege: &str, variable: &str) -> bool {
        is_allowed(&self.state, &id(role), privilege, &id(&format!("variable:{variable}")))
    }

    fn reports(&self, subject: &str) -> bool {
        self.report.inexact.iter().any(|one| one.subject == subject)
    }

    fn annotation(&self, record: &str, name: &str) -> Option<&str> {
        self.state.annotation(&id(record), name).map(|found| found.value.as_str())
    }

    /// The policy to start from that the report has for an item.
    fn draft(&self, subject: &str) -> String {
        let items = self.report.inexact.iter().filter(|one| one.subject == subject);
        items.filter_map(|one| one.policy.as_deref()).collect()
    }
}

/// Secrets with the key `k` in the version 2 mount `secret`.
fn vault(secrets: &[&str], policies: &[(&str, &str)], methods: Vec<Method>) -> Inventory {
    let secrets = secrets.iter().map(|&path| path.to_owned()).collect();
    let parsed = policies.iter().map(|&(name, text)| (name.to_owned(), rules::parse(name, text)));
    Inventory {
        mounts: vec![Mount {
            name: "secret".into(),
            is_versioned: true,
            secrets,
            unlisted: vec![],
        }],
        policies: parsed.collect(),
        methods,
        ..Inventory::default()
    }
}

fn tuning() -> Tuning {
    Tuning { default_ttl: 2_764_800, max_ttl: 2_764_800, ..Tuning::default() }
}

fn method(path: &str, kind: &str, roles: Value) -> Method {
    Method {
        path: path.to_owned(),
        kind: kind.to_owned(),
        accessor: path.to_owned(),
        tuning: tuning(),
        config: json!({}),
        roles: serde_json::from_value(roles).unwrap(),
        ..Method::default()
    }
}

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

const READ_ALL: (&str, &str) = ("all", r#"path "secret/data/*" { capabilities = ["read"] }"#);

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
fn roles_whose_bounds_cannot_be_expressed_are_left_out() {
    let jwt = json!({
        "glob": {"role_type": "jwt", "bound_claims_type": "glob", "bound_claims": {"/a/b": "x*", "a/b~": "y"},
                 "token_bound_cidrs": ["10.1.2.3/16", "192.0.2.1"], "bound_cidrs": ["10.0.0.0/8"],
                 "token_period": 31_536_000},
        "star": {"role_type": "jwt", "bound_claims": {"ref": "x*"}},
        "fraction": {"role_type": "jwt", "bound_claims": {"n": 7.5}},
        "audience": {"role_type": "jwt", "bound_claims": {"aud": "x"}},
        "typed": {"role_type": "jwt", "bound_claims": {"n": [7, "8", true]}},
        "once": {"role_type": "jwt", "bound_subject": "s", "token_num_uses": 1},
        "open": {"role_type": "jwt"},
        "dots": {"role_type": "jwt", "bound_subject": "a/../b"},
    });
    let pods = json!({"r": {"bound_service_account_names": ["a"], "bound_service_account_namespaces": ["b"]}});
    let methods = vec![
        method("ci/main", "jwt", jwt),
        method("k/prod", "kubernetes", pods.clone()),
        method("k-prod", "kubernetes", pods),
    ];
    let inventory = vault(&[], &[], methods);
    let (document, _) = translate(&inventory);
    let [host, typed] = document.roles.as_slice() else { panic!("{}", render(&document)) };
    assert_eq!(typed.annotations["authn-jwt-match/ci-main/n"], r#"[7,"8",true]"#);
    assert_eq!(host.annotations["authn-jwt-match/ci-main/a~1b~0"], r#"["y"]"#);
    assert_eq!(host.id, "conjur/authn-jwt/ci-main/roles/glob");
    assert_eq!(host.annotations["authn-jwt-match/ci-main/a/b"], r#"["x*"]"#);
    assert_eq!(host.annotations["vault/token-period"], "2764800");
    assert_eq!(host.restricted_to, ["10.1.0.0/16"]);
    let imported = Imported::new(&inventory);
    for role in ["star", "fraction", "audience", "once", "open", "dots"] {
        assert!(imported.reports(&format!("auth/ci/main/role/{role}")), "{role}");
    }
    assert!(imported.reports("auth/k/prod") && imported.reports("auth/k-prod"));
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

#[test]
fn services_have_the_settings_that_vault_takes_from_its_defaults() {
    let pods = json!({"r": {"bound_service_account_names": ["a"], "bound_service_account_namespaces": ["b"]}});
    let mut cluster = method("k", "kubernetes", pods);
    cluster.config = json!({"kubernetes_host": "https://kubernetes.default.svc", "disable_iss_validation": false});
    let mut directory = method("ad", "ldap", json!({}));
    directory.config = json!({"userattr": "cn", "upndomain": "example.com"});
    let (document, report) = translate(&vault(&[], &[], vec![cluster, directory]));
    assert_eq!(
        document.services[0].variables,
        ["kubernetes/api-url", "kubernetes/ca-cert", "kubernetes/service-account-token", "issuer"]
    );
    assert!(report.inexact.iter().any(|one| one.subject == "auth/k"));
    let filter = &document.services[1].annotations["ldap-authn/filter_template"];
    assert_eq!(filter, "(userPrincipalName=%s@example.com)");
}

#[test]
fn a_jwt_role_requires_its_user_claim() {
    let role = |claim: &str, is_pointer: bool| json!({"role_type": "jwt", "bound_subject": "s", "user_claim": claim, "user_claim_json_pointer": is_pointer});
    let mut roles =
        json!({"a": role("x/y", false), "b": role("/x/y", true), "c": role("sub", false)});
    roles["c"]["groups_claim"] = json!("teams");
    let imported = Imported::new(&vault(&[], &[], vec![method("ci", "jwt", roles)]));
    for (name, claim, expected) in
        [("a", "x~1y", r#"["*"]"#), ("b", "x/y", r#"["*"]"#), ("c", "sub", r#"["s"]"#)]
    {
        let host = id(&format!("host:conjur/authn-jwt/ci/roles/{name}"));
        let found = imported.state.annotation(&host, &format!("authn-jwt-match/ci/{claim}"));
        assert_eq!(found.unwrap().value, expected, "{name}");
        assert_eq!(imported.reports(&format!("auth/ci/role/{name}")), name == "c");
    }
}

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
            file = revocations::append(render(&translate(inventory).0), &file).unwrap().0;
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
    let mut file = imported.text.clone();
    for (roles, is_enabled, is_reported) in [
        (json!({}), false, false),
        (role("second"), false, true),
        (role("second"), false, true),
        (role("first"), true, false),
        (role("second"), false, true),
    ] {
        let (mut document, mut report) = translate(&with(roles));
        let earlier = revocations::statements_of(&file).unwrap();
        let disabled = former_roles::disable(&earlier, &mut document, &mut report);
        file = revocations::append(render(&document), &file).unwrap().0;
        imported.load(&file);
        let networks = &imported.state.credential(&id(host)).unwrap().restricted_to;
        let allows = imported.allows(host, "execute", "secret/a/b/k");
        let found = [disabled.is_empty(), networks.is_empty(), allows, !report.commands.is_empty()];
        assert_eq!(found, [is_enabled; 4], "{file}");
        let role_id = &imported.state.annotation(&id(host), "vault/role-id").unwrap().value;
        assert_eq!(role_id == "first", is_enabled);
        imported.report = report;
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
    let expected = revocations::append(narrow.clone(), &wide).unwrap();
    assert_eq!(expected.1, 4, "{}", expected.0);
    for earlier in [
        wide.replace("}\n", "} # reviewed\n"),
        wide.replace("{role:", "{ role:"),
        wide.replace(", resource:", ",\n    resource:"),
        wide.replace('"', "'"),
        format!("{wide}- !grant {{role: !group vault/policies/p, member: !user alice}}\n"),
    ] {
        assert_eq!(revocations::append(narrow.clone(), &earlier).unwrap(), expected, "{earlier}");
    }
    revocations::append(narrow, &format!("{wide}- !permit {{role:")).unwrap_err();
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
fn bounds_on_issuer_and_audience_are_imported() {
    let role = |audiences: &[&str], claims: Value| {
        let mut role =
            json!({"role_type": "jwt", "bound_claims_type": "glob", "user_claim": "iss"});
        role["bound_audiences"] = json!(audiences);
        role["bound_claims"] = claims;
        role["bound_claims"]["iss"] = json!("ci");
        role
    };
    let roles = json!({
        "same": role(&["a"], json!({"aud": "a"})),
        "subset": role(&["a", "b"], json!({"aud": "b"})),
        "glob": role(&["ab", "cb"], json!({"aud": "a*"})),
        "disjoint": role(&["a"], json!({"aud": "b"})),
        "unlisted": role(&[], json!({"aud": "a"})),
    });
    let imported = Imported::new(&vault(&[], &[], vec![method("ci", "jwt", roles)]));
    for (name, audience, is_exact) in [
        ("same", Some(r#"["a"]"#), true),
        ("subset", Some(r#"["b"]"#), true),
        ("glob", Some(r#"["ab"]"#), false),
        ("disjoint", None, false),
        ("unlisted", None, false),
    ] {
        let host = format!("host:conjur/authn-jwt/ci/roles/{name}");
        assert_eq!(imported.annotation(&host, "authn-jwt-match/ci/aud"), audience, "{name}");
        let issuer = imported.annotation(&host, "authn-jwt-match/ci/iss");
        assert_eq!(issuer, audience.and(Some(r#"["ci"]"#)), "{name}");
        assert_eq!(imported.reports(&format!("auth/ci/role/{name}")), !is_exact, "{name}");
    }
    assert!(imported.report.commands.iter().any(|one| one.ends_with("/issuer -v ci")));
}

#[test]
fn a_role_with_a_use_limit_is_only_a_draft() {
    let roles = json!({"once": {"token_policies": ["all"], "token_num_uses": 1, "role_id": "1"}});
    let inventory = vault(&["a"], &[READ_ALL], vec![method("approle", "approle", roles)]);
    let (mut imported, host) = (Imported::new(&inventory), "host:vault/approle/once");
    assert!(imported.state.resource(&id(host)).is_none() && imported.report.commands.is_empty());
    imported.load(&imported.draft("auth/approle/role/once"));
    assert!(imported.allows(host, "execute", "secret/a/k"));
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
fn iam_roles_admit_no_other_principals_than_in_vault() {
    let arn = |resource: &str| format!("arn:aws:iam::123456789012:{resource}");
    for (resource, extra, is_imported, is_exact) in [
        ("role/web", json!({}), true, true),
        ("role/*", json!({"resolve_aws_unique_ids": true}), true, true),
        ("user/ci/*", json!({}), true, true),
        ("role/team/web", json!({"resolve_aws_unique_ids": true}), true, false),
        ("role/team/web", json!({}), false, false),
        ("role/team/*", json!({}), false, false),
        ("role/web-*", json!({}), false, false),
        ("role/*-prod", json!({}), false, false),
        ("role/web", json!({"auth_type": "ec2"}), false, false),
        ("role/web", json!({"inferred_entity_type": "ec2_instance"}), false, false),
        ("role/web", json!({"bound_vpc_id": ["vpc-1"]}), false, false),
    ] {
        let mut role =
            json!({"auth_type": "iam", "role_id": "1", "bound_iam_principal_arn": [arn(resource)]});
        role.as_object_mut().unwrap().extend(extra.as_object().unwrap().clone());
        let mut aws = method("aws/eu", "aws", json!({"web": role}));
        aws.config = Value::Null;
        let imported = Imported::new(&vault(&[], &[], vec![aws]));
        let host = "host:conjur/authn-iam/aws-eu/roles/web";
        let expected = is_imported.then(|| json!([arn(resource)]).to_string());
        let found = imported.annotation(host, "authn-iam-match/aws-eu/principals");
        assert_eq!(found, expected.as_deref(), "{resource} {extra}");
        assert_eq!(imported.annotation(host, "vault/role-id"), None);
        let service = id("webservice:conjur/authn-iam/aws-eu");
        assert_eq!(is_allowed(&imported.state, &id(host), "authenticate", &service), is_imported);
        assert_eq!(imported.report.inexact.is_empty(), is_exact, "{resource} {extra}");
    }
}

fn add_engine(inventory: &mut Inventory, mount: IssuingMount) {
    let kind = if mount.is_aws { "aws" } else { "database" };
    inventory.engines.insert(mount.path.clone(), kind.to_owned());
    inventory.issuing.insert(mount.path.clone(), Ok(mount));
}

/// The AppRole `app` has the policy `p`. The connection `shop` has the roles `rw`, `ro`, `custom` and `barred`, and the
/// static role `fixed`.
fn vault_with_database(policy: &str, grant: &str) -> Inventory {
    let role = |rest: &str| {
        let create = r#"CREATE USER "{{name}}" PASSWORD '{{password}}'"#;
        json!({"db_name": "shop", "default_ttl": 600, "creation_statements": [create, rest]})
    };
    let granting = role(&format!(r#"GRANT {grant} ON orders TO "{{{{name}}}}""#));
    let roles = json!({"rw": granting, "ro": granting, "barred": granting, "custom": role("CALL set_up()")});
    let connection = json!({
        "plugin_name": "postgresql-database-plugin",
        "allowed_roles": ["r*", "custom", "fixed"],
        "connection_details": {"connection_url": "postgres://u:hunter2@db/shop?sslmode=verify-full"},
    });
    let apps = method("approle", "approle", json!({"app": {"token_policies": ["p"]}}));
    let mut inventory = vault(&[], &[("p", policy)], vec![apps]);
    let mount = IssuingMount {
        path: "db".to_owned(),
        tuning: Tuning { max_ttl: 7200, ..tuning() },
        connections: [("shop".to_owned(), connection)].into(),
        roles: serde_json::from_value(roles).unwrap(),
        static_roles: [("fixed".to_owned(), json!({"db_name": "shop", "rotation_period": 86_400}))]
            .into(),
        ..IssuingMount::default()
    };
    add_engine(&mut inventory, mount);
    inventory
}

const APP: &str = "host:vault/approle/app";
const READ_RW: &str = r#"path "db/creds/rw" { capabilities = ["read"] }"#;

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
    assert!(!format!("{}{}", imported.text, imported.report.to_text(&[])).contains("hunter2"));
}

#[test]
fn drafts_of_database_roles_can_be_loaded_after_the_file() {
    let policy = r#"path "db/*" { capabilities = ["read"] }"#;
    let mut imported = Imported::new(&vault_with_database(policy, "SELECT"));
    for (source, variable) in [
        ("db/roles/custom", "data/dynamic/db/custom"),
        ("db/static-roles/fixed", "db/fixed/password"),
    ] {
        assert!(!imported.text.contains(variable));
        imported.load(&imported.draft(source));
        assert!(imported.allows(APP, "execute", variable), "{source}");
    }
    assert!(!imported.allows(APP, "execute", "db/fixed/url"));
}

#[test]
fn a_later_file_withdraws_database_access_and_privileges() {
    let mut imported = Imported::new(&vault_with_database(READ_RW, "ALL"));
    let earlier_role =
        imported.annotation("variable:data/dynamic/db/rw", "dynamic/role").unwrap().to_owned();
    let later = vault_with_database(&READ_RW.replace("rw", "ro"), "SELECT");
    let (file, count) = revocations::append(render(&translate(&later).0), &imported.text).unwrap();
    imported.load(&file);
    assert!(count == 1 && !imported.allows(APP, "execute", "data/dynamic/db/rw"), "{file}");
    let roles = imported.annotation("policy:conjur/issuers/vault-db-shop", "issuer/roles").unwrap();
    assert!(!roles.contains(&earlier_role), "{roles}");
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
    let drafts = report.inexact.iter().filter_map(|one| {
        Some((one.subject.strip_prefix("aws/roles/")?, one.policy.as_ref()?.contains("!permit")))
    });
    let expected = [("managed", true), ("several", false), ("tagged", false), ("user", false)];
    assert_eq!(drafts.collect::<Vec<_>>(), expected);
    assert_eq!(report.aws_issuers[0]["id"], "vault-aws");
}

#[test]
fn unreadable_mount_is_not_taken_for_a_deleted_one() {
    let mut inventory = vault(&[], &[], Vec::new());
    inventory.issuing.insert("db".to_owned(), Err("permission denied".to_owned()));
    for (mount, is_found) in [("db", true), ("db2", false)] {
        let earlier = format!(
            "- !permit {{role: !group vault/policies/a, privilege: execute, resource: !variable data/dynamic/{mount}/rw}}"
        );
        let earlier = super::revocations::statements_of(&earlier).unwrap();
        assert_eq!(super::revocations::unreadable_mount(&earlier, &inventory).is_some(), is_found);
    }
}
