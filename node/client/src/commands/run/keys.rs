//! `--from`: combines the keys of folders, and derives the names of their environment variables.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use conclave_api_types::folders::Folder;
use conclave_common::environment::is_set;
use conclave_common::exit::{Exit, Failure};
use tokio::sync::Notify;
use tokio::time::sleep;

use super::args::RunArgs;
use super::layer;
use super::manifest::Entries;
use super::outage::Outage;
use super::server::Server;
use crate::api::kv_value::KvValue;
use crate::events::{EventStream, Subscription};
use crate::routes::batch::Secret;
use crate::session::Session;
use crate::terminal::output::print_note;

const EDGE_POLL_INTERVAL: Duration = Duration::from_secs(15);

pub(super) struct Keys<'a> {
    /// Later folders override earlier ones.
    pub(super) paths: &'a [String],
    keeps_case: bool,
    /// Whether keys replace inherited environment variables.
    overrides: bool,
    /// The environment variables of `secrets.yml`, which take precedence.
    declared: &'a Entries,
    /// By the name of the environment variable.
    current: BTreeMap<String, Key>,
    /// The warnings of the last read.
    warnings: BTreeSet<String>,
    /// The subfolders and the keys with a changed case that a warning has named.
    mentioned: BTreeSet<String>,
}

struct Key {
    /// The position of its folder in [`Keys::paths`].
    layer: usize,
    name: String,
    value: Secret,
}

impl<'a> Keys<'a> {
    pub(super) fn new(args: &'a RunArgs, declared: &'a Entries) -> Self {
        let (paths, keeps_case, overrides) = (&args.from[..], args.keep_case, args.overrides);
        let (current, warnings, mentioned) = Default::default();
        Self { paths, keeps_case, overrides, declared, current, warnings, mentioned }
    }

    pub(super) fn values(&self) -> BTreeMap<String, Secret> {
        self.current.iter().map(|(name, key)| (name.clone(), key.value.clone())).collect()
    }

    pub(super) async fn read(&mut self, server: &Server) -> Result<(), Failure> {
        let (mut warnings, mut listed) = (BTreeSet::new(), BTreeSet::new());
        let mut keys = self.read_layers(server, &mut warnings, &mut listed).await?;
        keys.retain(|name, key| {
            let Some(reason) = self.reason_to_skip(name) else { return true };
            let id = format!("{}/{}", self.paths[key.layer], key.name);
            warnings.insert(format!("skipping {id}, because {name} {reason}"));
            false
        });
        let (mut lost, mut readable) = (BTreeSet::new(), vec![None; self.paths.len()]);
        for (name, old) in &self.current {
            let new = keys.get(name);
            if new.is_some_and(|new| new.layer >= old.layer) {
                continue;
            }
            // A revoked privilege must neither remove a production value nor replace it with a default.
            let is_deleted = match readable[old.layer] {
                _ if new.is_none() && listed.contains(name) => false,
                Some(is_readable) => is_readable,
                None => *readable[old.layer]
                    .insert(layer::is_fully_readable(server, &self.paths[old.layer]).await?),
            };
            if !is_deleted {
                keys.remove(name);
                lost.insert(name.clone());
                warnings.insert(format!("{name} can no longer be read; keeping its last value"));
            }
        }
        warnings.difference(&self.warnings).for_each(|text| warn(text));
        self.warnings = warnings;
        self.mention_case(&keys);
        self.current.retain(|name, _| lost.contains(name));
        self.current.extend(keys);
        Ok(())
    }

    /// Adds the names that have a value in a listing to `with_value`, even if they cannot be read.
    async fn read_layers(
        &mut self,
        server: &Server,
        warnings: &mut BTreeSet<String>,
        with_value: &mut BTreeSet<String>,
    ) -> Result<BTreeMap<String, Key>, Failure> {
        let (paths, mut empty) = (self.paths, Vec::new());
        let mut keys = BTreeMap::<String, Key>::new();
        for (position, path) in paths.iter().enumerate() {
            let listing = layer::list(server, path, position > 0).await?;
            if let Some(listing) = &listing {
                self.mention_subfolders(path, listing);
            }
            let found = layer::read(server, path, listing.as_ref(), paths.len() > 1).await?;
            let omissions = found.warnings.unwrap_or_default();
            if found.data.is_empty() && omissions.is_empty() {
                warnings.insert(format!("{path}/ has no secrets"));
                empty.push(path.as_str());
            }
            warnings.extend(omissions.iter().map(|text| format!("{path}: {text}")));
            // A default must not replace a value that exists but is unreadable or binary.
            let listed = listing.iter().flat_map(|folder| &folder.keys);
            for key in listed {
                if key.version.is_some() {
                    let name = variable_name(&key.name, self.keeps_case);
                    keys.remove(&name);
                    with_value.insert(name);
                } else if key.policy.is_some() && !key.is_dynamic {
                    warnings
                        .insert(format!("skipping {path}/{}, because it has no value", key.name));
                }
            }
            keys.extend(self.name_keys(position, found.data)?);
        }
        if !paths.is_empty() && empty.len() == paths.len() {
            return Err(layer::no_secrets(&empty.join(" or ")));
        }
        Ok(keys)
    }

    fn name_keys(
        &self,
        layer: usize,
        data: BTreeMap<String, KvValue>,
    ) -> Result<BTreeMap<String, Key>, Failure> {
        let (path, mut keys) = (&self.paths[layer], BTreeMap::<String, Key>::new());
        for (name, value) in data {
            let variable = variable_name(&name, self.keeps_case);
            if let Some(other) = keys.get(&variable) {
                let message = format!(
                    "{path}/{} and {path}/{name} both map to {variable}; rename one, use a \
                     secrets.yml file, or add --keep-case if they differ only in case",
                    other.name
                );
                return Err(Failure::new(Exit::Configuration, message));
            }
            keys.insert(variable, Key { layer, name, value: value.to_bytes() });
        }
        Ok(keys)
    }

    fn reason_to_skip(&self, name: &str) -> Option<&'static str> {
        if name.starts_with("LD_") {
            Some("is reserved for the dynamic linker")
        } else if self.declared.contains_key(name) {
            Some("is already set by the file")
        } else {
            (!self.overrides && is_set(name))
                .then_some("is already set; to replace it, use --override")
        }
    }

    fn mention_subfolders(&mut self, path: &str, listing: &Folder) {
        let omitted: Vec<_> = listing
            .folders
            .iter()
            .map(|name| format!("{path}/{name}/"))
            .filter(|folder| !self.paths.iter().any(|path| format!("{path}/").starts_with(folder)))
            .filter(|folder| self.mentioned.insert(folder.clone()))
            .collect();
        if !omitted.is_empty() {
            let omitted = omitted.join(", ");
            warn(&format!("subfolders are not included: {omitted}; add --from for those you need"));
        }
    }

    fn mention_case(&mut self, keys: &BTreeMap<String, Key>) {
        let changed: Vec<_> = keys
            .iter()
            .filter(|(_, key)| !self.keeps_case && key.name != key.name.to_ascii_uppercase())
            .filter(|(_, key)| self.mentioned.insert(key.name.clone()))
            .map(|(variable, key)| format!("{} as {variable}", key.name))
            .collect();
        if !changed.is_empty() {
            warn(&format!("passing {}; to keep the names, use --keep-case", changed.join(", ")));
        }
    }
}

fn warn(text: &str) {
    print_note(format_args!("conclave: warning: {text}"));
}

/// Even a kept name cannot contain an equals sign or a line break, with which it could define another variable.
fn variable_name(key: &str, keeps_case: bool) -> String {
    if keeps_case {
        key.replace(|c: char| !c.is_alphanumeric() && !".:-".contains(c), "_")
    } else {
        key.to_ascii_uppercase().replace(|c: char| !c.is_ascii_alphanumeric(), "_")
    }
}

/// Follows the event stream, because a conditional read cannot report a key that did not exist before.
pub(super) async fn notify_changes(server: &Server, path: &str, changed: &Notify) -> Infallible {
    let mut outage = Outage::default();
    loop {
        if let Err(failure) = Box::pin(subscribe(server, path, changed)).await {
            if server.is_edge().await {
                break;
            }
            sleep(outage.report(&format!("watch {path}"), &failure)).await;
        }
    }
    // An edge has no event stream.
    loop {
        sleep(EDGE_POLL_INTERVAL).await;
        changed.notify_one();
    }
}

async fn subscribe(server: &Server, path: &str, changed: &Notify) -> Result<(), Failure> {
    let subscription =
        Subscription { prefix: Some(path.to_owned()), restart: true, ..Subscription::default() };
    let stream = EventStream::new(Session::open().await?, subscription);
    stream
        .on_change(|index| {
            server.observe(index);
            changed.notify_one();
        })
        .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kept_name_cannot_define_another_variable() {
        for name in ["TF_VAR_region", "Logging:Level", "spring.datasource.url", "api-key"] {
            assert_eq!(variable_name(name, true), name);
        }
        assert_eq!(variable_name("a=b\nLD_PRELOAD", true), "a_b_LD_PRELOAD");
        assert_eq!(variable_name("Logging:Level", false), "LOGGING_LEVEL");
    }
}
