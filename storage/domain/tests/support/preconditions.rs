//! Samples of the commands whose preconditions are reads. Their bytes fix the digest too.

use conclave_domain::access::rbac;
use conclave_domain::model::command::{Command, LoadMode};
use conclave_domain::model::effect::Row;
use conclave_domain::model::feature_level::READ_SETS;
use conclave_domain::model::precondition::Removals;
use conclave_domain::model::records::{
    Annotation, IssuerKey, Membership, MembershipKey, Permission, PermissionKey, Resource, Role,
};
use conclave_domain::state::State;
use conclave_domain::types::time::{LogIndex, Timestamp};

use super::id;

pub(super) fn commands() -> [Command; 2] {
    let (root, group, bob, variable) =
        (id("policy:root"), id("group:g"), id("user:bob"), id("variable:a/v"));
    let (account, policy, created_at) =
        (root.account().clone(), || Some(root.clone()), Timestamp(1));
    let permit = |resource| PermissionKey {
        resource: id(resource),
        role: group.clone(),
        privilege: "read".into(),
    };
    let grant = MembershipKey { role: group.clone(), member: bob.clone(), ownership: false };
    let state = State::from_rows(vec![
        Row::Level(READ_SETS),
        Row::Role(bob.clone(), Role { created_at, policy: policy() }),
        Row::Resource(
            variable.clone(),
            Resource { owner: root.clone(), created_at, policy: policy() },
        ),
        Row::Annotation(
            variable.clone(),
            "a".into(),
            Annotation { value: "b".into(), policy: policy() },
        ),
        Row::Membership(grant, Membership { admin_option: false, policy: policy() }),
        Row::Permission(permit("folder:a"), Permission { policy: policy() }),
    ]);
    let mut recording = state.recording();
    assert!(rbac::is_allowed(&recording, &bob, "read", &variable));
    recording.annotation(&variable, "a");
    recording.declared_by(&root);
    recording.owned_resources(&root);
    recording.permission(&permit("variable:other"));
    recording.issuer(&IssuerKey { account: account.clone(), issuer: "i".into() });
    assert_eq!(recording.variables_in(&id("folder:a")).count(), 1);
    let based_on = state.precondition(&account, &recording.take_reads(), Some(LogIndex(7)));
    let removals = Removals {
        records: [bob.clone()].into(),
        branch: Some(id("policy:a")),
        kept_permits: [permit("folder:a")].into(),
    };
    [
        Command::LoadPolicy {
            policy: root,
            mode: LoadMode::Update,
            text: String::new(),
            text_sha256: String::new(),
            changes: Vec::new(),
            based_on: based_on.clone(),
        },
        Command::ChangeAccount {
            account,
            required_privileges: Vec::new(),
            changes: Vec::new(),
            based_on: based_on.with_removals(Some(removals)),
        },
    ]
}
