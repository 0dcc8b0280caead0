//! The requests of the workload, and the data that they need.

use std::time::Duration;

use tokio::time::sleep;

use crate::error::BenchError;
use crate::servers::conclave::{ApiClient, AuthHeader, server_error};
use crate::servers::{BenchConfig, PasswordHash, Workload, fleet};
use crate::util::tls::SERVER_NAME;
use crate::wire::{Connection, Request, RequestOutcome};

const VALUE_BYTES: usize = 256;
const READERS: usize = 4;
const SECRETS_READ: usize = 16;
const WRITERS: usize = 2;

pub(super) struct Requests {
    pub(super) reads: Series,
    pub(super) writes: Series,
    pub(super) logins: Series,
}

/// Requests of one kind, which are sent in turn.
pub(super) struct Series {
    requests: Vec<Request>,
    sent: usize,
    /// The log entries that one request appends, apart from audit batches.
    pub(super) entries_each: u64,
}

impl Requests {
    /// Creates secrets and hosts. Each login has its own host, because a server may reuse a token that it has signed
    /// in the same second.
    pub(super) async fn prepare(
        client: &ApiClient,
        admin: &AuthHeader,
        logins: u32,
    ) -> Result<Self, BenchError> {
        let hosts = client.create_fleet(admin, logins as usize, SECRETS_READ, VALUE_BYTES).await?;
        let logins = hosts.iter().map(|(login, key)| client.login_request(login, key));

        let mut reads = Vec::new();
        for (login, key) in hosts.iter().take(READERS) {
            let token = client.log_in(login, key).await?;
            reads.extend((0..SECRETS_READ).map(|number| {
                let path = client.secret_path(&fleet::secret_id(number));
                Request::http1("GET", SERVER_NAME, &path, &[token.header()], b"")
            }));
        }

        let config = BenchConfig {
            workload: Workload::Write,
            clients: WRITERS,
            value_bytes: VALUE_BYTES,
            hosts: WRITERS,
            hash: PasswordHash::Ssha,
        };
        let clients = client.secret_clients(admin, config).await?;
        let writes = clients.into_iter().flat_map(|client| client.requests);

        Ok(Self {
            reads: Series { requests: reads, sent: 0, entries_each: 0 },
            writes: Series { requests: writes.collect(), sent: 0, entries_each: 1 },
            logins: Series { requests: logins.collect(), sent: 0, entries_each: 0 },
        })
    }
}

impl Series {
    /// Sends the next `count` requests, which must succeed, with a pause after each response.
    pub(super) async fn send(
        &mut self,
        connection: &mut Connection,
        count: u32,
        pause: Duration,
    ) -> Result<(), BenchError> {
        for _ in 0..count {
            let turn = self.sent % self.requests.len();
            let request = &mut self.requests[turn];
            self.sent += 1;
            request.stamp(self.sent as u64);
            let outcome = connection.exchange(request).await;
            let outcome = outcome.map_err(BenchError::io("the connection to conclave broke"))?;
            if let RequestOutcome::Failure(response) = outcome {
                return Err(server_error(&format!("rejected a request with {response}")));
            }
            if !pause.is_zero() {
                sleep(pause).await;
            }
        }
        Ok(())
    }
}
