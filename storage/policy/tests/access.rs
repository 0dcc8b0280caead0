//! Chains of grants and changes of access, compared with the permission check on random policies.

#![expect(clippy::unwrap_used, reason = "helpers of tests fail loudly")]

#[path = "../../domain/tests/support/founding.rs"]
mod founding;

use std::collections::BTreeSet;

use conclave_domain::access::folder;
use conclave_domain::access::rbac;
use conclave_domain::access::{Access, GrantKind};
use conclave_domain::model::command::LoadMode;
use conclave_domain::model::event::Event;
use conclave_domain::model::feature_level::NEWEST;
use conclave_domain::model::records::{Digest, MembershipKey, NewApiKey, Sealed, SigningKey};
use conclave_domain::preview::access_change::{
    ALL_PRIVILEGES, AccessChange, AccessChanges, Preview,
};
use conclave_domain::preview::nesting::deepest_new_membership;
use conclave_domain::rules::evolve;
use conclave_domain::state::State;
use conclave_domain::types::budget::{Budget, Exhausted};
use conclave_domain::types::id::{Id, ResourceKind};
use conclave_domain::types::time::{LogIndex, Timestamp};
use conclave_policy::{LoadRequest, PolicyRules};
use proptest::prelude::*;

use founding::state_at_level;

const PRIVILEGES: [&str; 2] = ["execute", "read"];
const FOLDER_PATHS: [&str; 3] = ["f", "f/0", "f/1"];

fn admin() -> Id {
    "a:user:admin".parse().unwrap()
}

fn api_key() -> NewApiKey {
    NewApiKey { sealed: Sealed(Vec::new()), digest: Digest([0; 32]) }
}

fn apply(state: &mut State, events: &[Event]) {
    for event in events {
        for effect in evolve(state, LogIndex(1), Timestamp(0), event) {
            state.apply(&effect);
        }
    }
}

fn plan(state: &State, mode: LoadMode, text: &str) -> Vec<Event> {
    let admin = admin();
    let policy = &rbac::root_policy(admin.account());
    let request =
        LoadRequest { policy, mode, text, actor: (&admin).into(), rules: PolicyRules::default() };
    conclave_policy::plan(state, &request).unwrap().into_changes(|_role| api_key())
}

fn loaded(text: &str) -> State {
    let signing_key =
        SigningKey { id: "k".into(), public: Vec::new(), private: Sealed(Vec::new()) };
    let account = admin().account().clone();
    let mut state = state_at_level(NEWEST);
    apply(&mut state, &[Event::AccountCreated { account, signing_key, admin_key: api_key() }]);
    let events = plan(&state, LoadMode::Append, text);
    apply(&mut state, &events);
    state
}

/// Groups and variables with owners, grants and permits. Members and owners have lower numbers, so
/// that there is no cycle.
fn policies() -> impl Strategy<Value = String> {
    let pairs = || proptest::collection::vec((0..60_usize, 0..60_usize), 0..7);
    (3..7_usize, any::<[u8; 14]>(), pairs(), pairs()).prop_map(|(count, owners, grants, permits)| {
        let owner = |choice: u8, below: usize| match usize::from(choice % 16) {
            number if number < below => format!("!group g{number}"),
            _ => "!user admin".to_owned(),
        };
        let mut lines = Vec::new();
        for at in 0..count {
            lines.push(format!("- !group {{id: g{at}, owner: {}}}", owner(owners[at], at)));
            lines.push(format!("- !variable {{id: f/{}/v{at}, owner: {}}}", at % 2, owner(owners[at + 7], count)));
        }
        for (role, member) in grants {
            let role = 1 + role % (count - 1);
            lines.push(format!("- !grant {{role: !group g{role}, member: !group g{}}}", member % role));
        }
        for (role, resource) in permits {
            let (privilege, role, at) = (PRIVILEGES[role / 30], role % count, resource % count);
            let resource = match resource {
                0..30 => format!("!variable f/{}/v{at}", at % 2),
                30..48 => format!("!folder {}", FOLDER_PATHS[resource % 3]),
                _ => format!("!group g{at}"),
            };
            lines.push(format!("- !permit {{role: !group g{role}, privileges: [{privilege}], resource: {resource}}}"));
        }
        lines.join("\n")
    })
}

fn predict(state: &State, events: &[Event], viewer: &Id) -> AccessChanges {
    let preview = Preview::of(state, events, Budget::UNLIMITED).unwrap();
    preview.access_changes(viewer.into(), Budget::UNLIMITED).unwrap()
}

/// The changes by asking for every role, resource, folder and privilege in whole states.
fn checked_changes(before: &State, after: &State) -> Vec<AccessChange> {
    let ids = before.resources(None, None).chain(after.resources(None, None));
    let ids: BTreeSet<&Id> = ids.map(|(id, _)| id).collect();
    let mut changes = Vec::new();
    let folders = FOLDER_PATHS.map(|path| folder::parse(admin().account(), path).unwrap());
    for resource in folders.iter().chain(ids.iter().copied()) {
        let stays = folders.contains(resource)
            || (before.resource(resource).is_some() && after.resource(resource).is_some());
        for &role in ids.iter().filter(|id| id.kind() != ResourceKind::Policy) {
            let [before, after] = [before, after].map(|state| -> BTreeSet<String> {
                let may = |privilege: &&str| rbac::is_allowed(state, role, privilege, resource);
                if may(&"anything") {
                    stays.then(|| ALL_PRIVILEGES.to_owned()).into_iter().collect()
                } else {
                    PRIVILEGES.into_iter().filter(may).map(str::to_owned).collect()
                }
            });
            if before != after {
                changes.push(AccessChange {
                    role: role.clone(),
                    resource: resource.clone(),
                    before,
                    after,
                });
            }
        }
    }
    changes
}

/// Whether each privilege that a change adds or removes is also added or removed on a folder above its resource.
fn follows_from_folders(change: &AccessChange, listed: &[AccessChange]) -> bool {
    change.before.symmetric_difference(&change.after).all(|name| {
        listed.iter().any(|one| {
            one.role == change.role
                && folder::covers(&one.resource, &change.resource)
                && one.before.contains(name) == change.before.contains(name)
                && one.after.contains(name) == change.after.contains(name)
        })
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn every_permitted_role_has_a_chain_of_existing_grants(text in policies()) {
        let state = loaded(&text);
        for (resource, _) in state.resources(None, None) {
            let access = Access::of(&state, "read", resource);
            let roles: Vec<Id> = access.roles().cloned().collect();
            prop_assert_eq!(&roles, &rbac::permitted_roles(&state, "read", resource));
            for role in &roles {
                let chain: Vec<_> = access.chain(role).collect();
                let last = &chain[chain.len() - 1].target;
                prop_assert_eq!(&chain[0].role, role);
                prop_assert!(last == resource || folder::covers(last, resource));
                for pair in chain.windows(2) {
                    let (role, member) = (pair[1].role.clone(), pair[0].role.clone());
                    let key = MembershipKey { role, member, ownership: pair[0].kind == GrantKind::Owner };
                    prop_assert!(state.membership(&key).is_some());
                }
            }
        }
    }

    #[test]
    fn predicted_changes_are_those_of_the_real_load(first in policies(), second in policies(), gone in 0..3) {
        let (before, admin) = (loaded(&first), admin());
        let deletion = format!("- !delete {{record: !group g{gone}}}");
        let loads = [
            (LoadMode::Append, &second),
            (LoadMode::Update, &second),
            (LoadMode::Replace, &second),
            (LoadMode::Update, &deletion),
        ];
        for (mode, text) in loads {
            let events = plan(&before, mode, text);
            let predicted = predict(&before, &events, &admin);
            let mut after = before.clone();
            apply(&mut after, &events);
            let mut expected = checked_changes(&before, &after);
            let listed = predicted.changes;
            expected.retain(|change| listed.contains(change) || !follows_from_folders(change, &listed));
            prop_assert_eq!(listed, expected, "{:?}", mode);
        }
    }
}

#[test]
fn more_than_a_thousand_changes_are_cut_and_marked() {
    let variables: Vec<String> = (0..1200).map(|at| format!("!variable v{at}")).collect();
    let state =
        loaded(&format!("- !user u\n- !policy {{id: p, body: [{}]}}", variables.join(", ")));
    let events = plan(&state, LoadMode::Append, "- !grant {role: !policy p, member: !user u}");
    let found = predict(&state, &events, &admin());
    assert_eq!((found.changes.len(), found.is_truncated), (1000, true));
}

#[test]
fn members_that_the_viewer_may_not_see_are_counted_but_not_named() {
    let state = loaded(
        "- !user owner\n- !user hidden\n- !group team\n- !variable {id: v, owner: !user owner}\n\
         - !grant {role: !group team, members: [!user hidden, !user owner]}",
    );
    let permit = "- !permit {role: !group team, privilege: execute, resource: !variable v}";
    let owner = Id::new(admin().account().clone(), ResourceKind::User, "owner").unwrap();
    let found = predict(&state, &plan(&state, LoadMode::Append, permit), &owner);
    let named: Vec<&str> = found.changes.iter().map(|change| change.role.identifier()).collect();
    assert_eq!((named, found.hidden_roles), (vec!["team"], 1));
}

#[test]
fn preview_stops_when_its_budget_is_exhausted() {
    let state = loaded("- !user u");
    let events = plan(&state, LoadMode::Append, "- !group g");
    assert_eq!(Preview::of(&state, &events, Budget::until(&|| true)).err(), Some(Exhausted));
}

#[test]
fn nesting_is_measured_only_through_new_memberships_of_groups() {
    let grant = |role, member| format!("- !grant {{role: !group {role}, member: {member}}}\n");
    let groups = "- !group a\n- !group b\n- !group c\n- !group d\n- !user u\n".to_owned();
    let text = groups + &grant("a", "!group b") + &grant("c", "!group d");
    let state = loaded(&text);
    let depth = |text: &str| {
        let events = plan(&state, LoadMode::Append, text);
        deepest_new_membership(&state, &events).map(|(_, depth)| depth)
    };
    assert_eq!(depth(&text), None);
    assert_eq!(depth(&grant("d", "!user u")), None);
    assert_eq!(depth(&grant("b", "!group c")), Some(3));
    assert_eq!(depth(&grant("a", "!group c")), Some(2));
    assert!(depth(&grant("b", "!group a")).is_some(), "a cycle must terminate");
}
