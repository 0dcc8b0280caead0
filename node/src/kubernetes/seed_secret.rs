//! The Secret through which pods request and receive seeds. It has the key `cluster-id` once the cluster exists, and
//! `seed.NAME` for each joining node: first the word `requested`, then its seed.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_client::api::{
    Caller, ClientRequest, HttpsClient, TrustedRoots, escape_segment, parse_response,
};
use conclave_common::exit::{Context, Exit, Failure};
use conclave_server::config::environment::KubernetesEnvironment;
use conclave_server::membership::seed::Seed;
use reqwest::Method;
use serde::Deserialize;
use serde_json::{Value, json};
use zeroize::Zeroizing;

/// How often both sides read the Secret.
pub(super) const POLL_EVERY: Duration = Duration::from_secs(2);
const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const CLUSTER_ID: &str = "cluster-id";
const SEED_PREFIX: &str = "seed.";
const REQUESTED: &[u8] = b"requested";

/// A Secret in the namespace of this pod.
pub(crate) struct SeedSecret {
    api: HttpsClient,
    name: String,
    path: String,
}

/// The Secret at one moment.
pub(super) struct Entries(BTreeMap<String, Zeroizing<Vec<u8>>>);

#[derive(Deserialize)]
struct SecretDocument {
    #[serde(default)]
    data: BTreeMap<String, String>,
}

impl SeedSecret {
    pub(crate) fn in_pod(name: &str) -> Result<Self, Failure> {
        let url = KubernetesEnvironment::read().api_url.ok_or_else(|| {
            let text = "KUBERNETES_SERVICE_HOST is not set; run this command in a pod, or \
                        use `cluster seed` and `cluster join`";
            Failure::new(Exit::Configuration, text)
        })?;
        let namespace = read_account_file("namespace")?;
        let roots = TrustedRoots::File(Path::new(SERVICE_ACCOUNT).join("ca.crt"));
        Ok(Self {
            api: HttpsClient::new(&url, "", roots)?,
            name: name.to_owned(),
            path: format!(
                "/api/v1/namespaces/{}/secrets/{}",
                namespace.trim(),
                escape_segment(name)
            ),
        })
    }

    pub(super) async fn read(&self) -> Result<Entries, Failure> {
        let body = self.send(ClientRequest::new(Method::GET, &self.path)).await?;
        let mut entries = BTreeMap::new();
        for (key, value) in parse_response::<SecretDocument>(&body)?.data {
            let value = STANDARD.decode(Zeroizing::new(value)).context(Exit::Failed, &key)?;
            entries.insert(key, Zeroizing::new(value));
        }
        Ok(Entries(entries))
    }

    pub(super) async fn record_cluster(&self, id: &str) -> Result<(), Failure> {
        self.write(CLUSTER_ID, Some(id.as_bytes())).await
    }

    pub(super) async fn request_seed(&self, node: &str) -> Result<(), Failure> {
        self.write(&seed_key(node), Some(REQUESTED)).await
    }

    pub(super) async fn write_seed(&self, seed: &Seed) -> Result<(), Failure> {
        let bytes = Zeroizing::new(serde_json::to_vec(seed).context(Exit::Failed, "seed")?);
        self.write(&seed_key(&seed.name), Some(&bytes)).await
    }

    pub(super) async fn delete_seed(&self, node: &str) -> Result<(), Failure> {
        self.write(&seed_key(node), None).await
    }

    async fn write(&self, key: &str, value: Option<&[u8]>) -> Result<(), Failure> {
        let patch = json!({ "data": { key: value.map(|value| STANDARD.encode(value)) } });
        let request = ClientRequest::new(Method::PATCH, &self.path)
            .body("application/merge-patch+json", Zeroizing::new(patch.to_string().into_bytes()));
        self.send(request).await.map(drop)
    }

    async fn send(&self, request: ClientRequest) -> Result<Zeroizing<Vec<u8>>, Failure> {
        // Read each time, because Kubernetes replaces the token.
        let token = read_account_file("token")?;
        let response = self.api.send(Caller::Bearer(token.trim()), request).await?;
        if response.status.is_success() {
            return Ok(response.body);
        }
        let error: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        let text = format!(
            "Secret {}: {} ({}); the Secret must exist, and the pod's service account must have \
             get and patch permissions on it",
            self.name,
            response.status,
            error["message"].as_str().unwrap_or("no reason given")
        );
        Err(Failure::new(response.to_failure().exit, text))
    }
}

impl Entries {
    pub(super) fn cluster_id(&self) -> Option<&str> {
        std::str::from_utf8(self.0.get(CLUSTER_ID)?).ok()
    }

    /// The names of the nodes that wait for a seed.
    pub(super) fn requests(&self) -> impl Iterator<Item = &str> {
        let requested = self.0.iter().filter(|(_, value)| value.as_slice() == REQUESTED);
        requested.filter_map(|(key, _)| key.strip_prefix(SEED_PREFIX))
    }

    pub(super) fn has_request(&self, node: &str) -> bool {
        self.requests().any(|requested| requested == node)
    }

    pub(super) fn seed(&self, node: &str) -> Option<Seed> {
        Seed::parse(std::str::from_utf8(self.0.get(&seed_key(node))?).ok()?).ok()
    }
}

fn seed_key(node: &str) -> String {
    format!("{SEED_PREFIX}{node}")
}

fn read_account_file(name: &str) -> Result<Zeroizing<String>, Failure> {
    let path = Path::new(SERVICE_ACCOUNT).join(name);
    let what = format!("the pod's service account must be mounted: {}", path.display());
    std::fs::read_to_string(&path).map(Zeroizing::new).context(Exit::Configuration, what)
}
