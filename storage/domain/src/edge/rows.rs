//! The rows of a part. Those of values, KV paths and credentials are separate, so that a write costs the same in a part of any size.

use std::collections::BTreeSet;

use super::part::{Part, lasting};
use super::roles::{Roles, permit};
use crate::access::admission::{AUTHENTICATE, is_admitted};
use crate::model::annotation::value::parse_token_ttl;
use crate::model::annotation::{self, VAULT_TOKEN_MAX_TTL, VAULT_TOKEN_TTL};
use crate::model::effect::Row;
use crate::model::kv::KvPath;
use crate::model::records::{Annotation, AuthenticatorConfig, Credential, LoginKey, Sealed};
use crate::rules::host_factory::permitted_annotation;
use crate::rules::kv;
use crate::state::State;
use crate::types::folder_scope::Scope;
use crate::types::id::{ResourceId, RoleId};

/// What the rows depend on apart from the state.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    /// A keyed digest of a role's ID, from which the edge cannot guess the ID.
    pub pseudonym: &'a dyn Fn(&RoleId) -> [u8; 16],
    /// Whether the member has enabled the authenticator with this webservice.
    pub is_enabled: &'a dyn Fn(&ResourceId) -> bool,
}

impl Part {
    /// All rows except for [`Self::version_rows`], [`Self::path_rows`] and [`Self::host_rows`].
    pub fn access_rows(&self, state: &State, context: Context<'_>) -> Vec<Row> {
        let (lasting, account) = (lasting(state), self.edge.account());
        let subjects: Vec<_> = self.subjects(state).collect();
        let states = (state, lasting.as_ref().unwrap_or(state));
        let mut roles = Roles::new(states, account, &subjects, context.pseudonym);
        let (mut rows, mounts) = (Vec::new(), self.mounts(state));
        for id in self.secrets.iter().chain(&mounts).chain(self.related_folders(state)) {
            roles.add_with_access(id);
            rows.extend(annotations(state, id, is_about_value));
        }
        let others = self.settings.difference(&self.secrets).chain(&self.services);
        for id in others.chain(subjects).chain([&self.edge]) {
            roles.add_without_access(id);
        }
        for mount in mounts {
            rows.extend(state.kv_config(&mount).map(|config| Row::KvConfig(mount, config)));
        }
        let whole = self.paths.keys().filter(|path| self.is_whole(path) && !self.covers(path));
        let whole = whole.map(|path| path.0.folder_at(path.as_str(), Scope::Keys));
        let known = self.folders.iter().cloned().chain(whole);
        rows.extend(known.map(|folder| permit(&self.edge, "execute", &folder)));
        for service in &self.services {
            self.add_service(&mut rows, states.1, service, (context.is_enabled)(service));
        }
        rows.extend(roles.into_rows());
        rows
    }

    /// The versions of a variable, without their values; none if it is not in the part.
    pub fn version_rows(&self, state: &State, id: &ResourceId) -> Vec<Row> {
        let secret = state.secret(id).filter(|_| self.has_variable(id));
        let versions = secret.into_iter().flat_map(|secret| secret.versions.iter());
        versions.map(|(number, one)| Row::SecretVersion(id.clone(), *number, one.clone())).collect()
    }

    /// The versions and metadata of a KV path; none unless the edge has all of its keys.
    pub fn path_rows(&self, state: &State, path: &KvPath) -> Vec<Row> {
        if !self.is_whole(path) {
            return Vec::new();
        }
        let history = state.kv_history(path).cloned().map(|mut history| {
            // It also names the keys that have been deleted.
            for version in history.versions.iter_mut().filter(|_| !self.covers(path)) {
                let is_known =
                    |key: &str| path.variable(key).is_ok_and(|id| self.secrets.contains(&id));
                version.replaced.retain(|key, _| is_known(key));
            }
            Row::KvHistory(path.clone(), history)
        });
        let lifecycle =
            state.kv_lifecycle(path).map(|one| Row::KvLifecycle(path.clone(), one.clone()));
        history.into_iter().chain(lifecycle).collect()
    }

    /// The policies of the KV mounts that contain a secret or a folder of the part, or lie in such a folder.
    fn mounts(&self, state: &State) -> BTreeSet<ResourceId> {
        let account = self.edge.account();
        let folders = self.folders.iter().filter_map(|one| KvPath::new(account, one.path()).ok());
        let inside = state.kv_mount_policies().filter(|mount| mount.account() == account);
        let inside = inside.filter_map(|mount| KvPath::new(account, mount.identifier()).ok());
        let paths = self.paths.keys().cloned().chain(folders);
        let paths = paths.chain(inside.filter(|path| self.covers(path)));
        paths.filter_map(|path| kv::mount_policy(state, &path)).collect()
    }

    /// The folders whose permits apply to a secret of the part, or to one that may be added to it.
    fn related_folders<'a>(&'a self, state: &'a State) -> BTreeSet<&'a ResourceId> {
        let above = self.secrets.iter().chain(&self.folders).flat_map(|id| state.folders_over(id));
        let inside = self.folders.iter().flat_map(|folder| state.folders_in(folder));
        above.chain(inside).chain(&self.folders).collect()
    }

    /// The credentials of a host of the part, and what bounds its logins. `default_ttl` is that of Vault tokens.
    pub fn host_rows(&self, state: &State, host: &RoleId, default_ttl: u32) -> Vec<Row> {
        let mut rows = Vec::from_iter(state.credential(host).map(|stored| {
            let api_key = Sealed(Vec::new());
            let digest_only =
                Credential { api_key, password_hash: None, factors: None, ..stored.clone() };
            Row::Credential(host.clone(), digest_only)
        }));
        for (key, secret_id) in state.secret_ids().of_host(host) {
            // The oldest registration gets the login, and the edge might not have it.
            let registrations = state.secret_ids().with_digest(&secret_id.digest);
            let mut older = registrations.iter().map(|(one, _)| one).take_while(|one| **one != key);
            if older.all(|one| self.hosts.contains(&one.host)) {
                rows.push(Row::SecretId(key.clone(), secret_id.clone()));
            }
        }
        for (name, stored) in state.annotations(host).filter(|(name, _)| self.bounds_login(name)) {
            // A lifetime that the host's factory has not permitted can only shorten tokens.
            let is_chosen = [VAULT_TOKEN_TTL, VAULT_TOKEN_MAX_TTL].contains(&name)
                && permitted_annotation(state, host, name).is_none();
            let capped = || Some(parse_token_ttl(&stored.value)?.min(default_ttl).to_string());
            let value = if is_chosen { capped() } else { Some(stored.value.clone()) };
            rows.extend(value.map(|value| annotation_row(host, name, value)));
        }
        rows
    }

    /// Whether an annotation of a host has a bearing on the logins that this edge serves.
    fn bounds_login(&self, name: &str) -> bool {
        let of_jwt = [annotation::JWT_PREFIX, annotation::JWT_MATCH_PREFIX]
            .iter()
            .find_map(|prefix| name.strip_prefix(prefix)?.split_once('/'));
        let is_service = |(id, _): (&str, &str)| {
            self.services.iter().any(|one| one.identifier().rsplit('/').next() == Some(id))
        };
        name.starts_with(annotation::VAULT_PREFIX) || of_jwt.is_some_and(is_service)
    }

    /// The permits never expire, so the state must have no temporary memberships.
    fn add_service(&self, rows: &mut Vec<Row>, state: &State, service: &ResourceId, enabled: bool) {
        rows.push(Row::AuthenticatorConfig(service.clone(), AuthenticatorConfig { enabled }));
        let prefixes = [annotation::JWT_PREFIX, annotation::VAULT_PREFIX];
        rows.extend(annotations(state, service, |name| {
            prefixes.iter().any(|one| name.starts_with(one))
        }));
        for host in self.hosts.iter().filter(|host| is_admitted(state, (*host).into(), service)) {
            rows.push(permit(host, AUTHENTICATE, service));
        }
        for host in &self.hosts {
            let key = LoginKey { subject: host.clone(), webservice: service.clone() };
            let epoch = Some(state.login_epoch(host, service)).filter(|epoch| *epoch != 0);
            rows.extend(epoch.map(|epoch| Row::LoginRevocation(key, epoch)));
        }
    }
}

/// Whether an annotation of a variable or mount changes the response to a read.
fn is_about_value(name: &str) -> bool {
    [annotation::CONJUR_MIME_TYPE, annotation::DYNAMIC_ISSUER].contains(&name)
        || [annotation::VAULT_PREFIX, annotation::KV_PREFIX].iter().any(|one| name.starts_with(one))
}

fn annotations(state: &State, id: &ResourceId, is_wanted: impl Fn(&str) -> bool) -> Vec<Row> {
    let wanted = state.annotations(id).filter(|(name, _)| is_wanted(name));
    let rows = wanted.map(|(name, stored)| {
        // The edge only needs to know that the variable is dynamic, and the issuer is not in its part.
        let value = if name == annotation::DYNAMIC_ISSUER { "" } else { &stored.value };
        annotation_row(id, name, value.to_owned())
    });
    rows.collect()
}

fn annotation_row(id: &ResourceId, name: &str, value: String) -> Row {
    Row::Annotation(id.clone(), name.to_owned(), Annotation { value, policy: None })
}
