//! Declares the teams, and stores their secrets.

use std::cell::RefCell;
use std::sync::Arc;

use http::Method;

use super::recorder::Start;
use crate::node_client::{Asked, Identity};
use crate::process::cluster::{ACCOUNT, Cluster};
use crate::process::command::HarnessError;
use crate::process::ldap_server::{BASE, BIND_DN, BIND_PASSWORD, LdapServer};

pub(super) const EDGE: &str = "branch";
const TEAMS: usize = 20;
/// The most that one request can write.
const FOLDER_KEYS: usize = 1_000;
pub(super) const PASSWORD: &str = "Two-Upper-12-lower";

const POLICY: &str = "\
- [!user employee, !user flooder, !user contractor, !host app, !group auditors]
- [!policy people, !policy imports, !policy contracts, !policy archive, !variable setting]
- !variable {id: flooded, owner: !user flooder}
- !permit {role: !host app, privileges: [execute, update], resource: !variable setting}
- [!host branch, !host kiosk]
- !permit {role: !host branch, privilege: serve, resource: !host kiosk}
- !permit {role: !host branch, privilege: execute, resource: !folder contracts}
- !permit {role: !host branch, privilege: execute, resource: !variable setting}
- !permit {role: !host kiosk, privilege: execute, resource: !variable setting}
";

pub(super) struct Team {
    /// Its branch, which is also a KV mount.
    pub(super) name: String,
    pub(super) pipeline: Identity,
    pub(super) factory_token: String,
}

pub(super) struct Company {
    pub(super) admin: Arc<Identity>,
    pub(super) teams: Vec<Team>,
    pub(super) app: Identity,
    /// An application that reads at the edge.
    pub(super) kiosk: Identity,
    pub(super) employee: Identity,
    pub(super) flooder: Identity,
    pub(super) contractor: Identity,
    /// The variables that the contractor and the kiosk have lost, each with the time when that was requested.
    pub(super) revocations: RefCell<Vec<(usize, Start)>>,
}

impl Company {
    pub(super) async fn found(
        cluster: &Cluster,
        directory: &LdapServer,
        secrets: usize,
    ) -> Result<Self, HarnessError> {
        cluster.log_in().await?;
        let (admin, node) = (Arc::clone(&cluster.admin), cluster.client(0)?);
        let names = || (0..TEAMS).map(|number| format!("team{number}"));
        let policy = [POLICY.to_owned(), sync_policy(directory)]
            .into_iter()
            .chain(names().map(|name| team_policy(&name)));
        let created = node.succeed(admin.policy_request(policy.collect())).await?;
        let identity = async |kind: &str, name: &str| {
            let key =
                created.text_at(&format!("/created_roles/{ACCOUNT}:{kind}:{name}/api_key"))?;
            let identity =
                Identity::new(ACCOUNT, format!("{kind}/{name}").trim_start_matches("user/"), &key);
            if kind == "user" {
                let change =
                    Asked::new(Method::PUT, format!("/authn/{ACCOUNT}/password"), PASSWORD);
                node.succeed(identity.with_password(change, &key)).await?;
            }
            identity.store_token(&node.succeed(identity.login_request()).await?);
            Ok::<_, HarnessError>(identity)
        };
        for (variable, value) in [
            ("conjur/ldap-sync/corp/bind-password", BIND_PASSWORD.to_owned()),
            ("conjur/ldap-sync/corp/tls-ca-cert", directory.authority()?),
            ("setting", "value".to_owned()),
        ] {
            node.succeed(admin.write_request(variable, value)).await?;
        }
        for folder in 0..secrets / FOLDER_KEYS {
            node.succeed(admin.folder_request(&format!("archive/f{folder}"), 0..FOLDER_KEYS))
                .await?;
        }
        let mut teams = Vec::new();
        for name in names() {
            let path = format!(
                "/host_factory_tokens?host_factory={ACCOUNT}:host_factory:{name}/factory&expiration=2050-12-31"
            );
            let factory_token = node
                .succeed(admin.authorize(Asked::new(Method::POST, path, "")))
                .await?
                .text_at("/0/token")?;
            teams.push(Team { pipeline: identity("host", &name).await?, name, factory_token });
        }
        Ok(Self {
            admin,
            teams,
            app: identity("host", "app").await?,
            kiosk: identity("host", "kiosk").await?,
            employee: identity("user", "employee").await?,
            flooder: identity("user", "flooder").await?,
            contractor: identity("user", "contractor").await?,
            revocations: RefCell::default(),
        })
    }
}

fn team_policy(name: &str) -> String {
    format!(
        "\
- !host {name}
- !policy
  id: {name}
  owner: !host {name}
  annotations: {{kv/version: '2'}}
  body: [!policy app, !layer fleet, !host-factory {{id: factory, layers: [!layer fleet]}}]
"
    )
}

fn sync_policy(directory: &LdapServer) -> String {
    format!(
        "\
- !policy
  id: conjur/ldap-sync/corp
  body:
  - !webservice
    annotations: {{ldap-sync/uri: '{}', ldap-sync/base_dn: '{BASE}', ldap-sync/bind_dn: '{BIND_DN}'}}
  - [!variable bind-password, !variable tls-ca-cert]
- !policy {{id: ldap-sync/corp, owner: !policy conjur/ldap-sync/corp}}
- !webservice conjur/authn-jwt/ci
- !permit {{role: !group auditors, privilege: authenticate, resource: !webservice conjur/authn-jwt/ci}}
",
        directory.url()
    )
}
