//! Describes the routes with which an edge calls a member.

use conclave_api_types::edge::{EdgeCertificate, EdgeJoin, EdgeReceipt, EdgeReport};

use super::operation::BodyType::{Bytes, Empty, Text};
use super::operation::{Operation, json, operation, status_description};

pub(super) fn operations() -> Vec<Operation> {
    [
        operation("edge.join", "Exchange the token of an edge's seed for its own key")
            .accepts(json::<EdgeJoin>(), "The digest of the key")
            .responds(204, Empty, "The edge has joined, and the seed is no longer valid")
            .errors([507]),
        operation("edge.certificate", "Issue a server certificate for the names of an edge")
            .responds(200, json::<EdgeCertificate>(), "The certificate and its private key")
            .errors([507]),
        operation("edge.sync", "Stream the changes to the part that an edge holds")
            .accepts(Bytes, "The rows that the edge has, or their summary, in an internal format")
            .responds(200, Bytes, "Changes and heartbeats, in an internal format")
            .responds(205, Empty, "The summary does not match; repeat the request with the rows"),
        operation("edge.report", "Report the status and the audit records of an edge")
            .accepts(json::<EdgeReport>(), "The status and the next records")
            .responds(200, json::<EdgeReceipt>(), "The last record that is in the audit chain")
            .errors([507]),
    ]
    .map(|one| one.responds(401, Text, status_description(401)).errors([400, 422, 429, 503]))
    .into()
}
