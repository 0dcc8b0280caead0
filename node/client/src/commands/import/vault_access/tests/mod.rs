//! Loads generated policy files, and compares the resulting access with Vault's.

mod credentials;
mod drafts;
mod later_imports;
mod logins;
mod permits;

use std::collections::BTreeSet;

use conclave_domain::access::rbac::{Subject, is_allowed};
use conclave_domain::apply::apply_in_memory;
use conclave_domain::journal::MemoryArchive;
use conclave_domain::model::command::{Actor, Command, Envelope, LoadMode};
use conclave_domain::model::feature_level::NEWEST;
use conclave_domain::model::records::{
    Digest, NewApiKey, RequestId, Sealed, SigningKey, allows_no_address,
};
use conclave_domain::state::State;
use conclave_domain::types::id::{AccountName, Id};
use conclave_domain::types::time::{LogIndex, Timestamp};
use conclave_policy::{LoadRequest, PolicyRules, plan};
use serde_json::{Value, json};

use super::document::Document;
use super::earlier::EarlierFile;
use super::inventory::{Identity, Inventory, IssuingMount, Method, Mount, Tuning};
use super::render::render;
use super::report::Report;
use super::{revocations, rules};

fn translate(inventory: &Inventory) -> (Document, Report) {
    super::translate::translate(inventory, &EarlierFile::default())
}

/// The file that replaces `earlier`, the number of its revocations, and the report.
fn write_again(inventory: &Inventory, earlier: &str) -> (String, usize, Report) {
    let earlier = EarlierFile::parse(earlier).unwrap();
    let (document, report) = super::translate::translate(inventory, &earlier);
    let (text, count) = revocations::append(render(&document), &earlier).unwrap();
    (text, count, report)
}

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

    /// Replaces the file, and loads it.
    fn repeat(&mut self, inventory: &Inventory) {
        (self.text, _, self.report) = write_again(inventory, &self.text);
        self.load(&self.text.clone());
    }

    fn is_disabled(&self, host: &str) -> bool {
        allows_no_address(&self.state.credential(&id(host)).unwrap().restricted_to)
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

const READ_ALL: (&str, &str) = ("all", r#"path "secret/data/*" { capabilities = ["read"] }"#);
const APP: &str = "host:vault/approle/app";
const READ_RW: &str = r#"path "db/creds/rw" { capabilities = ["read"] }"#;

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
