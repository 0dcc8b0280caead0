//! The kinds of messages, so that tests and fuzz targets can call the decoder of each.

use bytes::Bytes;

use crate::adapter::convert::{decode_membership, encode_membership};
use crate::wire::DecodeError;
use crate::wire::node_info::NodeInfo;
use crate::wire::v1::{Append, AppendReply, Payload, Request, Response, SnapshotFrame};

/// A kind of message, or of a value inside one.
#[derive(Debug, Clone, Copy)]
pub struct MessageKind {
    /// Its name in the file of golden bytes.
    pub name: &'static str,
    /// Decodes a message and encodes it again.
    pub reencode: fn(Bytes) -> Result<Bytes, DecodeError>,
}

impl MessageKind {
    /// The kinds in which each value has only one encoding.
    pub const CANONICAL: [Self; 7] = [
        Self { name: "append", reencode: |bytes| Ok(Append::decode(bytes)?.encode()) },
        Self { name: "append-reply", reencode: |bytes| Ok(AppendReply::decode(bytes)?.encode()) },
        Self { name: "request", reencode: |bytes| Ok(Request::decode(bytes)?.encode()) },
        Self { name: "response", reencode: |bytes| Ok(Response::decode(bytes)?.encode()) },
        Self { name: "snapshot", reencode: |bytes| Ok(SnapshotFrame::decode(bytes)?.encode()) },
        Self {
            name: "record",
            reencode: |bytes| Ok(Payload::decode_record(bytes)?.encode_record()),
        },
        Self { name: "node-info", reencode: |bytes| Ok(NodeInfo::decode(&bytes)?.encode().into()) },
    ];

    /// The members in a log entry, which the decoder accepts in any order.
    pub const MEMBERSHIP: Self = Self {
        name: "membership",
        reencode: |bytes| Ok(encode_membership(&decode_membership(&bytes)?)),
    };
}
