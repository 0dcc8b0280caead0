//! The work of the teams. Together they create about 100 records a second.

use std::time::Duration;

use futures::future::join_all;
use http::{Method, StatusCode};
use tokio::time::{Instant, sleep};

use super::recorder::Recorder;
use super::setup::{Company, PASSWORD, Team};
use crate::node_client::{Asked, Identity, NodeClient, result_summary};
use crate::process::cluster::{ACCOUNT, HEALTH_TIMEOUT};
use crate::process::ldap_server::USER;

pub(super) const REVOCATION: &str = "revocation";
pub(super) const REVOKED_ON: &str = "revocation holds on";
const LOAD: &str = "policy load";
const WRITE: &str = "write";
const KV_WRITE: &str = "KV write";
const FOLDER_WRITE: &str = "folder write";
const ENROLLMENT: &str = "enrollment";
const DELETION: &str = "deletion";
const LDAP_SYNC: &str = "LDAP Sync";
/// The kinds of everyday work that change the state.
pub(super) const WRITES: [&str; 8] =
    [LOAD, REVOCATION, WRITE, KV_WRITE, FOLDER_WRITE, ENROLLMENT, DELETION, LDAP_SYNC];
const FLOOD_VALUE_BYTES: usize = 1_000_000;
const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Company {
    /// Does the everyday work until the drill ends.
    pub(super) async fn work(&self, recorder: &Recorder, edge: &NodeClient) {
        let pipelines = self.teams.iter().map(|team| &team.pipeline);
        let all: Vec<_> =
            pipelines.chain([&*self.admin, &self.app, &self.flooder, &self.contractor]).collect();
        tokio::join!(
            join_all(self.teams.iter().map(|team| team.work(recorder))),
            recorder.repeat(200, async |number| {
                let identity = all[number % all.len()];
                recorder
                    .send("login", identity.login_request())
                    .await
                    .map(|token| identity.store_token(&token))
            }),
            recorder.repeat(20, async |_| recorder
                .send("read", self.app.read_request("setting", None))
                .await),
            recorder.repeat(200, async |number| recorder
                .send(WRITE, self.app.write_request("setting", number.to_string()))
                .await),
            recorder.repeat(500, async |_| recorder
                .send("password login", password_login(&self.employee))
                .await),
            recorder.repeat(1_000, async |_| recorder
                .send_to(edge, "login at the edge", self.kiosk.login_request())
                .await
                .map(|token| self.kiosk.store_token(&token))),
            recorder.repeat(20, async |_| recorder
                .send_to(edge, "read at the edge", self.kiosk.read_request("setting", None))
                .await),
            recorder.repeat(1_000, async |_| self.synchronize(recorder).await),
            recorder.repeat(200, async |number| self.revoke(recorder, number).await),
        );
    }

    /// The deletion gives the next run something to load.
    async fn synchronize(&self, recorder: &Recorder) {
        let run = Asked::new(Method::POST, format!("/ldap-sync/{ACCOUNT}/corp"), "");
        recorder.send(LDAP_SYNC, self.admin.authorize(run)).await;
        let deletion = format!("- !delete {{record: !user {USER}}}");
        recorder
            .send(DELETION, self.admin.load_request(Method::PATCH, "ldap-sync/corp", deletion))
            .await;
    }

    async fn revoke(&self, recorder: &Recorder, number: usize) -> Option<()> {
        let load = |text| self.admin.load_request(Method::PATCH, "contracts", text);
        let statements = |verb: &str, privilege: &str| {
            let rest = format!("privilege: {privilege}, resource: !variable v{number}");
            let roles = ["!user /contractor", "!host /kiosk"];
            roles.map(|role| format!("- !{verb} {{role: {role}, {rest}}}\n")).concat()
        };
        let permits = statements("permit", "[read, execute]");
        recorder.send(LOAD, load(format!("- !variable v{number}\n{permits}"))).await?;
        let start = recorder.start();
        recorder.send(REVOCATION, load(statements("deny", "execute"))).await?;
        self.revocations.borrow_mut().push((number, start));
        Some(())
    }

    /// Measures when a node's own state has each revocation. Before that, the variable is missing or has no value.
    pub(super) async fn watch_revocations(
        &self,
        recorder: &Recorder,
        name: &str,
        node: &NodeClient,
        reader: &Identity,
    ) {
        let (mut seen, mut deadline) = (0, None);
        while !recorder.has_ended() || seen < self.revocations.borrow().len() {
            let next = self.revocations.borrow().get(seen).copied();
            if let Some((number, start)) = next {
                let read = reader.read_request(&format!("contracts/v{number}"), None);
                let result = node.request(read.with_local_reads()).await;
                let holds =
                    result.as_ref().is_ok_and(|response| response.status == StatusCode::FORBIDDEN);
                if holds
                    || recorder.has_ended()
                        && *deadline.get_or_insert(Instant::now() + HEALTH_TIMEOUT) < Instant::now()
                {
                    recorder.count(
                        &format!("{REVOKED_ON} {name}"),
                        start,
                        (!holds).then(|| result_summary(&result)),
                    );
                    seen += 1;
                    continue;
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Loads users and variables into two branches at the same time.
    pub(super) async fn load_large_policies(&self, recorder: &Recorder, secrets: usize) {
        let load = async |(kind, branch, count): (&str, &str, usize)| {
            let lines: Vec<_> = (0..count).map(|number| format!("- !{kind} r{number}\n")).collect();
            recorder
                .send(
                    &format!("load of {count} {kind}s"),
                    self.admin.load_request(Method::POST, branch, lines.concat()),
                )
                .await
        };
        join_all(
            [("user", "people", (secrets / 20).max(1_000)), ("variable", "imports", 2 * secrets)]
                .map(load),
        )
        .await;
    }

    pub(super) fn flooding_login(&self) -> Asked {
        password_login(&self.flooder)
    }

    pub(super) fn flooding_write(&self, number: usize) -> Asked {
        let mut value = number.to_string().into_bytes();
        value.resize(FLOOD_VALUE_BYTES, b'.');
        self.flooder.write_request("flooded", value)
    }
}

impl Team {
    async fn work(&self, recorder: &Recorder) {
        let Self { name, pipeline, .. } = self;
        tokio::join!(
            recorder
                .repeat(1_000, async |number| recorder.send(LOAD, self.deployment(number)).await),
            recorder.repeat(2_000, async |number| self.scale(recorder, number).await),
            recorder.repeat(2_000, async |number| {
                let write = Asked::new(
                    Method::POST,
                    format!("/v1/{name}/data/kv/p{number}"),
                    r#"{"data":{"a":"1","b":"2"}}"#,
                );
                recorder.send(KV_WRITE, pipeline.with_vault_key(write)).await
            }),
            recorder.repeat(2_000, async |number| {
                recorder
                    .send(
                        FOLDER_WRITE,
                        pipeline.folder_request(&format!("{name}/env/f{number}"), 0..3),
                    )
                    .await
            }),
        );
    }

    /// Replaces the records of the previous one. All teams refer to the same group.
    fn deployment(&self, number: usize) -> Asked {
        let text = format!(
            "[!variable v{number}, !group g{number}, !grant {{role: !group g{number}, member: !layer /{}/fleet}}, \
             !permit {{role: !group /auditors, privilege: read, resource: !variable v{number}}}]",
            self.name
        );
        self.pipeline.load_request(Method::PUT, &format!("{}/app", self.name), text)
    }

    /// Enrolls a host, and deletes every second one again.
    async fn scale(&self, recorder: &Recorder, number: usize) {
        let enrollment = Asked::new(
            Method::POST,
            format!("/host_factories/hosts?id={}/h{number}", self.name),
            "",
        );
        recorder
            .send(
                ENROLLMENT,
                enrollment.with_authorization(format!("Token token=\"{}\"", self.factory_token)),
            )
            .await;
        if number.is_multiple_of(2) {
            let text = format!("- !delete {{record: !host h{number}}}");
            recorder
                .send(DELETION, self.pipeline.load_request(Method::PATCH, &self.name, text))
                .await;
        }
    }
}

fn password_login(user: &Identity) -> Asked {
    user.with_password(Asked::new(Method::GET, format!("/authn/{ACCOUNT}/login"), ""), PASSWORD)
}
