//! The cluster under test, and the requests of its administrator.

use conclave::dev::DevCluster;

use crate::error::BenchError;
use crate::servers::conclave::{ApiClient, AuthHeader};
use crate::util::tls::SERVER_NAME;
use crate::wire::{EventStream, Request};

const POLICY: &str = "\
- !variable watched
- !group readers
- !permit {role: !group readers, privilege: execute, resource: !variable watched}
- !webservice conjur/audit
";

pub(super) struct Session<'a> {
    pub(super) cluster: &'a DevCluster,
    pub(super) leader: ApiClient,
    pub(super) admin: AuthHeader,
}

impl<'a> Session<'a> {
    pub(super) async fn start(
        cluster: &'a DevCluster,
        leader: ApiClient,
    ) -> Result<Self, BenchError> {
        let admin = leader.log_in("admin", cluster.admin_key()).await?;
        leader.load_policy(&admin, POLICY).await?;
        Ok(Self { cluster, leader, admin })
    }

    /// Sets the variable `watched`.
    pub(super) fn write(&self) -> Request {
        let path = format!("/secrets/{}/variable/watched", self.leader.account());
        Request::http1("POST", SERVER_NAME, &path, &[self.admin.header()], &[b'v'; 64]).stamped()
    }

    /// Opens a stream, and waits for its first message.
    pub(super) async fn subscribe(
        &self,
        node: &ApiClient,
        path: &str,
    ) -> Result<EventStream, BenchError> {
        let headers = [self.admin.header(), ("Accept", "text/event-stream")];
        let request = Request::http1("GET", SERVER_NAME, path, &headers, b"");
        let mut stream = node
            .endpoint()
            .subscribe(&request)
            .await
            .map_err(BenchError::io("cannot open a stream"))?;
        stream.wait_for("progress").await.map_err(BenchError::io("the stream did not start"))?;
        Ok(stream)
    }
}
