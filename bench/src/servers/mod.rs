//! The servers under test. Each is started fresh for one round and stopped afterwards, so that all work on new data.

pub(crate) mod conclave;
pub(crate) mod distant;
pub(crate) mod edge;
pub(crate) mod etcd;
pub(crate) mod fleet;
mod jwt;
pub(crate) mod ldap;
pub(crate) mod link;
mod nginx;
mod openbao;
pub(crate) mod postgres;
pub(crate) mod process;
mod running;
pub(crate) mod wait;

use std::path::PathBuf;

pub use self::running::{BenchConfig, PasswordHash, RunningServer, Workload};
use crate::error::BenchError;
use crate::util::scratch::ScratchDir;

/// A server to compare with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Peer {
    /// etcd, three members.
    Etcd,
    /// OpenBao, one node with integrated storage.
    Openbao,
    /// nginx, which responds from memory without authentication: an upper limit.
    Nginx,
}

/// A server to measure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServerSpec {
    /// Conclave: the `conclave` at a path, or the one in this program.
    Conclave(Option<PathBuf>),
    /// The `conclave` of an earlier commit.
    Earlier(PathBuf),
    /// Conclave with clients that log in with API keys.
    ApiKeys(Option<PathBuf>),
    /// The LDAP server without Conclave.
    Directory,
    /// A peer.
    Peer(Peer),
}

impl RunningServer {
    /// Starts a server in its own directory.
    pub async fn start(
        entrant: &ServerSpec,
        setting: BenchConfig,
        scratch: &ScratchDir,
    ) -> Result<Self, BenchError> {
        match entrant {
            ServerSpec::Conclave(server) => {
                conclave::start(server.as_deref(), setting, scratch).await
            }
            ServerSpec::Earlier(server) => {
                let running = conclave::start(Some(server), setting, scratch).await?;
                Ok(Self { name: "conclave-earlier", ..running })
            }
            ServerSpec::ApiKeys(server) => {
                let setting = BenchConfig { workload: Workload::Authn, ..setting };
                let running = conclave::start(server.as_deref(), setting, scratch).await?;
                Ok(Self { name: "conclave-api-keys", ..running })
            }
            ServerSpec::Directory => ldap::start(setting, scratch).await,
            ServerSpec::Peer(Peer::Etcd) => etcd::start(setting, scratch).await,
            ServerSpec::Peer(Peer::Openbao) => openbao::start(setting, scratch).await,
            ServerSpec::Peer(Peer::Nginx) => nginx::start(setting, scratch).await,
        }
    }
}
