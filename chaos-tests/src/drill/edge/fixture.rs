//! Declares the edge's part, and plants canaries inside and outside it.

use std::collections::BTreeMap;

use http::Method;
use serde_json::json;

use crate::drill::canary::CanaryIndex;
use crate::drill::stolen_copy::StolenCopy;
use crate::node_client::{Asked, Identity};
use crate::process::cluster::{ACCOUNT, Cluster};
use crate::process::command::HarnessError;
use crate::rng::Rng;

pub(super) const EDGE: &str = "branch";
pub(super) const KEY_HOST: &str = "host/apps/key";
pub(super) const APPROLE_HOST: &str = "host/apps/approle";
pub(super) const RUN_HOST: &str = "host/apps/run";
/// The edge serves this host, but it never logs in there.
pub(super) const IDLE_HOST: &str = "host/apps/idle";

pub(super) const COUNTER: &str = "shop/prod/counter";
/// A KV path whose two keys always have the same value.
pub(super) const PAIR: &str = "shop/prod/pair";
/// The hosts may fetch it, but the edge may not.
pub(super) const OUTSIDE: &str = "shop/other/key";
/// A KV path of which the edge has only the key `given`.
pub(super) const SPLIT: &str = "shop/split";
/// The edge loses it, and it then gets a new value.
pub(super) const ROTATED: &str = "shop/rotated/key";

const CANARY_LETTERS: usize = 24;

pub(super) struct Fixture {
    /// By login name.
    pub(super) api_keys: BTreeMap<String, String>,
    /// By login name.
    pub(super) secret_ids: BTreeMap<&'static str, String>,
    /// The group through which the hosts have access.
    pub(super) group: String,
    /// The key of a variable in the part. No client asks for it, so it is in no audit record of the edge.
    pub(super) inside_key: String,
    pub(super) inside_value: String,
    /// The same for a variable that the edge loses.
    pub(super) withdrawn_key: String,
    /// What the edge must never receive.
    pub(super) outside: CanaryIndex,
}

impl Fixture {
    pub(super) async fn create(cluster: &mut Cluster, mut rng: Rng) -> Result<Self, HarnessError> {
        let mut word = || -> String {
            rng.bytes::<CANARY_LETTERS>().iter().map(|byte| char::from(b'a' + byte % 26)).collect()
        };
        let mut outside = CanaryIndex::default();
        let mut canary = |what: &str| {
            let text = word();
            outside.add(what, text.as_bytes());
            text
        };
        let [group, user, host, variable, idle_secret_id, value, kept_value] = [
            "a group's name",
            "a user's name",
            "a host's name",
            "a variable's name",
            "the idle host's secret ID",
            "a value",
            "a value of the split path",
        ]
        .map(&mut canary);
        // The first letter differs from that of the other keys, because the database omits common prefixes.
        let (inside_key, withdrawn_key) = (format!("x{}", word()), format!("y{}", word()));
        let secret_ids = BTreeMap::from([(APPROLE_HOST, word()), (IDLE_HOST, idle_secret_id)]);
        let inside_value = word();
        let policy = format!(
            "\
- [!host {EDGE}, !host {host}, !user {user}, !group {group}]
- !policy {{id: apps, body: [!host key, !host approle, !host run, !host idle]}}
- !policy
  id: shop
  annotations: {{kv/version: '2'}}
  body:
  - [!variable prod/counter, !variable prod/{inside_key}, !variable withdrawn/{withdrawn_key}, !variable rotated/key]
  - [!variable other/key, !variable other/{variable}, !variable split/given, !variable split/kept]
- !grant
  role: !group {group}
  members: [!host apps/key, !host apps/approle, !host apps/run, !host apps/idle, !host {host}, !user {user}]
- !permit {{role: !group {group}, privileges: [read, execute], resource: !folder shop}}
- !permit {{role: !user {user}, privileges: [read, execute], resource: !variable {COUNTER}}}
- !permit {{role: !host {EDGE}, privilege: serve, resource: !policy apps}}
- !permit {{role: !host {EDGE}, privilege: execute, resource: !folder shop/prod}}
- !permit {{role: !host {EDGE}, privilege: execute, resource: !variable {SPLIT}/given}}
- !permit {{role: !host {EDGE}, privilege: execute, resource: !variable {ROTATED}}}
- !permit {{role: !host {EDGE}, privilege: execute, resource: !variable shop/withdrawn/{withdrawn_key}}}
"
        );
        cluster.log_in().await?;
        let (admin, node) = (&cluster.admin, cluster.client(0)?);
        let created = node.succeed(admin.policy_request(policy)).await?;
        let mut api_keys =
            BTreeMap::from([("admin".to_owned(), admin.expose_api_key().to_owned())]);
        let served = [KEY_HOST, APPROLE_HOST, RUN_HOST, IDLE_HOST].map(str::to_owned);
        for login in
            served.into_iter().chain([format!("host/{EDGE}"), format!("host/{host}"), user])
        {
            let pointer = format!("/created_roles/{}/api_key", role_id(&login).replace('/', "~1"));
            api_keys.insert(login, created.text_at(&pointer)?);
        }
        for (login, key) in &api_keys {
            if ![KEY_HOST, RUN_HOST].contains(&login.as_str()) {
                outside.add(&format!("the API key of {login}"), key.as_bytes());
            }
        }
        for (login, secret_id) in &secret_ids {
            let name = login.trim_start_matches("host/").replace('/', "%2F");
            let (path, body) = (
                format!("/secret-ids/{ACCOUNT}/host/{name}"),
                json!({ "secret_ids": [secret_id] }),
            );
            let request = Asked::new(Method::POST, path, body.to_string());
            node.succeed(admin.authorize(request).with_header("content-type", "application/json"))
                .await?;
        }
        for (id, text) in [
            (COUNTER.to_owned(), "0"),
            (format!("shop/prod/{inside_key}"), inside_value.as_str()),
            (format!("shop/withdrawn/{withdrawn_key}"), "withdrawn"),
            (ROTATED.to_owned(), "before"),
            (format!("{SPLIT}/given"), "given"),
            (format!("{SPLIT}/kept"), kept_value.as_str()),
            (OUTSIDE.to_owned(), value.as_str()),
            (format!("shop/other/{variable}"), value.as_str()),
        ] {
            node.succeed(admin.write_request(&id, text.to_owned())).await?;
        }
        node.succeed(pair_write(admin, 0)).await?;
        add_cluster_keys(cluster, &mut outside).await?;
        Ok(Self { api_keys, secret_ids, group, inside_key, inside_value, withdrawn_key, outside })
    }

    pub(super) fn identity(&self, login: &str) -> Identity {
        Identity::new(ACCOUNT, login, &self.api_keys[login])
    }

    pub(super) fn approle_login(&self) -> Asked {
        approle_login(APPROLE_HOST, &self.secret_ids[APPROLE_HOST])
    }
}

async fn add_cluster_keys(
    cluster: &mut Cluster,
    canaries: &mut CanaryIndex,
) -> Result<(), HarnessError> {
    let position = cluster.follower().ok_or_else(|| HarnessError::new("there is no follower"))?;
    cluster.wait_healthy().await?;
    let follower = &mut cluster.nodes[position];
    follower.stop().await?;
    let copy = StolenCopy::take(&follower.spec).await?;
    follower.start()?;
    canaries.add("the cluster's root key", copy.root_key().expose_secret());
    // All RSA keys begin alike, and end with a private number.
    let end = copy.token_key().expose_secret().last_chunk::<32>();
    let end = end.ok_or_else(|| HarnessError::new("the token key is too short"))?;
    canaries.add("the cluster's token key", end);
    cluster.wait_healthy().await.map(drop)
}

pub(super) fn role_id(login: &str) -> String {
    match login.strip_prefix("host/") {
        Some(host) => format!("{ACCOUNT}:host:{host}"),
        None => format!("{ACCOUNT}:user:{login}"),
    }
}

pub(super) fn approle_login(login: &str, secret_id: &str) -> Asked {
    let body = json!({ "role_id": login, "secret_id": secret_id });
    Asked::new(Method::POST, "/v1/auth/approle/login", body.to_string())
}

pub(super) fn kv_read(token: &str, path: &str) -> Asked {
    Asked::new(Method::GET, kv_url(path), "").with_header("x-vault-token", token)
}

pub(super) fn pair_write(writer: &Identity, number: u64) -> Asked {
    let body = json!({ "data": { "first": number.to_string(), "second": number.to_string() } });
    writer.with_vault_key(Asked::new(Method::POST, kv_url(PAIR), body.to_string()))
}

fn kv_url(path: &str) -> String {
    format!("/v1/{}", path.replacen('/', "/data/", 1))
}
