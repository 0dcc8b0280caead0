//! Writes many secrets once, over parallel connections that stay open.

use std::ops::Range;

use futures::future::try_join_all;

use super::steps::scale_error;
use crate::error::BenchError;
use crate::wire::{Connection, Endpoint, Protocol, Request, RequestOutcome};

const CONNECTIONS: usize = 64;

pub(super) struct Filler(Vec<Connection>);

impl Filler {
    pub(super) async fn connect(endpoint: &Endpoint) -> Result<Self, BenchError> {
        let open = (0..CONNECTIONS).map(|_| Connection::open(endpoint, Protocol::Http1));
        try_join_all(open).await.map(Self).map_err(BenchError::io("connect"))
    }

    /// Sends the request for each of the secrets. All must succeed.
    pub(super) async fn write(
        &mut self,
        secrets: Range<usize>,
        request_for: impl Fn(usize) -> Request,
    ) -> Result<(), BenchError> {
        let (request_for, end) = (&request_for, secrets.end);
        let writers = self.0.iter_mut().zip(secrets).map(|(connection, first)| async move {
            for secret in (first..end).step_by(CONNECTIONS) {
                let mut request = request_for(secret);
                let outcome = connection.exchange(&mut request).await;
                match outcome.map_err(BenchError::io("write a secret"))? {
                    RequestOutcome::Success => {}
                    RequestOutcome::Failure(response) => return Err(scale_error(response)),
                }
            }
            Ok(())
        });
        try_join_all(writers).await.map(drop)
    }
}
