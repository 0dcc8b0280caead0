//! Creates many active leases in seconds. Through the API, PostgreSQL's password hashes alone would take minutes.
//!
//! The users are created in bulk, and the commands that the API and the lease job would propose are appended to the
//! log of the stopped leader.

use std::path::Path;
use std::time::Duration;

use conclave_common::clock::SystemClock;
use conclave_domain::model::command::{Actor, Command, Envelope, codec};
use conclave_domain::model::lease::{
    LeaseCommand, LeaseId, LeaseToken, LoginMethod, Step, TokenId, TokenLogin,
};
use conclave_domain::model::records::IssuerKey;
use conclave_domain::rules::lease::{BATCH_MAX, UserName};
use conclave_domain::types::digest::sha256;
use conclave_domain::types::id::{AccountName, Id, IdError, ResourceKind};
use conclave_domain::types::time::{Clock, Timestamp};
use conclave_storage::{Datadir, FailPoints, LogRecord, LogStore, StateStore, StorageError};

use crate::benchmarks::fixture::envelope;
use crate::error::BenchError;
use crate::servers::postgres::Postgres;

/// The default of `dynamic/max-ttl`, which is part of each user's name.
const MAX_TTL: Duration = Duration::from_hours(24);

/// Leases of the variable that `ApiClient::add_issuer` declares, each from a different token.
pub(super) struct Preload {
    cluster: String,
    variable: Id,
    holder: Id,
    now: Timestamp,
    ids: Vec<LeaseId>,
}

impl Preload {
    pub(super) fn new(cluster: String, account: &str, count: u32) -> Result<Self, IdError> {
        let account = AccountName::new(account)?;
        let digests = (0..count).map(|number| sha256(&number.to_be_bytes()));
        Ok(Self {
            cluster,
            variable: Id::new(
                account.clone(),
                ResourceKind::Variable,
                "data/dynamic/database/bench",
            )?,
            holder: Id::new(account, ResourceKind::Host, "app")?,
            now: SystemClock.now(),
            ids: digests.map(|digest| LeaseId(std::array::from_fn(|at| digest[at]))).collect(),
        })
    }

    /// No node may run meanwhile, or its sweep would drop the users.
    pub(super) async fn create_users(&self, database: &Postgres) -> Result<(), BenchError> {
        let issuer = IssuerKey { account: self.holder.account().clone(), issuer: "bench".into() };
        let mark = UserName::mark(&self.cluster, &issuer);
        let name = UserName { mark: &mark, max_expires_at: self.now.after(MAX_TTL) };
        for ids in self.ids.chunks(BATCH_MAX) {
            let statements = ids.iter().map(|id| format!("CREATE USER {}", name.to_text(*id)));
            database.execute(&statements.collect::<Vec<_>>().join(";")).await?;
        }
        Ok(())
    }

    pub(super) fn append_to_log(&self, data: &Path) -> Result<(), StorageError> {
        let datadir = Datadir::open(data, FailPoints::new())?;
        let login = StateStore::open(&datadir)?.read(|view| {
            TokenLogin::new(view.state, (&self.holder).into(), LoginMethod::ApiKey, false)
        });
        let (log, _) = LogStore::open(&datadir)?;
        for ids in self.ids.chunks(BATCH_MAX) {
            let activate =
                LeaseCommand::Advance(ids.iter().map(|id| (*id, Step::Activate)).collect());
            let creations = ids
                .iter()
                .map(|id| (Actor::Role(self.holder.clone()), self.create(*id, login.clone())));
            for (actor, command) in creations.chain([(Actor::Node, activate)]) {
                let (index, log_id) = log.last().unwrap_or_default();
                let body = Command::Lease { now: self.now, command };
                let command =
                    codec::encode(&Envelope { at: self.now, ..envelope(index, 0, actor, body) });
                let record = next_record(index, &log_id, &command).ok_or_else(|| {
                    StorageError::InvalidOperation("the log has an unknown format".to_owned())
                })?;
                log.append(&[record])?;
            }
        }
        log.close()
    }

    fn create(&self, id: LeaseId, login: TokenLogin) -> LeaseCommand {
        let expires_at = self.now.after(MAX_TTL);
        let token =
            LeaseToken { parents: Vec::new(), expires_at, max_expires_at: Some(expires_at), login };
        LeaseCommand::CreateForToken {
            id,
            variable: self.variable.clone(),
            cluster: self.cluster.clone(),
            token: (TokenId(id.0), token),
            key_check: [0; 8],
        }
    }
}

/// The record after the given one, in the same term. The format is that of `raft/src/wire/v1.rs`.
fn next_record(index: u64, log_id: &[u8], command: &[u8]) -> Option<LogRecord> {
    const VERSION_AND_TAG: [u8; 2] = [1, 1];
    let (term, position) = log_id.split_last_chunk()?;
    let position = (u64::from_be_bytes(*position) + 1).to_be_bytes();
    let length = u32::try_from(command.len()).ok()?.to_be_bytes();
    Some(LogRecord {
        index: index + 1,
        log_id: [term, &position].concat().into(),
        payload: [&VERSION_AND_TAG[..], &length, command].concat().into(),
    })
}
