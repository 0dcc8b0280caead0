//! Delivers the part of an edge. Each delivery verifies the edge again, and is audited before it leaves.

use std::sync::Arc;

use bytes::Bytes;
use conclave_api_core::edge::tracker::unencodable;
use conclave_api_core::edge::wire::Frame;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::into_wiped_bytes;
use conclave_domain::model::effect::Row;
use tokio::sync::mpsc::Sender;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout_at};
use zeroize::Zeroizing;

use super::audit;
use super::stream::{Deliver, Stream, room};
use crate::events::edge_feed::{EdgeFeed, HEARTBEAT};
use crate::routes::secrets::get::add_audit_event;

impl Deliver for Stream<EdgeFeed> {
    /// The stream just ends if the edge is refused. It learns the reason when it connects again.
    async fn deliver(&mut self, sender: &Sender<Bytes>) -> Option<()> {
        let services = Arc::clone(&self.call.services);
        loop {
            drop(room(sender, &services).await?);
            if Box::pin(self.verify()).await.is_err() {
                return Some(());
            }
            match Box::pin(self.next_delivery(sender)).await {
                Ok(bytes) if bytes.is_empty() => {}
                Ok(bytes) => room(sender, &services).await?.send(bytes),
                Err(error) => {
                    tracing::warn!(edge = self.call.user(), reason = %error.reason(), "edge.stream_ended");
                    return Some(());
                }
            }
            self.feed.wait().await;
        }
    }
}

impl Stream<EdgeFeed> {
    async fn next_delivery(&mut self, sender: &Sender<Bytes>) -> Result<Bytes, ApiError> {
        let frames = if self.feed.has_changes(&self.call.services)? {
            // The task ends with this block, or at the deadline if this node hangs.
            let _busy =
                JoinSet::from_iter([timeout_at(self.call.deadline, keep_alive(sender.clone()))]);
            self.feed.changes(&mut self.call).await
        } else {
            Ok(Vec::from_iter(self.feed.heartbeat()))
        };
        self.call.release_view();
        let mut encoded = Vec::new();
        for frame in frames? {
            describe(&mut self.call, &frame);
            encoded.push(frame.encode().map_err(|error| unencodable(&error))?);
        }
        if !self.call.audit_events.is_empty() {
            let records = audit::records(&mut self.call, self.entry, None);
            let stored = self.call.services.spool.append(&records).await;
            stored.map_err(|error| ApiError::unavailable(error.to_string()))?;
        }
        let parts: Vec<&[u8]> = encoded.iter().map(|frame| frame.as_slice()).collect();
        Ok(into_wiped_bytes(Zeroizing::new(parts.concat())))
    }
}

/// An edge leaves a silent member, and would start the same work again at the next one.
async fn keep_alive(sender: Sender<Bytes>) {
    while let Ok(nothing) = Frame::Remove(Vec::new()).encode() {
        sleep(HEARTBEAT).await;
        if sender.send(into_wiped_bytes(nothing)).await.is_err() {
            break;
        }
    }
}

/// The list of what to rotate after a theft relies on these records.
fn describe(call: &mut RequestContext, frame: &Frame) {
    let Frame::Add(row, value) = frame else { return };
    if let (Row::SecretVersion(id, version, _), Some(_)) = (&**row, value) {
        add_audit_event(call, id, Some(&version.0.to_string()));
    } else if let Row::Credential(host, _) = &**row {
        let did = format!("{} began to serve {host}", call.user());
        call.add_audit_event(
            "edge",
            "serve",
            vec![("role".into(), host.to_text())],
            did,
            String::new(),
        );
    }
}
