//! The requests to a key-value mount, which are the same for Vault and Conclave.

use std::collections::{BTreeMap, BTreeSet};

use conclave_common::exit::{Exit, Failure};
use conclave_domain::rules::kv::{KEY_BYTES_MAX, is_valid_key};
use reqwest::{Method, StatusCode};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::kv_model::{CustomMetadata, Fields, KvMount, KvVersion, Settings};
use crate::api::{
    Caller, ClientRequest, ClientResponse, HttpsClient, escape_segment, parse_response,
};
use crate::session::Session;

#[derive(Clone, Copy)]
pub(super) struct MountApi<'a> {
    pub(super) api: &'a HttpsClient,
    pub(super) token: &'a str,
    pub(super) namespace: Option<&'a str>,
    pub(super) name: &'a str,
    pub(super) is_versioned: bool,
}

#[derive(Deserialize)]
pub(super) struct Document<T> {
    pub(super) data: Option<T>,
    warnings: Option<Vec<String>>,
}

/// The metadata of a path, or the configuration of a mount.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Properties {
    cas_required: bool,
    max_versions: usize,
    pub(super) delete_version_after: String,
    pub(super) custom_metadata: Option<CustomMetadata>,
    pub(super) versions: Option<BTreeMap<u32, VersionMetadata>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct VersionMetadata {
    pub(super) version: u32,
    /// Empty for never. It is in the future if the version is still readable.
    pub(super) deletion_time: String,
    pub(super) destroyed: bool,
    pub(super) custom_metadata: Option<CustomMetadata>,
}

/// The response to a read.
pub(super) struct Fetched {
    pub(super) content: KvVersion,
    pub(super) metadata: VersionMetadata,
    pub(super) warning: Option<String>,
}

#[derive(Deserialize)]
struct Versioned {
    data: Option<Fields>,
    metadata: VersionMetadata,
}

#[derive(Deserialize)]
struct Listing {
    keys: Option<Vec<String>>,
}

impl Properties {
    pub(super) fn settings(&self) -> Settings {
        Settings { cas_required: self.cas_required, max_versions: self.max_versions }
    }
}

impl<'a> MountApi<'a> {
    /// The mount in Conclave; `token` is that of the session.
    pub(super) fn of_target(session: &'a Session, token: &'a str, mount: &'a KvMount) -> Self {
        let (api, name, is_versioned) = (&session.api, mount.name.as_str(), mount.is_versioned);
        Self { api, token, namespace: Some(api.account()), name, is_versioned }
    }

    /// All paths, without those that `skipped` explains.
    pub(super) async fn list(
        &self,
        skipped: &mut Vec<String>,
    ) -> Result<BTreeSet<String>, Failure> {
        let name = self.name;
        let (mut directories, mut paths) = (vec![String::new()], BTreeSet::new());
        while let Some(directory) = directories.pop() {
            let request = self.request(Method::GET, "metadata", &directory).query("list", "true");
            let listing = match self.find::<Listing>(request).await {
                Err(failure) if failure.exit == Exit::Forbidden && !directory.is_empty() => {
                    skipped.push(format!("{name}/{directory}: list permission denied"));
                    continue;
                }
                listing => listing?,
            };
            for key in listing.and_then(|listing| listing.keys).unwrap_or_default() {
                let path = format!("{directory}{key}");
                // A request for such a path could reach a different one.
                if !is_valid_key(key.strip_suffix('/').unwrap_or(&key)) {
                    skipped.push(format!(
                        "{name}/{path}: a path segment cannot be empty, \".\" or \"..\", contain \
                         NUL, or exceed {KEY_BYTES_MAX} bytes; move it to another path in Vault"
                    ));
                } else if key.ends_with('/') {
                    directories.push(path);
                } else {
                    paths.insert(path);
                }
            }
        }
        Ok(paths)
    }

    pub(super) async fn config(&self) -> Result<Option<Properties>, Failure> {
        self.find(self.request_to(Method::GET, &format!("{}/config", self.name))).await
    }

    pub(super) async fn metadata(&self, path: &str) -> Result<Option<Properties>, Failure> {
        self.find(self.request(Method::GET, "metadata", path)).await
    }

    /// Reads a version, by default the current one. `None` if there is no trace of it.
    pub(super) async fn read(
        &self,
        path: &str,
        number: Option<u32>,
    ) -> Result<Option<Fetched>, Failure> {
        let request = self.request(Method::GET, "data", path).query_opt("version", number);
        let (data, warnings) = if self.is_versioned {
            let Document { data, warnings } = self.get::<Versioned>(request).await?;
            (data, warnings)
        } else {
            let Document { data, warnings } = self.get::<Fields>(request).await?;
            let metadata = VersionMetadata { version: 1, ..VersionMetadata::default() };
            (data.map(|fields| Versioned { data: Some(fields), metadata }), warnings)
        };
        Ok(data.map(|Versioned { data, metadata }| {
            let content = match data {
                Some(fields) => KvVersion::Readable(fields),
                None if metadata.destroyed => KvVersion::Destroyed,
                None => KvVersion::Deleted,
            };
            Fetched { content, metadata, warning: warnings.into_iter().flatten().next() }
        }))
    }

    async fn find<T: DeserializeOwned>(
        &self,
        request: ClientRequest,
    ) -> Result<Option<T>, Failure> {
        Ok(self.get::<T>(request).await?.data)
    }

    async fn get<T: DeserializeOwned>(
        &self,
        request: ClientRequest,
    ) -> Result<Document<T>, Failure> {
        let response = self.send(request).await?;
        // The response for a deleted version has its metadata.
        if response.status == StatusCode::NOT_FOUND {
            return parse_response(&response.body);
        }
        parse_response(&response.success()?)
    }

    /// A mount without versions has no endpoints.
    pub(super) fn request(&self, method: Method, endpoint: &str, path: &str) -> ClientRequest {
        let infix = if self.is_versioned { format!("{endpoint}/") } else { String::new() };
        self.request_to(method, &format!("{}/{infix}{path}", self.name))
    }

    /// `path` is relative to `/v1/`.
    pub(super) fn request_to(&self, method: Method, path: &str) -> ClientRequest {
        let segments: Vec<String> = path.split('/').map(escape_segment).collect();
        let request = ClientRequest::new(method, format!("/v1/{}", segments.join("/")));
        match self.namespace {
            Some(namespace) => request.header("x-vault-namespace", namespace),
            None => request,
        }
    }

    pub(super) async fn send(&self, request: ClientRequest) -> Result<ClientResponse, Failure> {
        self.api.send(Caller::Bearer(self.token), request).await
    }
}
