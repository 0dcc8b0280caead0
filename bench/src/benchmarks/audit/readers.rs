//! Hosts that read random secrets. Unlike the load generator, they repeat no sequence of requests, whose records
//! would compress too well, and they know exactly which reads they have made.

use std::borrow::Cow;
use std::cell::Cell;
use std::ops::Range;
use std::time::Duration;

use clap::value_parser;
use conclave::dev::DevCluster;
use futures::future::try_join_all;
use serde::Serialize;
use tokio::time::Instant;

use crate::benchmarks::stalls::writer::exchange;
use crate::error::BenchError;
use crate::servers::conclave::{ApiClient, AuthHeader, encode_segment};
use crate::servers::fleet;
use crate::util::random::index_at;
use crate::util::tls::SERVER_NAME;
use crate::wire::{Connection, Protocol, Request};

const VALUE_BYTES: usize = 256;
/// Half the lifetime of an access token.
const TOKEN_AGE_MAX: Duration = Duration::from_mins(4);

/// Who reads what.
#[derive(Debug, Clone, Copy, clap::Args, Serialize)]
pub struct ReaderSizes {
    /// Number of hosts that read.
    #[arg(long, default_value_t = 1000, value_parser = value_parser!(u16).range(1..))]
    pub hosts: u16,
    /// Number of secrets.
    #[arg(long, default_value_t = 10_000, value_parser = value_parser!(u16).range(1..))]
    pub secrets: u16,
    /// Connections to all nodes together, one request in flight on each.
    #[arg(long, default_value_t = 64, value_parser = value_parser!(u16).range(1..=1024))]
    pub clients: u16,
    /// Number of secrets in each request. Batches fill the trail faster.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u8).range(1..=100))]
    pub batch: u8,
}

/// One read, by the indexes of its host and its secret.
#[derive(Clone, Copy)]
pub(super) struct Read {
    pub(super) host: usize,
    pub(super) secret: usize,
}

pub(super) struct Readers<'a> {
    leader: &'a ApiClient,
    clients: usize,
    batch: usize,
    /// Login and API key of each host.
    hosts: Vec<(String, String)>,
    tokens: Vec<AuthHeader>,
    renew_at: Instant,
    secret_paths: Vec<String>,
    completed: usize,
}

impl<'a> Readers<'a> {
    /// Creates the hosts and secrets, and lets the administrator search the audit trail.
    pub(super) async fn create(
        cluster: &DevCluster,
        leader: &'a ApiClient,
        sizes: ReaderSizes,
    ) -> Result<Self, BenchError> {
        let admin = leader.log_in("admin", cluster.admin_key()).await?;
        leader.load_policy(&admin, "- !webservice conjur/audit").await?;
        let secrets = usize::from(sizes.secrets);
        let paths = (0..secrets).map(|secret| leader.secret_path(&fleet::secret_id(secret)));
        Ok(Self {
            leader,
            clients: sizes.clients.into(),
            batch: usize::from(sizes.batch).min(secrets),
            hosts: leader.create_fleet(&admin, sizes.hosts.into(), secrets, VALUE_BYTES).await?,
            tokens: Vec::new(),
            renew_at: Instant::now(),
            secret_paths: paths.collect(),
            completed: 0,
        })
    }

    /// Renews the tokens if they are old, and opens the connections, at least one to each node.
    pub(super) async fn connect(
        &mut self,
        nodes: &[ApiClient],
    ) -> Result<Vec<Connection>, BenchError> {
        if Instant::now() >= self.renew_at {
            self.renew_at = Instant::now() + TOKEN_AGE_MAX;
            self.tokens.clear();
            for (login, key) in &self.hosts {
                self.tokens.push(self.leader.log_in(login, key).await?);
            }
        }
        let targets = nodes.iter().cycle().take(self.clients.max(nodes.len()));
        let opening = targets.map(|node| Connection::open(node.endpoint(), Protocol::Http1));
        try_join_all(opening).await.map_err(BenchError::io("cannot connect"))
    }

    /// Makes the next `count` reads as fast as the nodes respond. All must succeed.
    pub(super) async fn read(
        &mut self,
        connections: &mut [Connection],
        count: usize,
    ) -> Result<(), BenchError> {
        let (first, end) = (Cell::new(self.completed), self.completed + count);
        let next = || {
            let batch_end = (first.get() + 1).next_multiple_of(self.batch).min(end);
            Some(first.replace(batch_end)..batch_end).filter(|numbers| !numbers.is_empty())
        };
        let clients = connections.iter_mut().map(async |connection| {
            while let Some(numbers) = next() {
                let headers = [self.tokens[self.nth(numbers.start).host].header()];
                let mut request =
                    Request::http1("GET", SERVER_NAME, &self.path(numbers), &headers, b"");
                exchange(connection, &mut request).await?;
            }
            Ok::<_, BenchError>(())
        });
        try_join_all(clients).await?;
        self.completed += count;
        Ok(())
    }

    /// The reads of a batch have one host, and consecutive secrets.
    fn nth(&self, number: usize) -> Read {
        let (request, secrets) = (number / self.batch, self.secret_paths.len());
        Read {
            host: index_at(1, request, self.hosts.len()),
            secret: (index_at(2, request, secrets) + number % self.batch) % secrets,
        }
    }

    fn path(&self, numbers: Range<usize>) -> Cow<'_, str> {
        if numbers.len() == 1 {
            return Cow::Borrowed(&self.secret_paths[self.nth(numbers.start).secret]);
        }
        let ids = numbers.map(|number| encode_segment(&self.ids(self.nth(number))[1]));
        format!("/secrets?variable_ids={}", ids.collect::<Vec<_>>().join(",")).into()
    }

    /// All reads that have been made.
    pub(super) fn history(&self) -> impl Iterator<Item = Read> {
        (0..self.completed).map(|number| self.nth(number))
    }

    /// The full IDs of a read's host and secret, as in its audit record.
    pub(super) fn ids(&self, read: Read) -> [String; 2] {
        let (account, (login, _)) = (self.leader.account(), &self.hosts[read.host]);
        [
            format!("{account}:{}", login.replacen('/', ":", 1)),
            format!("{account}:variable:{}", fleet::secret_id(read.secret)),
        ]
    }
}
