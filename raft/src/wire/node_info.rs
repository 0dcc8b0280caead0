//! What the cluster knows of a node: [`NodeInfo`], its entry in the membership.

use std::fmt;

use bytes::Bytes;

use super::codec::{DecodeError, WireReader, WireWriter};

/// No member has this ID.
pub(crate) const NOBODY: u64 = 0;

/// The role a member is meant to have. A future voter replicates as a follower until it is promoted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum NodeRole {
    /// Votes, and may become the leader.
    Voter,
    /// Replicates and answers reads; never votes.
    Follower,
}

impl NodeRole {
    fn tag(self) -> u8 {
        match self {
            Self::Voter => 1,
            Self::Follower => 2,
        }
    }
}

impl fmt::Display for NodeRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Voter => "voter",
            Self::Follower => "follower",
        })
    }
}

/// A member as stored in the membership.
#[derive(Clone, PartialEq, Eq)]
pub struct NodeInfo {
    /// Its name, unique among the current members.
    pub name: String,
    /// The role it is meant to have.
    pub role: NodeRole,
    /// The Ed25519 public key of this node.
    pub node_key: [u8; 32],
    /// `host:port` for its peers.
    pub peer_address: String,
    /// URL of its API.
    pub api_url: String,
}

/// Version of [`NodeInfo`]'s bytes.
const NODE_INFO_VERSION: u8 = 1;
/// Minimum size of a [`NodeInfo`]: version, role, key and three empty texts.
pub(crate) const NODE_INFO_BYTES_MIN: usize = 1 + 1 + 32 + 3 * 4;

impl NodeInfo {
    /// Encodes it, with a version, for membership entries.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = WireWriter::default();
        self.write(&mut out);
        out.finish().to_vec()
    }

    /// Decodes the result of [`NodeInfo::encode`].
    ///
    /// # Errors
    /// [`DecodeError`] if the bytes are invalid or have a newer version.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut input = WireReader::new(Bytes::copy_from_slice(bytes));
        let info = Self::read(&mut input)?;
        input.finish()?;
        Ok(info)
    }

    pub(crate) fn write(&self, out: &mut WireWriter) {
        out.u8(NODE_INFO_VERSION).u8(self.role.tag()).raw(&self.node_key);
        out.text(&self.name).text(&self.peer_address).text(&self.api_url);
    }

    pub(crate) fn read(input: &mut WireReader) -> Result<Self, DecodeError> {
        match input.u8()? {
            NODE_INFO_VERSION => {}
            found => {
                let known = NODE_INFO_VERSION;
                return Err(DecodeError::Version { what: "node info", found, known });
            }
        }
        let role = match input.u8()? {
            1 => NodeRole::Voter,
            2 => NodeRole::Follower,
            tag => return Err(DecodeError::Tag { what: "node role", tag }),
        };
        Ok(Self {
            role,
            node_key: input.array()?,
            name: input.text()?,
            peer_address: input.text()?,
            api_url: input.text()?,
        })
    }
}

impl fmt::Debug for NodeInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} at {}", self.role, self.name, self.peer_address)
    }
}

impl fmt::Display for NodeInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// A member in a member list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KnownMember {
    /// Its id.
    pub id: u64,
    /// Its name, role, key and addresses.
    pub info: NodeInfo,
    /// Whether it has a vote.
    pub voter: bool,
}
