//! What the log accepts of folders, and the permission check compared with a naive model on random policies.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use conclave_domain::access::folder::{self, PRIVILEGES};
use conclave_domain::access::rbac::{self, Subject};
use conclave_domain::access::{Access, GrantKind};
use conclave_domain::model::command::{Actor, Command, Envelope, LoadMode};
use conclave_domain::model::effect::Row;
use conclave_domain::model::event::Event;
use conclave_domain::model::feature_level::{FOLDERS, NEWEST, VAULT_MIGRATION};
use conclave_domain::model::outcome::reason::{self, Reason};
use conclave_domain::model::records::{
    Annotation, MembershipKey, PermissionKey, RequestId, Resource,
};
use conclave_domain::preview::access_change::Preview;
use conclave_domain::state::State;
use conclave_domain::types::budget::Budget;
use conclave_domain::types::id::{Id, ResourceKind};
use conclave_domain::types::time::Timestamp;
use proptest::collection::{btree_set, vec};
use proptest::prelude::*;
use proptest::sample::select;

use super::fixture::{PolicyFixture, id};

fn load(fixture: &mut PolicyFixture, mode: LoadMode, text: &str) -> Vec<String> {
    fixture.load(&id("policy:root"), mode, text).unwrap().0.warnings
}

fn key(resource: &str, role: &str) -> PermissionKey {
    PermissionKey { resource: id(resource), role: id(role), privilege: "read".to_owned() }
}

fn permit(folder: &str) -> Event {
    let key = key(&format!("folder:{folder}"), "user:admin");
    Event::PermissionAdded { key, policy: Some(id("policy:shop")) }
}

fn load_into_shop(fixture: &PolicyFixture, change: Event) -> Command {
    let policy = id("policy:shop");
    Command::LoadPolicy {
        based_on: fixture.state.account(policy.account()).unwrap().revision.into(),
        policy,
        mode: LoadMode::Update,
        text: String::new(),
        text_sha256: String::new(),
        changes: vec![change],
    }
}

#[test]
fn text_that_replaces_a_folder_permit_is_not_told_to_revoke_the_new_one() {
    let mut fixture = PolicyFixture::new();
    let statement = |tag: &str, folder: &str| {
        format!("- !{tag} {{role: !host web, privilege: read, resource: !folder {folder}}}\n")
    };
    let replacing = |old, new| [statement("permit", new), statement("deny", old)].concat();
    load(&mut fixture, LoadMode::Append, &format!("- !host web\n{}", statement("permit", "shop")));

    for scope in ["shop/.", "shop/./*"] {
        assert_eq!(load(&mut fixture, LoadMode::Update, &replacing("shop", scope)), [""; 0]);
        load(&mut fixture, LoadMode::Append, &statement("permit", "shop"));
        let kept = load(&mut fixture, LoadMode::Update, &statement("deny", "shop"));
        assert!(matches!(&kept[..], [one] if one.contains("part of")), "{kept:?}");
        load(&mut fixture, LoadMode::Update, &replacing(scope, "shop"));
    }

    let narrowed = replacing("shop", "shop/prod");
    assert_eq!(load(&mut fixture, LoadMode::Update, &narrowed), Vec::<String>::new());
    let again = load(&mut fixture, LoadMode::Update, &narrowed);
    assert!(matches!(&again[..], [one] if one.contains("earlier load")), "{again:?}");

    let widened = load(&mut fixture, LoadMode::Update, &replacing("shop/prod", "shop"));
    assert!(matches!(&widened[..], [one] if one.contains("This file declares")), "{widened:?}");

    load(&mut fixture, LoadMode::Append, &statement("permit", "shop/test"));
    let other = load(&mut fixture, LoadMode::Update, &narrowed);
    assert!(matches!(&other[..], [one] if one.contains("shop/test/")), "{other:?}");
}

#[test]
fn log_accepts_a_folder_only_in_a_permit_within_the_branch_and_from_its_level_on() {
    let mut fixture = PolicyFixture::at_level(FOLDERS - 1);
    load(&mut fixture, LoadMode::Append, "- !policy shop");
    let assert_rejected = |fixture: &mut PolicyFixture, change: Event, why: Reason| {
        let command = load_into_shop(fixture, change);
        let error = fixture.execute(Actor::Node, command).unwrap_err();
        assert!(error.ends_with(&why.to_string()), "{error}");
    };
    assert_rejected(&mut fixture, permit("shop"), reason::folder_below_level(FOLDERS));
    for change in [permit("shop"), Event::PermissionRemoved { key: key("folder:a", "user:admin") }]
    {
        let envelope = Envelope {
            request_id: RequestId([0; 16]),
            actor: Actor::Node,
            at: Timestamp(0),
            client_ip: String::new(),
            body: load_into_shop(&fixture, change).with_claims(Vec::new(), Some(Timestamp(1))),
        };
        assert_eq!(envelope.required_level(), FOLDERS);
    }

    fixture.execute(Actor::Node, Command::RaiseLevel { level: FOLDERS }).unwrap();
    for path in ["shop/.", "shop/./*"] {
        assert_rejected(&mut fixture, permit(path), reason::folder_below_level(VAULT_MIGRATION));
    }

    fixture.execute(Actor::Node, Command::RaiseLevel { level: NEWEST }).unwrap();
    for path in ["bank", "shopping", "sho"] {
        let why = reason::folder_outside_branch(id(&format!("folder:{path}")), id("policy:shop"));
        assert_rejected(&mut fixture, permit(path), why);
    }
    for path in ["shop/../bank", "/shop", "shop/"] {
        let why = reason::folder_path_invalid(id(&format!("folder:{path}")));
        assert_rejected(&mut fixture, permit(path), why);
    }
    let (folder, policy) = (id("folder:shop/a"), Some(id("policy:shop")));
    let member =
        MembershipKey { role: id("policy:shop"), member: folder.clone(), ownership: false };
    let annotation = Annotation { value: String::new(), policy: policy.clone() };
    let owner = id("user:admin");
    for change in [
        Event::ResourceAdded { resource: folder.clone(), owner, policy: policy.clone() },
        Event::ResourceRemoved { resource: folder.clone() },
        Event::OwnerChanged { resource: id("policy:shop"), owner: folder.clone() },
        Event::AnnotationSet { resource: folder.clone(), name: "a".to_owned(), annotation },
        Event::MembershipAdded { key: member, admin_option: false, policy: policy.clone() },
        Event::PermissionAdded { key: key("policy:shop", "folder:shop/a"), policy },
    ] {
        assert_rejected(&mut fixture, change, reason::folder_is_no_record(&folder));
    }
    for path in ["shop", "shop/prod"] {
        let command = load_into_shop(&fixture, permit(path));
        fixture.execute(Actor::Node, command).unwrap();
    }

    let account = folder.account().clone();
    assert_eq!(fixture.state.folders(&account).count(), 2);
    assert_eq!(folder::nearest_policy(&fixture.state, &folder), id("policy:shop"));
    assert_eq!(folder::nearest_policy(&fixture.state, &id("folder:shopping")), id("policy:root"));
    fixture.execute(Actor::Node, Command::DeleteAccount { account: account.clone() }).unwrap();
    assert_eq!(fixture.state.folders(&account).count(), 0);
}

#[test]
fn scoped_permit_stays_in_its_branch_hides_no_wider_one_and_ends_with_its_policy() {
    let mut fixture = PolicyFixture::new();
    let (root, shop, admin) = (id("policy:root"), id("policy:shop"), id("user:admin"));
    load(&mut fixture, LoadMode::Append, "[!policy shop, !policy shop/., !host web]");
    let text = |path: &str| {
        format!("- !permit {{role: !host /web, privilege: read, resource: !folder '{path}'}}")
    };
    for path in ["../.", "../bank/./*", "/bank/.", "./.", "./*/a"] {
        assert!(fixture.plan(&shop, LoadMode::Append, &text(path)).is_err(), "{path}");
    }
    for path in [".", "./*"] {
        assert!(fixture.plan(&root, LoadMode::Append, &text(path)).is_err(), "{path}");
        assert_eq!(fixture.load(&shop, LoadMode::Append, &text(path)).unwrap().0.warnings, [""; 0]);
    }
    let command = load_into_shop(&fixture, permit("shopping/."));
    assert!(fixture.execute(Actor::Node, command).is_err());

    let plan = fixture.plan(&root, LoadMode::Append, &text("shop")).unwrap();
    let preview = Preview::of(&fixture.state, &plan.changes, Budget::UNLIMITED).unwrap();
    let changes = preview.access_changes((&admin).into(), Budget::UNLIMITED).unwrap().changes;
    assert!(changes.iter().any(|change| change.role == id("host:web")));

    load(&mut fixture, LoadMode::Append, &text("shop/a/."));
    for (policy, left) in [("shop/.", 3), ("shop", 0)] {
        load(&mut fixture, LoadMode::Update, &format!("- !delete {{record: !policy {policy}}}"));
        assert_eq!(fixture.state.folders(root.account()).count(), left);
    }
}

#[test]
fn variable_on_the_same_path_is_suggested_only_for_a_plain_folder_outside_a_mount() {
    let mut fixture = PolicyFixture::new();
    let records = "- !policy {id: secret, annotations: {kv/version: '2'}}\n- !host web\n\
                   - !variable secret/shop/prod\n- !variable shop/prod\n";
    load(&mut fixture, LoadMode::Append, records);
    for (path, count) in
        [("shop/prod", 1), ("shop/prod/.", 0), ("shop/prod/./*", 0), ("secret/shop/prod", 0)]
    {
        let text =
            format!("- !permit {{role: !host web, privilege: read, resource: !folder '{path}'}}");
        assert_eq!(load(&mut fixture, LoadMode::Append, &text).len(), count, "{path}");
    }
}

#[test]
fn large_folder_is_one_change_one_preview_entry_and_a_capped_count() {
    let mut fixture = PolicyFixture::new();
    let mut text = "- !policy shop\n- !host web\n- !group devs\n".to_owned();
    for number in 0..1100 {
        writeln!(text, "- !variable shop/prod/v{number}").unwrap();
    }
    load(&mut fixture, LoadMode::Append, &text);
    let (web, admin) = (id("host:web"), id("user:admin"));
    for (text, roles) in [
        ("- !permit {role: !group devs, privilege: read, resource: !folder shop}", 2),
        ("- !grant {role: !group devs, member: !host web}", 1),
    ] {
        let plan = fixture.plan(&id("policy:root"), LoadMode::Append, text).unwrap();
        assert_eq!((plan.changes.len(), plan.warnings.len()), (1, 0));
        let preview = Preview::of(&fixture.state, &plan.changes, Budget::UNLIMITED).unwrap();
        let changes = preview.access_changes((&admin).into(), Budget::UNLIMITED).unwrap().changes;
        assert_eq!(changes.len(), roles);
        assert!(changes.iter().all(|change| change.resource == id("folder:shop")));
        load(&mut fixture, LoadMode::Append, text);
    }
    assert_eq!(rbac::few_visible_resources(&fixture.state, (&web).into(), 1099), None);

    let text = "- !permit {role: !host web, privilege: create, resource: !policy shop}";
    let warnings = load(&mut fixture, LoadMode::Append, text);
    assert!(matches!(&warnings[..], [one] if one.contains("at least 1000 existing secrets")));
    let names: Vec<_> = (0..25).map(|number| format!("p{number}")).collect();
    let names = names.join(", ");
    let text = format!("- !permit {{role: !host web, privileges: [{names}], resource: !folder a}}");
    let warnings = load(&mut fixture, LoadMode::Append, &text);
    assert_eq!(warnings[20..], ["Additional warnings about permits: 5."]);
}

#[test]
fn role_that_reaches_too_much_to_collect_lists_its_folders_too() {
    let mut fixture = PolicyFixture::new();
    let text = "- !host web\n- !variable a/x\n- !variable ab/x\n\
                - !permit {role: !host web, privilege: read, resource: !folder a}";
    load(&mut fixture, LoadMode::Append, text);
    let (mut state, web) = (fixture.state, id("host:web"));
    let record = state.resource(&web).unwrap().clone();
    let record = Resource { owner: web.clone(), ..record };
    for number in 0..=1 << 15 {
        state.put(&Row::Resource(id(&format!("webservice:{number}")), record.clone()));
    }
    let listed = rbac::visible_resources(&state, &web, None, Some(ResourceKind::Variable));
    assert_eq!(listed.map(|(id, _)| id.identifier()).collect::<Vec<_>>(), ["a/x"]);
}

/// They are prefixes of each other in every way, and `-` and `0` sort on either side of `/`.
const PATHS: [&str; 9] = ["a", "a-b", "a0", "ab", "a/b", "a/bc", "a/b/c", "b", "b/a"];
const SCOPES: [&str; 3] = ["", "/.", "/./*"];
const GROUPS: usize = 5;

/// A policy as plain lists. A group is a member only of groups with higher numbers.
#[derive(Debug, Clone)]
struct Model {
    variables: BTreeSet<String>,
    grants: BTreeSet<(usize, usize)>,
    /// Group, privilege, kind and identifier.
    permits: Vec<(usize, &'static str, &'static str, String)>,
    /// How many of the first permits a second load denies.
    denied: usize,
}

fn models() -> impl Strategy<Value = Model> {
    let variable =
        (select(PATHS.as_slice()), select(["", "/x", "/y/z", "/z", "/./x", "/./*/x"].as_slice()));
    let kinds = select(["folder", "folder", "variable"].as_slice());
    let permit = (0..GROUPS, select(PRIVILEGES.as_slice()), kinds, select(PATHS.as_slice()));
    let permit =
        (permit, select(SCOPES.as_slice())).prop_map(|((group, name, kind, path), scope)| {
            (group, name, kind, [path, if kind == "folder" { scope } else { "" }].concat())
        });
    (
        btree_set(variable.prop_map(|(path, rest)| format!("{path}{rest}")), 0..14),
        btree_set((0..GROUPS, 0..GROUPS), 0..8),
        vec(permit, 0..16),
        0..4_usize,
    )
        .prop_map(|(variables, mut grants, mut permits, denied)| {
            grants.retain(|(role, member)| role > member);
            permits.retain(|(_, _, kind, path)| *kind == "folder" || variables.contains(path));
            Model { denied: denied.min(permits.len()), variables, grants, permits }
        })
}

impl Model {
    fn state(&self) -> State {
        let mut lines: Vec<_> = (0..GROUPS).map(|group| format!("- !group g{group}")).collect();
        lines.extend(self.variables.iter().map(|path| format!("- !variable {path}")));
        lines.extend(self.grants.iter().map(|(role, member)| {
            format!("- !grant {{role: !group g{role}, member: !group g{member}}}")
        }));
        let mut fixture = PolicyFixture::new();
        for (tag, permits) in
            [("permit", &self.permits[..]), ("deny", &self.permits[..self.denied])]
        {
            lines.extend(permits.iter().map(|(group, name, kind, path)| {
                format!("- !{tag} {{role: !group g{group}, privilege: {name}, resource: !{kind} {path}}}")
            }));
            load(&mut fixture, LoadMode::Update, &lines.join("\n"));
        }
        fixture.state
    }

    fn holds(&self, group: usize, other: usize) -> bool {
        group == other
            || self.grants.iter().any(|&(role, member)| member == group && self.holds(role, other))
    }

    fn allows(&self, group: usize, privilege: &str, resource: &Id) -> bool {
        // A folder stands for a future variable in it.
        let name = resource.identifier();
        let name = if resource.kind() == ResourceKind::Variable {
            name.to_owned()
        } else if let Some(path) = name.strip_suffix("/./*") {
            format!("{path}/new/new")
        } else {
            format!("{}/new", name.trim_end_matches("/."))
        };
        let depth_below =
            |path: &str| Some(name.strip_prefix(path)?.strip_prefix('/')?.split('/').count());
        let mut kept = self.permits.iter().filter(|one| !self.permits[..self.denied].contains(one));
        kept.any(|(holder, permitted, kind, path)| {
            let applies = if *kind == "variable" {
                *path == name
            } else if let Some(path) = path.strip_suffix("/./*") {
                depth_below(path) > Some(1)
            } else if let Some(path) = path.strip_suffix("/.") {
                depth_below(path) == Some(1)
            } else {
                depth_below(path).is_some()
            };
            applies && *permitted == privilege && self.holds(group, *holder)
        })
    }

    fn sees(&self, group: usize, resource: &Id) -> bool {
        PRIVILEGES.iter().any(|privilege| self.allows(group, privilege, resource))
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, failure_persistence: None, ..Default::default() })]

    #[test]
    fn checks_lists_permitted_roles_and_access_agree_with_a_naive_model(model in models()) {
        let state = &model.state();
        let groups: Vec<Id> = (0..GROUPS).map(|group| id(&format!("group:g{group}"))).collect();
        let variables: Vec<Id> = model.variables.iter().map(|path| id(&format!("variable:{path}"))).collect();
        let folders: Vec<Id> = PATHS.iter().flat_map(|path| SCOPES.map(|scope| id(&format!("folder:{path}{scope}")))).collect();
        for resource in variables.iter().chain(&folders) {
            for privilege in PRIVILEGES {
                let permitted = rbac::permitted_roles(state, privilege, resource);
                let access = Access::of(state, privilege, resource);
                prop_assert!(access.roles().eq(&permitted));
                for (number, group) in groups.iter().enumerate() {
                    let may = model.allows(number, privilege, resource);
                    let denial = if model.sees(number, resource) { rbac::Denial::Forbidden } else { rbac::Denial::NotFound };
                    prop_assert_eq!(rbac::authorize(state, group, privilege, resource).err(), (!may).then_some(denial));
                    prop_assert_eq!(permitted.contains(group), may);
                    if let Some(last) = access.chain(group).last() {
                        let (target, role) = (last.target.clone(), last.role.clone());
                        prop_assert!(target == *resource || folder::inherited_from(resource).any(|one| one == target));
                        let key = PermissionKey { resource: target, role, privilege: privilege.to_owned() };
                        prop_assert!(last.kind == GrantKind::Permit && state.permission(&key).is_some());
                    }
                }
            }
        }
        for one in &folders {
            let covered = variables.iter().filter(|id| folder::covers(one, id));
            prop_assert!(state.variables_in(one).map(|(id, _)| id).eq(covered));
            let smaller = state.folders(one.account()).filter(|id| folder::covers(one, id));
            prop_assert!(state.folders_in(one).eq(smaller));
        }
        for (number, group) in groups.iter().enumerate() {
            let expected: Vec<&Id> = variables.iter().filter(|id| model.sees(number, id)).collect();
            // As a group from an identity provider, it has the same effect.
            let by_token = Subject { role: &groups[GROUPS - 1], groups: std::slice::from_ref(group) };
            let of_both = variables.iter().filter(|id| model.sees(number, id) || model.sees(GROUPS - 1, id));
            prop_assert!(variables.iter().filter(|id| rbac::is_visible(state, by_token, id)).eq(of_both));
            for kind in [None, Some(ResourceKind::Variable)] {
                let listed: Vec<&Id> = rbac::visible_resources(state, group, None, kind).map(|(id, _)| id).collect();
                prop_assert_eq!(&listed, &expected);
            }
            prop_assert_eq!(rbac::visible_resources(state, group, None, Some(ResourceKind::Folder)).count(), 0);
            let few = rbac::few_visible_resources(state, group.into(), usize::MAX).unwrap();
            prop_assert!(few.into_iter().collect::<BTreeSet<_>>().into_iter().eq(expected));
            let prefixes = rbac::few_folder_prefixes(state, group.into(), usize::MAX).unwrap();
            for folder in folders.iter().filter(|folder| model.sees(number, folder)) {
                prop_assert!(prefixes.iter().any(|prefix| folder.identifier().starts_with(*prefix)));
            }
            prop_assert!(!rbac::is_visible(state, group, &id("variable:a/b/absent")));
        }
    }
}
