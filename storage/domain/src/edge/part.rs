//! Finds the secrets, hosts and services that policy gives to an edge.
//!
//! Whoever can permit `serve` on a host, on its factory or on a policy above it can also permit itself to replace the
//! host's API key, so such a permit is the consent of someone who controls the host. A permit on a group or layer
//! would not be, and has no effect. Neither has a temporary membership of the edge, because a copy cannot be taken back.

use std::collections::{BTreeMap, BTreeSet};

use crate::access::admission::{AUTHENTICATE, authenticator_type, is_granted};
use crate::access::folder::{inherited_from, is_valid_path};
use crate::access::rbac::{held_roles, is_allowed, root_policy, visible_resources};
use crate::model::edge::SERVE;
use crate::model::kv::KvPath;
use crate::rules::kv;
use crate::state::State;
use crate::types::id::{ResourceId, ResourceKind, RoleId};

/// The variables that configure a JWT service, relative to its webservice. None of them is secret.
pub const JWT_SETTINGS: [&str; 14] = [
    "jwks-uri",
    "provider-uri",
    "public-keys",
    "bundle-uri",
    "trust-domain",
    "ca-cert",
    "issuer",
    "audience",
    "token-app-property",
    "identity-path",
    "enforced-claims",
    "claim-patterns",
    "claim-aliases",
    "groups-claim",
];
/// The token for the same server is a secret, on which the edge needs `execute`.
const TOKEN_REVIEW_SETTINGS: [&str; 2] = ["kubernetes/api-url", "kubernetes/ca-cert"];

/// What policy gives to an edge.
#[derive(Debug, Clone)]
pub struct Part {
    /// The edge.
    pub edge: RoleId,
    /// The variables that it may fetch.
    pub secrets: BTreeSet<ResourceId>,
    /// The hosts that it may log in. Disabled ones are left out.
    pub hosts: BTreeSet<RoleId>,
    /// The webservices of the JWT services that it may use.
    pub services: BTreeSet<ResourceId>,
    /// The variables that configure them.
    pub settings: BTreeSet<ResourceId>,
    /// The folders on which it has `execute`.
    pub(super) folders: BTreeSet<ResourceId>,
    /// The paths of its secrets, and whether it has all of their keys.
    pub(super) paths: BTreeMap<KvPath, bool>,
    /// The records on which it has `serve`, other than services.
    pub(super) served: BTreeSet<ResourceId>,
    /// The roles that the edge or one of its [subjects](Self::subjects) holds, even temporarily.
    pub(super) held: BTreeSet<RoleId>,
    /// The factories of its hosts, and the hosts with which they share a secret ID.
    pub(super) related: BTreeSet<RoleId>,
    /// Whether rows can depend on roles that are not held. A policy or a user can inherit the records of any deleted
    /// role, and a service admits its owners only while nobody else can configure it.
    pub(super) has_owners: bool,
}

impl Part {
    /// The work grows with the size of the part, not with that of the state.
    pub fn of(state: &State, edge: &RoleId) -> Self {
        let mut part = Self::granted(lasting(state).as_ref().unwrap_or(state), edge);
        let subjects = part.subjects(state).chain([edge]);
        part.held = subjects.flat_map(|one| held_roles(state, one)).collect();
        let can_inherit =
            |role: &RoleId| matches!(role.kind(), ResourceKind::Policy | ResourceKind::User);
        part.has_owners |= part.held.iter().any(can_inherit);
        let secret_ids = state.secret_ids();
        for host in &part.hosts {
            let owner = state.resource(host).map(|record| record.owner.clone());
            part.related.extend(owner.filter(|one| one.kind() == ResourceKind::HostFactory));
            for (_, own) in secret_ids.of_host(host) {
                let sharing = secret_ids.with_digest(&own.digest).into_iter();
                part.related
                    .extend(sharing.map(|(key, _)| &key.host).filter(|one| *one != host).cloned());
            }
        }
        part
    }

    fn granted(state: &State, edge: &RoleId) -> Self {
        let account = edge.account();
        let visible = visible_resources(state, edge, Some(account), Some(ResourceKind::Variable));
        let secrets = visible.map(|(id, _)| id).filter(|id| is_allowed(state, edge, "execute", id));
        let secrets: BTreeSet<_> = secrets.cloned().collect();
        let (mut served, mut services, mut folders) = Default::default();
        for role in held_roles(state, edge) {
            for (permit, _) in state.permissions_of_role(&role) {
                let (id, privilege) = (permit.resource, permit.privilege);
                if id.account() != account {
                    continue;
                }
                if privilege == "execute" && id.kind() == ResourceKind::Folder {
                    BTreeSet::insert(&mut folders, id);
                } else if privilege == SERVE && authenticator_type(&id) == Some("authn-jwt") {
                    BTreeSet::insert(&mut services, id);
                } else if privilege == SERVE {
                    BTreeSet::insert(&mut served, id);
                }
            }
        }
        let mut hosts: BTreeSet<_> = served.iter().flat_map(|id| hosts_under(state, id)).collect();
        hosts.retain(|host| {
            host != edge && state.credential(host).is_some_and(|stored| !stored.is_disabled())
        });
        let has_owners = services.iter().any(|service| {
            let is_owner = |host| {
                is_allowed(state, host, AUTHENTICATE, service) && !is_granted(state, host, service)
            };
            hosts.iter().any(is_owner)
        });
        let settings = services.iter().flat_map(settings_of);
        let settings = settings.filter(|id| state.resource(id).is_some()).collect();
        let mut paths = BTreeMap::new();
        for (path, _) in secrets.iter().filter_map(KvPath::of) {
            paths.entry(path).or_insert_with_key(|path| {
                is_valid_path(path.as_str())
                    && kv::variables(state, path).all(|(_, id)| secrets.contains(id))
            });
        }
        let (edge, (held, related)) = (edge.clone(), Default::default());
        Self {
            edge,
            secrets,
            hosts,
            services,
            settings,
            folders,
            paths,
            served,
            held,
            related,
            has_owners,
        }
    }

    /// The hosts, and the groups into which the services can put them.
    pub(super) fn subjects<'a>(&'a self, state: &'a State) -> impl Iterator<Item = &'a RoleId> {
        let mapped_groups = self.services.iter().flat_map(|service| {
            let prefix = format!("{}/groups/", service.identifier());
            state
                .ids_with_prefix(self.edge.account(), ResourceKind::Group, &prefix)
                .collect::<Vec<_>>()
        });
        self.hosts.iter().chain(mapped_groups)
    }

    /// The variables whose values the edge receives.
    pub fn variables(&self) -> impl Iterator<Item = &ResourceId> {
        self.secrets.union(&self.settings)
    }

    /// Whether it receives the values of a variable.
    pub fn has_variable(&self, id: &ResourceId) -> bool {
        self.secrets.contains(id) || self.settings.contains(id)
    }

    /// The paths of which it has all keys, including those in its folders that have none.
    pub fn whole_paths(&self, state: &State) -> BTreeSet<KvPath> {
        self.whole_paths_where(state, |_| true)
    }

    /// As [`Self::whole_paths`], but only those that `is_wanted` selects.
    pub fn whole_paths_where(
        &self,
        state: &State,
        is_wanted: impl Fn(&KvPath) -> bool,
    ) -> BTreeSet<KvPath> {
        let mut paths = BTreeSet::new();
        for folder in &self.folders {
            let Ok(top) = KvPath::new(folder.account(), folder.path()) else { continue };
            paths.extend(
                state
                    .kv_paths_in(&top.0)
                    .filter(|path| is_wanted(path) && self.covers(path))
                    .cloned(),
            );
            paths.extend((is_wanted(&top) && self.covers(&top)).then_some(top));
        }
        paths.extend(
            self.paths.keys().filter(|path| is_wanted(path) && self.is_whole(path)).cloned(),
        );
        paths
    }

    pub(super) fn is_whole(&self, path: &KvPath) -> bool {
        self.paths.get(path).copied().unwrap_or_else(|| self.covers(path))
    }

    /// Whether a folder permit would give it any key that is added to a path.
    pub(super) fn covers(&self, path: &KvPath) -> bool {
        let is_covered = |key| inherited_from(&key).any(|folder| self.folders.contains(&folder));
        path.variable("k").is_ok_and(is_covered)
    }
}

/// The state without its temporary memberships; `None` if it has none.
pub(super) fn lasting(state: &State) -> Option<State> {
    state.access_requests().has_memberships().then(|| state.without_temporary_memberships())
}

/// They need not exist.
fn settings_of(service: &ResourceId) -> impl Iterator<Item = ResourceId> {
    JWT_SETTINGS.iter().chain(&TOKEN_REVIEW_SETTINGS).filter_map(|name| {
        let identifier = format!("{}/{name}", service.identifier());
        ResourceId::new(service.account().clone(), ResourceKind::Variable, &identifier).ok()
    })
}

/// The hosts for which a permit on this record stands.
fn hosts_under(state: &State, id: &ResourceId) -> Vec<RoleId> {
    let below = |prefix| state.ids_with_prefix(id.account(), ResourceKind::Host, prefix).cloned();
    if id.kind() == ResourceKind::Host {
        vec![id.clone()]
    } else if id.kind() == ResourceKind::HostFactory {
        let owned = state.owned_resources(id).into_iter();
        owned
            .filter(|one| one.kind() == ResourceKind::Host && one.account() == id.account())
            .collect()
    } else if *id == root_policy(id.account()) {
        below("").collect()
    } else if id.kind() == ResourceKind::Policy {
        let prefix = [id.identifier(), "/"].concat();
        below(&prefix).chain([id.at_prefix(ResourceKind::Host, id.identifier())]).collect()
    } else {
        Vec::new()
    }
}
