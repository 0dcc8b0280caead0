//! Compares an edge with a voter. It works out the part on its own, from the voter's permission check.

use std::collections::BTreeSet;
use std::mem::replace;
use std::time::Duration;

use conclave_api_core::ports::{Cipher, Clock as _, View};
use conclave_api_core::request::secret_value::open_value;
use conclave_domain::access::admission::is_admitted;
use conclave_domain::access::rbac::{Subject, authorize, holds, is_allowed};
use conclave_domain::model::effect::Row;
use conclave_domain::state::State;
use conclave_domain::types::id::{Id, ResourceKind};
use conclave_domain::types::time::Timestamp;

use super::edge_link::{Link, edge_host};
use crate::harness::TestServer;

const PSEUDONYMS: &str = "demo:group:conjur/edge/";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    AllowsMore,
    OtherDecision,
    OtherValue,
    OtherCredential,
    OtherLogin,
    ForeignName,
    DiffersFromFreshCopy,
    SyncFails,
}

/// How often the comparison has met each case.
#[derive(Debug, Default)]
pub(super) struct Counts {
    pub(super) allowed: u32,
    pub(super) denied: u32,
    pub(super) withdrawn: u32,
    pub(super) temporary: u32,
    pub(super) values: u32,
    pub(super) withheld: u32,
    pub(super) admitted: u32,
}

#[derive(Default)]
pub(super) struct Check {
    pub(super) faults: Vec<(Fault, String)>,
    pub(super) counts: Counts,
    /// Each host with each secret that it could fetch from the edge at the last comparison.
    allowed: BTreeSet<(Id, Id)>,
}

struct Expected {
    secrets: BTreeSet<Id>,
    hosts: BTreeSet<Id>,
    folders: Vec<Id>,
    services: BTreeSet<Id>,
}

impl Expected {
    fn of(state: &State) -> Self {
        let lasting = state.without_expired_memberships(Timestamp(i64::MAX));
        let (state, edge) = (lasting.as_ref().unwrap_or(state), edge_host());
        let may = |privilege: &str, id: &Id| is_allowed(state, &edge, privilege, id);
        let is_served = |host: &Id| {
            let owner = &state.resource(host).unwrap().owner;
            let is_above = |policy: &Id| {
                policy.identifier() == "root" || is_within(host.identifier(), policy.identifier())
            };
            may("serve", host)
                || owner.kind() == ResourceKind::HostFactory && may("serve", owner)
                || all(state, ResourceKind::Policy)
                    .iter()
                    .any(|one| is_above(one) && may("serve", one))
        };
        let mut hosts = all(state, ResourceKind::Host);
        hosts.retain(|host| {
            *host != edge && !state.credential(host).unwrap().is_disabled() && is_served(host)
        });
        let mut secrets = all(state, ResourceKind::Variable);
        secrets.retain(|id| may("execute", id));
        let folders = state.rows().into_iter().filter_map(|row| {
            let Row::Permission(key, _) = row else { return None };
            let is_folder = key.resource.kind() == ResourceKind::Folder;
            (is_folder && key.privilege == "execute" && holds(state, &edge, &key.role))
                .then_some(key.resource)
        });
        let mut services = all(state, ResourceKind::Webservice);
        services.retain(|id| is_within(id.identifier(), "conjur/authn-jwt") && may("serve", id));
        Self { secrets, hosts, folders: folders.collect(), services }
    }

    /// Besides its records, an edge knows the folders, KV paths and mounts that lead to them or lie in its folders.
    fn may_know(&self, id: &Id, row: &Row) -> bool {
        let is_place = matches!(id.kind(), ResourceKind::Folder | ResourceKind::Policy)
            || matches!(row, Row::KvHistory(..) | Row::KvLifecycle(..));
        let is_related =
            self.secrets.iter().chain(&self.folders).any(|one| is_within(one.path(), id.path()))
                || self.folders.iter().any(|one| is_within(id.path(), one.path()));
        self.secrets.contains(id)
            || self.hosts.contains(id)
            || *id == edge_host()
            || self.services.iter().any(|one| is_within(id.identifier(), one.identifier()))
            || id.to_string().starts_with(PSEUDONYMS)
            || is_place && is_related && id.account() == edge_host().account()
    }
}

impl Check {
    pub(super) fn require(&mut self, is_met: bool, fault: Fault, detail: impl FnOnce() -> String) {
        if !is_met {
            self.faults.push((fault, detail()));
        }
    }

    pub(super) fn compare(&mut self, server: &TestServer, link: &Link) {
        let (voter, edge) = (server.state.current(), link.store.current());
        let part = Expected::of(voter.view().state);
        self.check_names(&part, edge.view().state);
        self.check_credentials(&part, voter.view().state, edge.view().state);
        self.check_logins(&part, voter.view().state, edge.view().state);
        let fresh = link.equals_fresh_copy(server);
        self.require(fresh == Ok(true), Fault::DiffersFromFreshCopy, || format!("{fresh:?}"));

        // Temporary access must also end at an edge that hears nothing more.
        let now = server.clock.now();
        let [allowed, lasting] = [now, now.after(Duration::from_hours(1))].map(|time| {
            let (voter, edge) = (server.state.current().at(time), link.store.current().at(time));
            self.check_decisions(&part, voter.view().state, edge.view().state)
        });
        let (voter, edge, cipher) =
            (voter.at(now), edge.at(now), server.cipher.load_full().unwrap());
        for (host, id) in &allowed {
            let expected = values(&voter.view(), &cipher, host, id);
            let actual = values(&edge.view(), &link.cipher, host, id);
            self.require(actual == expected, Fault::OtherValue, || {
                format!("{id} is {actual:?}, not {expected:?}")
            });
            self.counts.values += count(expected.iter().flatten());
        }
        let variables = all(voter.view().state, ResourceKind::Variable);
        for id in variables.difference(&part.secrets) {
            let hosts = part.hosts.iter();
            self.counts.withheld +=
                count(hosts.filter(|host| is_allowed(voter.view().state, *host, "execute", id)));
        }
        let before = replace(&mut self.allowed, allowed);
        self.counts.allowed += count(self.allowed.iter());
        self.counts.withdrawn += count(before.difference(&self.allowed));
        self.counts.temporary += count(self.allowed.difference(&lasting));
    }

    /// Returns each host with each secret that it may fetch from the edge.
    fn check_decisions(
        &mut self,
        part: &Expected,
        voter: &State,
        edge: &State,
    ) -> BTreeSet<(Id, Id)> {
        let (mut hosts, mut variables) = (part.hosts.clone(), part.secrets.clone());
        hosts.extend(logins(edge));
        variables.extend(all(edge, ResourceKind::Variable));
        let mut allowed = BTreeSet::new();
        for (host, id) in hosts.iter().flat_map(|host| variables.iter().map(move |id| (host, id))) {
            let is_in_part = part.hosts.contains(host) && part.secrets.contains(id);
            for privilege in ["read", "execute"] {
                let [expected, actual] =
                    [voter, edge].map(|state| authorize(state, host, privilege, id).map(drop));
                let detail = || format!("{host}, {privilege}, {id}: {actual:?}, not {expected:?}");
                self.require(actual.is_err() || expected.is_ok(), Fault::AllowsMore, detail);
                self.require(actual == expected || !is_in_part, Fault::OtherDecision, detail);
            }
            if is_allowed(edge, host, "execute", id) {
                allowed.insert((host.clone(), id.clone()));
            } else {
                self.counts.denied += 1;
            }
        }
        allowed
    }

    /// Temporary access admits nobody at an edge, which could not end the login.
    fn check_logins(&mut self, part: &Expected, voter: &State, edge: &State) {
        let lasting = voter.without_expired_memberships(Timestamp(i64::MAX));
        let services = all(edge, ResourceKind::Webservice);
        self.require(services == part.services, Fault::OtherLogin, || format!("{services:?}"));
        for (host, service) in
            part.hosts.iter().flat_map(|host| services.iter().map(move |one| (host, one)))
        {
            let mut groups = Vec::from_iter(all(voter, ResourceKind::Group));
            groups.retain(|group| is_within(group.identifier(), service.identifier()));
            let [expected, actual] = [lasting.as_ref().unwrap_or(voter), edge].map(|state| {
                let bound = state.annotation(host, "authn-jwt/e/sub").map(|one| one.value.clone());
                (is_admitted(state, host.into(), service), state.login_epoch(host, service), bound)
            });
            self.counts.admitted += u32::from(actual.0);
            self.require(actual == expected, Fault::OtherLogin, || {
                format!("{host} at {service}: {actual:?}, not {expected:?}")
            });
            for id in &part.secrets {
                let member = Subject { role: host, groups: &groups };
                let [expected, actual] =
                    [voter, edge].map(|state| is_allowed(state, member, "execute", id));
                self.require(actual == expected, Fault::OtherDecision, || {
                    format!("{host} in {groups:?}, {id}")
                });
            }
        }
    }

    fn check_credentials(&mut self, part: &Expected, voter: &State, edge: &State) {
        let hosts = logins(edge);
        self.require(hosts == part.hosts, Fault::OtherCredential, || {
            format!("it logs in {hosts:?}, not {:?}", part.hosts)
        });
        for host in hosts.intersection(&part.hosts) {
            let [expected, actual] = [voter, edge].map(|state| {
                let stored = state.credential(host).unwrap();
                let key = (stored.api_key_digest, stored.rotated_at, &stored.restricted_to);
                (key, state.incarnation(host), state.secret_ids().of_host(host))
            });
            let has_key = !edge.credential(host).unwrap().api_key.0.is_empty();
            self.require(actual == expected && !has_key, Fault::OtherCredential, || {
                host.to_string()
            });
        }
    }

    /// Searches the text of the rows, so that it also finds an ID in a field that is added later.
    fn check_names(&mut self, part: &Expected, edge: &State) {
        for row in edge.rows() {
            let text = format!("{row:?}");
            let words = text.split(|one: char| !one.is_alphanumeric() && !":/.*-_".contains(one));
            for id in words.filter_map(|word| word.parse::<Id>().ok()) {
                self.require(part.may_know(&id, &row), Fault::ForeignName, || {
                    format!("{id} in {text}")
                });
            }
        }
    }
}

fn all(state: &State, kind: ResourceKind) -> BTreeSet<Id> {
    state.resources(Some(edge_host().account()), Some(kind)).map(|(id, _)| id.clone()).collect()
}

fn logins(state: &State) -> BTreeSet<Id> {
    let role = |row: Row| if let Row::Credential(role, _) = row { Some(role) } else { None };
    state.rows().into_iter().filter_map(role).collect()
}

/// What a host gets for the current version, and for each version by its number.
fn values(view: &View<'_>, cipher: &Cipher, host: &Id, id: &Id) -> Vec<Option<String>> {
    let Ok(permit) = authorize(view.state, host, "execute", id) else { return Vec::new() };
    let numbers = view.state.secret(id).into_iter().flat_map(|secret| secret.versions.keys());
    let read = |version| {
        let value = open_value(view, cipher, &permit, version).unwrap()?;
        Some(format!("{version:?}: {}", value.expose_secret().escape_ascii()))
    };
    numbers.copied().map(Some).chain([None]).map(read).collect()
}

fn is_within(path: &str, folder: &str) -> bool {
    path.strip_prefix(folder).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

fn count<T>(items: impl Iterator<Item = T>) -> u32 {
    items.count().try_into().unwrap()
}
