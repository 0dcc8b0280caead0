//! Reads the mounts, policies, roles and identities of a Vault.

use std::collections::{BTreeMap, BTreeSet};

use conclave_common::exit::{Exit, Failure};
use futures::stream::{self, StreamExt};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::inventory::{
    Identity, Inventory, IssuingMount, Method, Mount, Tuning, number, policy_names, text, texts,
};
use super::rules;
use crate::api::{Caller, ClientRequest, HttpsClient, escape_segment, parse_response};
use crate::commands::import::send::IN_FLIGHT;

#[derive(Deserialize)]
struct Data<T> {
    data: Option<T>,
}

pub(super) struct Vault<'a> {
    pub(super) api: &'a HttpsClient,
    pub(super) token: &'a str,
    pub(super) namespace: Option<&'a str>,
}

impl Vault<'_> {
    pub(super) async fn inventory(&self) -> Result<Inventory, Failure> {
        let mut inventory = Inventory::default();
        for (path, engine) in self.table("sys/mounts").await? {
            let kind = text(&engine, "type");
            if matches!(kind, "kv" | "generic") {
                inventory.mounts.push(self.mount(path, engine["options"]["version"] == "2").await?);
                continue;
            }
            if matches!(kind, "database" | "aws") {
                let found = match Box::pin(self.issuing_mount(&path, &engine)).await {
                    Err(failure) if failure.exit == Exit::Forbidden => Err(format!(
                        "the token cannot list and read {path}/config/*, {path}/roles/* and \
                         {path}/static-roles/*, or cannot read sys/mounts/{path}/tune"
                    )),
                    found => Ok(found?),
                };
                inventory.issuing.insert(path.clone(), found);
            }
            inventory.engines.insert(path, kind.to_owned());
        }
        for name in self.list("sys/policies/acl/", None).await? {
            let found = match self.get::<Value>(&format!("sys/policies/acl/{name}"), "").await {
                Ok(policy) => parse_policy(&name, &policy.unwrap_or_default()),
                Err(failure) if failure.exit == Exit::Forbidden => {
                    Err("read permission denied".to_owned())
                }
                Err(failure) => return Err(failure),
            };
            inventory.policies.insert(name, found);
        }
        // From here on a refusal to read a role or an identity is an error, which also detects a token that has expired meanwhile.
        for (path, method) in self.table("sys/auth").await? {
            inventory.methods.push(self.method(path, &method).await?);
        }
        inventory.identities = self.identities().await?;
        Ok(inventory)
    }

    async fn mount(&self, name: String, is_versioned: bool) -> Result<Mount, Failure> {
        let mut mount = Mount { name, is_versioned, ..Mount::default() };
        let paths = self.list(&mount.prefix("metadata"), Some(&mut mount.unlisted)).await?;
        mount.secrets.extend(paths);
        Ok(mount)
    }

    /// Never reads a path that issues or returns credentials.
    async fn issuing_mount(&self, path: &str, entry: &Value) -> Result<IssuingMount, Failure> {
        let mut mount = IssuingMount {
            path: path.to_owned(),
            is_aws: entry["type"] == "aws",
            tuning: self.tuning(path, entry).await?,
            roles: self.objects(&format!("{path}/roles/")).await?,
            static_roles: self.objects(&format!("{path}/static-roles/")).await?,
            ..IssuingMount::default()
        };
        if mount.is_aws {
            mount.root = self.object(&format!("{path}/config/root")).await?;
        } else {
            mount.connections = self.objects(&format!("{path}/config/")).await?;
        }
        Ok(mount)
    }

    /// The entry in the table of mounts lacks the server's defaults. Unlike `sys/auth/PATH/tune`, this endpoint does
    /// not require `sudo`.
    async fn tuning(&self, path: &str, entry: &Value) -> Result<Tuning, Failure> {
        let of = |settings: &Value| {
            let tuning = Tuning {
                default_ttl: number(settings, "default_lease_ttl"),
                max_ttl: number(settings, "max_lease_ttl"),
                token_type: text(settings, "token_type").to_owned(),
            };
            (tuning.default_ttl > 0 && tuning.max_ttl > 0).then_some(tuning)
        };
        if let Some(tuning) = of(&entry["config"]) {
            return Ok(tuning);
        }
        // Any assumption could lengthen a lifetime.
        let path = format!("sys/mounts/{path}/tune");
        of(&self.object(&path).await?).ok_or_else(|| {
            let text =
                format!("{path} has no default and maximum TTL; set both with `vault write`");
            Failure::new(Exit::Failed, text)
        })
    }

    async fn method(&self, path: String, entry: &Value) -> Result<Method, Failure> {
        let base = format!("auth/{path}");
        let (kind, accessor) = (text(entry, "type"), text(entry, "accessor").to_owned());
        let mut method = Method { path, kind: kind.to_owned(), accessor, ..Method::default() };
        let directory = match kind {
            "approle" | "kubernetes" | "jwt" | "oidc" | "aws" => "role",
            "ldap" => "groups",
            _ => return Ok(method),
        };
        method.roles = self.objects(&format!("{base}/{directory}/")).await?;
        if kind == "ldap" || !method.roles.is_empty() {
            method.tuning = self.tuning(&base, entry).await?;
        }
        if kind == "approle" {
            for (name, role) in &mut method.roles {
                let found = self.object(&format!("{base}/role/{name}/role-id")).await?;
                if let Some(fields) = role.as_object_mut() {
                    fields.insert("role_id".to_owned(), found["role_id"].clone());
                }
            }
        } else if kind == "aws" {
            method.config = self.object(&format!("{base}/config/client")).await?;
        } else {
            method.config = self.object(&format!("{base}/config")).await?;
        }
        if kind == "ldap" {
            method.users = self.objects(&format!("{base}/users/")).await?;
        }
        Ok(method)
    }

    async fn identities(&self) -> Result<Vec<Identity>, Failure> {
        let groups = self.objects("identity/group/id/").await?;
        let entities = self.objects("identity/entity/id/").await?;
        let groups_and_entities = groups
            .values()
            .map(|group| identity("group", group, &groups))
            .chain(entities.values().map(|entity| identity("entity", entity, &groups)));
        Ok(groups_and_entities.filter(|one| one.is_disabled || !one.policies.is_empty()).collect())
    }

    /// The entries of a table of mounts, by their paths without the final slash.
    async fn table(&self, path: &str) -> Result<BTreeMap<String, Value>, Failure> {
        let table: BTreeMap<String, Value> = self.get(path, "").await?.ok_or_else(|| {
            Failure::new(Exit::NotFound, format!("{path} does not exist; check the namespace"))
        })?;
        Ok(table.into_iter().map(|(at, one)| (at.trim_end_matches('/').to_owned(), one)).collect())
    }

    async fn objects(&self, directory: &str) -> Result<BTreeMap<String, Value>, Failure> {
        let names = self.list(directory, None).await?;
        let mut responses = stream::iter(&names)
            .map(async |name| (name, self.object(&format!("{directory}{name}")).await))
            .buffered(IN_FLIGHT);
        let mut objects = BTreeMap::new();
        while let Some((name, object)) = responses.next().await {
            objects.insert(name.clone(), object?);
        }
        objects.retain(|_, object| object.is_object());
        Ok(objects)
    }

    /// The paths at any depth below `base`. Without `unlisted`, a refusal is an error.
    async fn list(
        &self,
        base: &str,
        mut unlisted: Option<&mut Vec<String>>,
    ) -> Result<Vec<String>, Failure> {
        let (mut directories, mut paths) = (vec![String::new()], Vec::new());
        while let Some(directory) = directories.pop() {
            let listed = self.get::<Value>(&format!("{base}{directory}"), "?list=true").await;
            match (listed, unlisted.as_mut()) {
                (Err(failure), Some(unlisted)) if failure.exit == Exit::Forbidden => {
                    unlisted.push(directory);
                }
                (listed, _) => {
                    for key in texts(&listed?.unwrap_or_default(), "keys") {
                        let found = if key.ends_with('/') { &mut directories } else { &mut paths };
                        found.push(format!("{directory}{key}"));
                    }
                }
            }
        }
        Ok(paths)
    }

    async fn object(&self, path: &str) -> Result<Value, Failure> {
        Ok(self.get::<Value>(path, "").await?.unwrap_or_default())
    }

    async fn get<T: DeserializeOwned>(
        &self,
        path: &str,
        query: &str,
    ) -> Result<Option<T>, Failure> {
        let segments: Vec<String> = path.split('/').map(escape_segment).collect();
        let target = format!("/v1/{}{query}", segments.join("/"));
        let mut request = ClientRequest::new(reqwest::Method::GET, target);
        if let Some(namespace) = self.namespace {
            request = request.header("x-vault-namespace", namespace);
        }
        match self.api.send(Caller::Bearer(self.token), request).await?.success() {
            Ok(body) => Ok(parse_response::<Data<T>>(&body)?.data),
            Err(failure) if failure.exit == Exit::NotFound => Ok(None),
            Err(failure) => {
                let remedy = "check the namespace, and that the token can read and list this path";
                Err(Failure::new(failure.exit, format!("{path}: {failure}; {remedy}")))
            }
        }
    }
}

fn parse_policy(name: &str, policy: &Value) -> Result<Vec<rules::Rule>, String> {
    let expiration = text(policy, "expiration");
    // The year 1 stands for no time.
    if !expiration.is_empty() && !expiration.starts_with("0001-") {
        return Err(format!("it expires at {expiration}"));
    }
    rules::parse(name, policy["policy"].as_str().ok_or("Vault did not return its text")?)
}

fn identity(kind: &str, object: &Value, groups: &BTreeMap<String, Value>) -> Identity {
    let mut policies = policy_names(object);
    let mut pending = [texts(object, "group_ids"), texts(object, "parent_group_ids")].concat();
    let mut seen = BTreeSet::new();
    while let Some(id) = pending.pop() {
        if let Some(group) = groups.get(&id)
            && seen.insert(id)
        {
            policies.extend(policy_names(group));
            pending.extend(texts(group, "parent_group_ids"));
        }
    }
    let aliases = object["aliases"].as_array().into_iter().flatten().chain(object.get("alias"));
    Identity {
        label: format!("identity {kind} {}", text(object, "name")),
        policies,
        is_disabled: object["disabled"] == true,
        aliases: aliases
            .map(|alias| (text(alias, "mount_accessor").to_owned(), text(alias, "name").to_owned()))
            .collect(),
    }
}
