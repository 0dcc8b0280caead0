//! Decides whether a caller is a member or a copy of it, from what [`super::links`] knows and from a probe.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use quinn::{Connection, VarInt};

use super::endpoint::{QuicEndpoint, code};
use crate::transport::interface::{Origin, PeerServer};
use crate::transport::peer::Peer;

/// How long a member may take to respond at its address when a process elsewhere uses its identity.
const PROBE_TIMEOUT: Duration = Duration::from_millis(1500);

/// A caller that was admitted because nothing had responded at the member's address. Its disk state is not saved yet.
pub(super) struct Visitor {
    member: u64,
    disk_state: Bytes,
    /// The process that had last responded at the member's address when this one was admitted.
    predecessor: Option<Bytes>,
    connection: Connection,
}

fn duplicate(member: u64) -> String {
    format!("another process is running as node {member}; stop one of them")
}

impl QuicEndpoint {
    /// Refuses a process that uses the identity of a member while another one runs at that member's address.
    pub(super) async fn find_origin(
        &self,
        member: &Peer,
        connection: &Connection,
        disk_state: &Bytes,
    ) -> Result<Origin, String> {
        if let Some(origin) = self.links.origin(member.id, disk_state) {
            return Ok(origin);
        }
        let caller = connection.remote_address();
        let probe = async {
            let addresses = self.resolve(&member.address).await.ok()?;
            if addresses.contains(&SocketAddr::new(caller.ip().to_canonical(), caller.port())) {
                return Some(disk_state.clone());
            }
            // The caller may be behind a NAT, or have several interfaces.
            self.probe_disk_state(member, addresses).await
        };
        let Ok(Some(found)) = tokio::time::timeout(PROBE_TIMEOUT, probe).await else {
            self.links.record_visitor(member.id, disk_state.clone());
            return Ok(Origin::Elsewhere);
        };
        self.links.record_process(member.id, found.clone());
        if found == disk_state {
            return Ok(Origin::MemberAddress);
        }
        // A member that has finished a repair during the probe has closed the connection of that repair.
        if connection.close_reason().is_none() {
            self.links.record_duplicate(member.id, caller);
        }
        Err(duplicate(member.id))
    }

    pub(super) fn visitor(
        &self,
        member: u64,
        disk_state: Bytes,
        connection: Connection,
    ) -> Visitor {
        Visitor { member, disk_state, predecessor: self.links.process(member), connection }
    }

    /// Makes a visitor the member before it campaigns or leads. The original then lacks what was acknowledged under its
    /// ID, and must be refused as an old disk. If the original has returned first, the visitor is disconnected.
    pub(super) async fn adopt(
        &self,
        server: &dyn PeerServer,
        visitor: &Visitor,
    ) -> Result<(), String> {
        let Visitor { member, disk_state, predecessor, connection } = visitor;
        let process = self.links.process(*member);
        let adopted = if process == *predecessor || process.as_ref() == Some(disk_state) {
            let admitted = server.admit(*member, disk_state.clone(), Origin::MemberAddress).await;
            admitted.map_err(|error| error.to_string())
        } else {
            self.links.record_duplicate(*member, connection.remote_address());
            Err(duplicate(*member))
        };
        adopted.inspect_err(|reason| {
            connection.close(VarInt::from_u32(code::REFUSED), reason.as_bytes());
        })
    }
}
