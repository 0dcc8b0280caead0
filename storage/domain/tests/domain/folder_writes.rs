//! Writes to folders: who may add, change and delete which secrets.

use conclave_domain::apply::apply_in_memory;
use conclave_domain::journal::MemoryArchive;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::event::Event;
use conclave_domain::model::feature_level::{FOLDERS, NEWEST};
use conclave_domain::model::kv::{KvCommand, KvPath};
use conclave_domain::model::outcome::Rejection;
use conclave_domain::model::records::{
    Annotation, Fingerprint, MembershipKey, NewValue, PermissionKey, RequestId, Sealed,
};
use conclave_domain::rules::evolve;
use conclave_domain::rules::folder_write::{self, FolderWrite, SEGMENTS_MAX};
use conclave_domain::rules::kv::{self, KEYS_MAX};
use conclave_domain::state::State;
use conclave_domain::types::time::{LogIndex, Timestamp};

use crate::founding::state_at_level;
use crate::support::{account, api_key, envelope, id, signing_key};

const WRITE: [&str; 4] = ["read", "execute", "update", "create"];

struct Fixture {
    state: State,
    archive: MemoryArchive,
    index: u64,
}

impl Fixture {
    /// An account with the user `dev`, and the mount `secret` with its group `writers`.
    fn new() -> Self {
        Self::at_level(NEWEST)
    }

    fn at_level(level: u32) -> Self {
        let mut fixture =
            Self { state: state_at_level(level), archive: MemoryArchive::default(), index: 0 };
        let (account, signing_key, admin_key) = (account("demo"), signing_key("k"), api_key(1));
        fixture.apply(&Event::AccountCreated { account, signing_key, admin_key });
        for record in ["user:dev", "policy:secret", "group:secret/writers"] {
            fixture.declare(record);
        }
        fixture.annotate("policy:secret", "kv/version", "2");
        fixture
    }

    fn apply(&mut self, event: &Event) {
        for effect in evolve(&self.state, LogIndex(1), Timestamp(1), event) {
            self.state.apply(&effect);
        }
    }

    fn declare(&mut self, record: &str) {
        let (resource, policy) = (id(record), Some(id("policy:root")));
        if resource.kind().is_role() {
            self.apply(&Event::RoleAdded { role: resource.clone(), policy: policy.clone() });
        }
        self.apply(&Event::ResourceAdded { resource, owner: id("user:admin"), policy });
    }

    fn annotate(&mut self, record: &str, name: &str, value: &str) {
        let annotation = Annotation { value: value.into(), policy: Some(id("policy:root")) };
        self.apply(&Event::AnnotationSet { resource: id(record), name: name.into(), annotation });
    }

    fn permit_dev(&mut self, privileges: &[&str], resource: &str) {
        for &privilege in privileges {
            let (resource, role) = (id(resource), id("user:dev"));
            let key = PermissionKey { resource, role, privilege: privilege.into() };
            self.apply(&Event::PermissionAdded { key, policy: Some(id("policy:root")) });
        }
    }

    fn add_dev_to(&mut self, group: &str) {
        let key = MembershipKey { role: id(group), member: id("user:dev"), ownership: false };
        self.apply(&Event::MembershipAdded { key, admin_option: false, policy: None });
    }

    fn run(&mut self, user: &str, command: Command) -> Result<(), Rejection> {
        self.index += 1;
        let mut envelope = envelope(command);
        envelope.actor = Actor::Role(id(&format!("user:{user}")));
        envelope.request_id = RequestId(u128::from(self.index).to_be_bytes());
        apply_in_memory(&mut self.state, &mut self.archive, LogIndex(self.index), &envelope)
            .reply
            .map(drop)
    }

    fn write(
        &mut self,
        user: &str,
        folder: &str,
        values: &[(&str, Option<u8>)],
    ) -> Result<(), Rejection> {
        self.run(user, Command::WriteFolder(write(folder, values), None))
    }

    fn may_create(&self, folder: &str) -> bool {
        let (dev, folder) = (id("user:dev"), id(&format!("folder:{folder}")));
        folder_write::may_create(&self.state, (&dev).into(), &folder)
    }

    fn owner(&self, variable: &str) -> Option<String> {
        let record = self.state.resource(&id(&format!("variable:{variable}")))?;
        Some(record.owner.identifier().to_owned())
    }
}

fn value(byte: u8) -> NewValue {
    NewValue { sealed: Sealed(vec![byte]), fingerprint: Fingerprint([byte; 16]) }
}

fn write(folder: &str, values: &[(&str, Option<u8>)]) -> FolderWrite {
    let values = values.iter().map(|&(name, byte)| (name.to_owned(), byte.map(value))).collect();
    FolderWrite {
        folder: id(&format!("folder:{folder}")),
        values,
        overwrite: true,
        unchanged: [].into(),
    }
}

fn kv_write(path: &str, key: &str) -> Command {
    Command::Kv(KvCommand::Write {
        path: KvPath(id(&format!("variable:{path}"))),
        values: [(key.to_owned(), Some(value(1)))].into(),
        replace: false,
        check_and_set: None,
        as_version: None,
    })
}

#[track_caller]
fn assert_invalid(result: &Result<(), Rejection>, code: &str) {
    assert!(matches!(result, Err(Rejection::Invalid(why)) if why.is(code)), "{code}: {result:?}");
}

#[test]
fn developer_manages_one_folder_and_cannot_reach_its_neighbors() {
    let mut fixture = Fixture::new();
    fixture.permit_dev(&WRITE, "folder:shop/dev");
    fixture.write("admin", "shop/prod", &[("KEY", Some(1))]).unwrap();

    fixture.write("dev", "shop/dev", &[("A", Some(1)), ("db/B", Some(1))]).unwrap();
    fixture.write("dev", "shop", &[("dev/A", Some(2)), ("dev/db/B", None)]).unwrap();
    assert_eq!(fixture.state.secret(&id("variable:shop/dev/A")).unwrap().versions.len(), 2);
    assert_eq!(fixture.owner("shop/dev/A").unwrap(), "admin");
    assert_eq!(fixture.owner("shop/dev/db/B"), None);
    assert_eq!(fixture.state.permissions(&id("variable:shop/dev/A")), []);

    assert!(fixture.may_create("shop/dev/new"));
    for folder in ["shop", "shop/prod", "shop/development"] {
        assert!(!fixture.may_create(folder));
        let resource = id(&format!("folder:{folder}"));
        let refusal =
            Rejection::Forbidden { role: id("user:dev"), privilege: "create".into(), resource };
        for name in ["KEY", "NEW", "dev"] {
            assert_eq!(fixture.write("dev", folder, &[(name, Some(3))]), Err(refusal.clone()));
            let resource = id(&format!("variable:{folder}/{name}"));
            let deletion = fixture.write("dev", folder, &[(name, None)]);
            assert_eq!(deletion, Err(Rejection::NotFound { resource }));
        }
    }
    for name in ["../prod/KEY", "/KEY", "a//b", "a/", "", ".", "a\0", &"x".repeat(513)] {
        assert_invalid(
            &fixture.write("dev", "shop/dev", &[(name, Some(3))]),
            "invalid_secret_name",
        );
    }
    let climbing = fixture.write("dev", "shop/dev/../prod", &[("KEY", Some(3))]);
    assert!(matches!(climbing, Err(Rejection::NotFound { .. })), "{climbing:?}");
}

#[test]
fn each_privilege_allows_only_its_part_and_a_rejected_write_changes_nothing() {
    let mut fixture = Fixture::new();
    fixture.declare("policy:shop");
    fixture.declare("variable:shop/b/DECLARED");
    fixture.permit_dev(&["create"], "folder:shop/a");
    fixture.permit_dev(&["update"], "folder:shop/b");
    fixture.write("dev", "shop/a", &[("KEY", Some(1))]).unwrap();
    fixture.write("admin", "shop/b", &[("KEY", Some(1))]).unwrap();
    assert_eq!(fixture.owner("shop/a/KEY").unwrap(), "shop");

    for change in [("a/KEY", Some(2)), ("a/KEY", None), ("b/NEW", Some(2))] {
        let result = fixture.write("dev", "shop", &[("a/FIRST", Some(1)), change]);
        assert!(matches!(result, Err(Rejection::Forbidden { .. })), "{change:?}: {result:?}");
    }
    assert_eq!(fixture.owner("shop/a/FIRST"), None);
    assert_invalid(&fixture.write("dev", "shop/b", &[("DECLARED", None)]), "variable_is_declared");

    let keeping = |name| {
        Command::WriteFolder(
            FolderWrite { overwrite: false, ..write("shop/b", &[(name, Some(1))]) },
            None,
        )
    };
    assert!(matches!(fixture.run("dev", keeping("KEY")), Err(Rejection::Exists { .. })));
    fixture.run("dev", keeping("DECLARED")).unwrap();
    fixture.write("dev", "shop/b", &[("KEY", None)]).unwrap();
}

#[test]
fn write_is_stale_if_a_key_that_it_found_unchanged_has_another_value() {
    let mut fixture = Fixture::new();
    let import = Command::WriteFolder(
        FolderWrite {
            unchanged: [("A".to_owned(), value(1).fingerprint)].into(),
            ..write("shop", &[("B", Some(1))])
        },
        None,
    );
    fixture.write("admin", "shop", &[("A", Some(1))]).unwrap();
    // The key is changed, deleted, and added again.
    for byte in [Some(2), None, Some(3)] {
        fixture.write("admin", "shop", &[("A", byte)]).unwrap();
        let result = fixture.run("admin", import.clone());
        assert!(matches!(result, Err(Rejection::Stale { .. })), "{byte:?}: {result:?}");
        assert_eq!(fixture.owner("shop/B"), None);
    }
    fixture.write("admin", "shop", &[("A", Some(1))]).unwrap();
    fixture.run("admin", import).unwrap();
}

#[test]
fn no_secret_is_added_or_deleted_where_it_would_control_the_server() {
    let mut fixture = Fixture::new();
    for folder in ["folder:conjur", "folder:data", "folder:shop"] {
        fixture.permit_dev(&WRITE, folder);
    }
    fixture.write("dev", "shop", &[("db/url", Some(1)), ("tls/extra", Some(1))]).unwrap();
    for record in ["variable:shop/db/password", "policy:shop/tls", "webservice:conjur/pki/ca"] {
        fixture.declare(record);
    }
    fixture.annotate("variable:shop/db/password", "rotation/rotator", "postgresql/password");
    fixture.annotate("policy:shop/tls", "certificate/profile", "pki/web");
    fixture.annotate("webservice:conjur/pki/ca", "ca/private-key", "shop/ca-key");

    for (folder, name, byte, code) in [
        ("conjur", "x", Some(1), "path_has_settings"),
        ("conjur", "authn-jwt/ci/jwks-uri", Some(1), "path_has_settings"),
        ("data", "dynamic/db", Some(1), "path_is_dynamic"),
        ("shop", "db/ca-cert", Some(1), "path_is_rotated"),
        ("shop", "db/url", None, "path_is_rotated"),
        ("shop", "tls/ca.crt", Some(1), "path_is_certificate"),
        ("shop", "tls/extra", None, "path_is_certificate"),
        ("shop", "ca-key", Some(1), "variable_of_ca"),
    ] {
        assert_invalid(&fixture.write("dev", folder, &[(name, byte)]), code);
    }
    for folder in ["conjur/issuers/x", "data/dynamic", "shop/db", "shop/tls"] {
        assert!(!fixture.may_create(folder), "{folder}");
    }
    fixture.write("dev", "shop", &[("KEY", Some(1)), ("db/replica/url", Some(1))]).unwrap();
    fixture.write("admin", "shop", &[("ca-key", Some(1))]).unwrap();
}

#[test]
fn convention_and_path_versions_apply_only_in_a_mount() {
    let mut fixture = Fixture::new();
    fixture.declare("policy:plain");
    fixture.declare("group:plain/writers");
    fixture.add_dev_to("group:plain/writers");
    fixture.add_dev_to("group:secret/writers");
    assert!(!fixture.may_create("plain"));
    fixture.write("admin", "plain", &[("KEY", Some(1))]).unwrap();
    assert_eq!(fixture.state.permissions(&id("variable:plain/KEY")), []);

    fixture.write("dev", "secret", &[("db/a", Some(1)), ("db/b", Some(1))]).unwrap();
    fixture.write("dev", "secret/db", &[("a", Some(2))]).unwrap();
    fixture.write("dev", "secret/db", &[("b", None)]).unwrap();
    let history = kv::history(&fixture.state, &KvPath(id("variable:secret/db"))).unwrap();
    assert_eq!(history.current_version(), 3);

    let admin = id("user:admin");
    let warnings = |fixture: &Fixture, name| {
        let write = write("secret", &[(name, Some(3))]);
        folder_write::warnings(&fixture.state, (&admin).into(), &write).concat()
    };
    assert_eq!(warnings(&fixture, "db/c"), "");
    fixture.declare("policy:secret/db");
    assert!(warnings(&fixture, "db/c").contains("grant group:secret/writers secret/ --write"));
    assert_eq!(warnings(&fixture, "db/a"), "");
}

#[test]
fn limits_are_enforced() {
    let mut fixture = Fixture::new();
    let names: Vec<String> = (0..=KEYS_MAX).map(|number| number.to_string()).collect();
    let values: Vec<_> = names.iter().map(|name| (name.as_str(), Some(1))).collect();
    assert_invalid(&fixture.write("admin", "secret/a", &values), "too_many_secrets");
    fixture.write("admin", "secret/a", &values[1..]).unwrap();
    assert_invalid(&fixture.write("admin", "secret/a", &values[..1]), "too_many_keys");
    let deep = vec!["a"; SEGMENTS_MAX].join("/");
    assert_invalid(&fixture.write("admin", "a", &[(deep.as_str(), Some(1))]), "secret_id_too_long");
}

#[test]
fn decisions_below_the_level_are_those_of_the_previous_release() {
    for (level, owner) in [(FOLDERS - 1, None), (FOLDERS, Some("secret"))] {
        let mut fixture = Fixture::at_level(level);
        fixture.declare("policy:secret/shop");
        fixture.declare("webservice:conjur/pki/ca");
        fixture.annotate("webservice:conjur/pki/ca", "ca/private-key", "secret/ca/key");
        fixture.add_dev_to("group:secret/writers");
        fixture.run("admin", kv_write("secret/shop/db", "key")).unwrap();
        fixture.apply(&Event::ResourceRemoved { resource: id("policy:secret/shop") });
        assert_eq!(fixture.owner("secret/shop/db/key").as_deref(), owner);

        let is_old = level < FOLDERS;
        assert_eq!(fixture.run("dev", kv_write("secret/ca", "key")).is_ok(), is_old);
        assert_eq!(fixture.may_create("secret/a"), !is_old);
        assert_eq!(fixture.write("dev", "secret/a", &[("key", Some(1))]).is_err(), is_old);
    }
    assert_eq!(envelope(Command::WriteFolder(write("a", &[]), None)).required_level(), FOLDERS);
}
