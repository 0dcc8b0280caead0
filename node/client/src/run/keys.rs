//! `--from`: reads the keys of paths, and derives the names of their environment variables.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;

use conclave_common::environment::is_set;
use conclave_common::exit::{Exit, Failure};
use reqwest::{Method, StatusCode};
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::Notify;
use tokio::time::sleep;

use super::manifest::Entries;
use super::outage::Outage;
use super::server::Server;
use crate::api::{ClientRequest, escape_segment, parse_response};
use crate::batch::Secret;
use crate::events::{EventStream, Subscription};
use crate::output::print_note;
use crate::session::Session;

pub(super) struct Keys<'a> {
    pub(super) paths: &'a [String],
    /// The environment variables of `secrets.yml`, which take precedence.
    declared: &'a Entries,
    pub(super) values: BTreeMap<String, Secret>,
    warnings: BTreeSet<String>,
}

#[derive(Deserialize)]
struct PathDocument {
    data: BTreeMap<String, Value>,
    warnings: Option<Vec<String>>,
}

impl<'a> Keys<'a> {
    pub(super) fn new(paths: &'a [String], declared: &'a Entries) -> Self {
        Self { paths, declared, values: BTreeMap::new(), warnings: BTreeSet::new() }
    }

    pub(super) async fn read(&mut self, server: &Server) -> Result<(), Failure> {
        let (mut ids, mut values, mut warnings) =
            (BTreeMap::new(), BTreeMap::new(), BTreeSet::new());
        for path in self.paths {
            let document = read_path(server, path).await?;
            warnings
                .extend(document.warnings.iter().flatten().map(|text| format!("{path}: {text}")));
            for (key, value) in document.data {
                let (id, name, value) =
                    (format!("{path}/{key}"), variable_name(&key), into_secret(value));
                if let Some(other) = ids.insert(name.clone(), id.clone()) {
                    let message = format!(
                        "{other} and {id} both map to {name}; rename one, or use a secrets.yml file"
                    );
                    return Err(Failure::new(Exit::Configuration, message));
                }
                if name.starts_with("LD_") {
                    warnings.insert(format!(
                        "skipping {id}, because {name} is reserved for the dynamic linker"
                    ));
                } else if is_set(&name) || self.declared.contains_key(&name) {
                    warnings.insert(format!("skipping {id}, because {name} is already set"));
                } else {
                    values.insert(name, value);
                }
            }
        }
        // A deleted key cannot be distinguished from one whose privileges were revoked.
        let missing = self.values.keys().filter(|name| !values.contains_key(*name));
        warnings.extend(
            missing.map(|name| format!("{name} can no longer be read; keeping its last value")),
        );
        for warning in warnings.difference(&self.warnings) {
            print_note(format_args!("conclave: warning: {warning}"));
        }
        self.warnings = warnings;
        self.values.extend(values);
        Ok(())
    }
}

async fn read_path(server: &Server, path: &str) -> Result<PathDocument, Failure> {
    let escaped = path.split('/').map(escape_segment).collect::<Vec<_>>().join("/");
    let response =
        server.send_vault(ClientRequest::new(Method::GET, format!("/v1/conjur/{escaped}"))).await?;
    if response.status == StatusCode::NOT_FOUND {
        let message = format!(
            "no secrets found directly under {path}; check the path with `conclave variable list`"
        );
        return Err(Failure::new(Exit::NotFound, message));
    }
    let body = response.success();
    parse_response(
        &body.map_err(|failure| Failure::new(failure.exit, format!("{path}: {failure}")))?,
    )
}

fn variable_name(key: &str) -> String {
    key.to_ascii_uppercase().replace(|c: char| !c.is_ascii_alphanumeric(), "_")
}

fn into_secret(value: Value) -> Secret {
    if let Value::String(text) = value { text } else { value.to_string() }.into_bytes().into()
}

/// Follows the event stream, because a conditional read cannot report a key that did not exist before.
pub(super) async fn notify_changes(server: &Server, path: &str, changed: &Notify) -> Infallible {
    let mut outage = Outage::default();
    loop {
        if let Err(failure) = Box::pin(subscribe(server, path, changed)).await {
            sleep(outage.report(&format!("watch {path}"), &failure)).await;
        }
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
