//! The indexes and caches of the state agree with its rows.

use std::collections::BTreeSet;

use conclave_domain::access::{folder, rbac};
use conclave_domain::model::effect::Row;
use conclave_domain::state::State;
use conclave_domain::types::id::{Id, ResourceKind};

use super::run::{check_states, runs};

fn records(state: &State) -> impl Iterator<Item = &Id> {
    state.resources(None, None).map(|(id, _)| id)
}

fn roles(state: &State) -> impl Iterator<Item = &Id> {
    records(state).filter(|id| id.kind().is_role())
}

/// All held roles, computed without the cache.
fn held_roles_by_walk(state: &State, role: &Id) -> Vec<Id> {
    let (mut seen, mut pending) = (BTreeSet::new(), vec![role.clone()]);
    while let Some(next) = pending.pop() {
        if seen.insert(next.clone()) {
            pending.extend(state.memberships(&next).into_iter().map(|(key, _)| key.role));
            pending
                .extend(state.temporary_memberships(&next).into_iter().map(|(key, _)| key.group));
        }
    }
    Vec::from_iter(seen)
}

#[test]
fn cached_role_closures_equal_freshly_computed_ones() {
    check_states(1, |state| {
        for role in roles(state) {
            assert_eq!(rbac::held_roles(state, role), held_roles_by_walk(state, role), "{role}");
        }
    });
}

#[test]
fn views_keep_their_rows_and_permissions_while_the_state_changes() {
    let closures =
        |state: &State| roles(state).map(|role| rbac::held_roles(state, role)).collect::<Vec<_>>();
    for mut run in runs::<1>() {
        let mut kept = Vec::new();
        while let Some(envelope) = run.next_command() {
            run.replicas[0].apply(&envelope);
            let version = run.replicas[0].store.current();
            let held = closures(version.view().state);
            if run.client.random.one_in(10) {
                kept.push((version.view().state.rows(), held, version));
            }
        }
        for (rows, held, version) in kept {
            assert_eq!(version.view().state.rows(), rows);
            assert_eq!(closures(version.view().state), held);
            assert_eq!(closures(&State::from_rows(rows)), held);
        }
    }
}

#[test]
fn stable_ids_lead_to_exactly_the_roles_that_are_bound_to_them() {
    check_states(5, |state| {
        let bound: BTreeSet<(&String, &Id)> = roles(state)
            .flat_map(|role| {
                state.bindings(role).filter_map(move |(_, one)| Some((one.id.as_ref()?, role)))
            })
            .collect();
        let found: BTreeSet<_> = bound
            .iter()
            .flat_map(|&(id, _)| state.roles_with_id(id).map(move |role| (id, role)))
            .collect();
        assert_eq!(found, bound);
    });
}

#[test]
fn paged_resources_equal_the_full_list() {
    check_states(20, |state| {
        let next = |after| state.resources_after(after).next().map(|(id, _)| id);
        assert!(std::iter::successors(next(None), |last| next(Some(*last))).eq(records(state)));
    });
}

#[test]
fn each_permission_is_found_by_its_policy_and_role_also_if_rows_are_put_twice() {
    check_states(25, |state| {
        let rows = state.rows();
        for state in [state, &State::from_rows([&rows[..], &rows].concat())] {
            assert_eq!(state.rows(), rows);
            let declared: Vec<_> =
                records(state).map(|id| (id, state.declared_by(id).permissions)).collect();
            for row in &rows {
                let Row::Permission(key, permission) = row else { continue };
                assert!(
                    state.permissions_of_role(&key.role).iter().any(|(own, _)| own == key),
                    "{key:?}"
                );
                for (policy, keys) in &declared {
                    assert_eq!(
                        keys.contains(key),
                        permission.policy.as_ref() == Some(policy),
                        "{key:?}"
                    );
                }
            }
        }
    });
}

#[test]
fn permission_checks_agree_with_a_naive_implementation() {
    check_states(25, |state| {
        let closures: Vec<_> =
            roles(state).map(|role| (role, held_roles_by_walk(state, role))).collect();
        let permits: Vec<_> = state
            .rows()
            .into_iter()
            .filter_map(|row| {
                let Row::Permission(key, _) = row else { return None };
                Some(key)
            })
            .collect();
        for role in roles(state) {
            let sifted =
                state.resources(None, None).filter(|(id, _)| rbac::is_visible(state, role, id));
            assert!(sifted.eq(rbac::visible_resources(state, role, None, None)), "{role}");
        }
        for (resource, record) in state.resources(None, None) {
            let applies = |on: &Id| {
                on == resource || on.kind() == ResourceKind::Folder && folder::covers(on, resource)
            };
            let permits: Vec<_> = permits.iter().filter(|key| applies(&key.resource)).collect();
            let listed = folder::PRIVILEGES
                .map(|privilege| (privilege, rbac::permitted_roles(state, privilege, resource)));
            for &(role, ref held) in &closures {
                let owns = held.contains(&record.owner);
                let granted: Vec<_> = permits
                    .iter()
                    .filter(|key| held.contains(&key.role))
                    .map(|key| key.privilege.as_str())
                    .collect();
                assert_eq!(
                    rbac::is_visible(state, role, resource),
                    owns || !granted.is_empty(),
                    "{role} sees {resource}"
                );
                for (privilege, listed) in &listed {
                    let results = [
                        rbac::is_allowed(state, role, privilege, resource),
                        rbac::authorize(state, role, privilege, resource).is_ok(),
                        listed.contains(role),
                    ];
                    assert_eq!(
                        results,
                        [owns || granted.contains(privilege); 3],
                        "{role} may {privilege} {resource}"
                    );
                }
            }
        }
    });
}
