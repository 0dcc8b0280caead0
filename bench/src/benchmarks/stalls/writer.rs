//! A client that writes one secret again and again. It has its own thread, so that receiving a large
//! response does not count as a delay of the server.

use std::time::Duration;

use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;
use tokio::time::{Instant, sleep};

use super::error::stall_error;
use crate::error::BenchError;
use crate::metrics::calibrate::to_millis;
use crate::wire::{Connection, Endpoint, Protocol, Request, RequestOutcome};

/// Pause between two writes. A stall can appear shorter by this much.
const PAUSE: Duration = Duration::from_millis(1);

#[derive(Clone)]
pub(crate) struct Writer {
    pub(crate) endpoint: Endpoint,
    pub(crate) request: Request,
}

impl Writer {
    /// Runs `work`, and returns the latency in milliseconds of each write that overlapped it.
    pub(crate) async fn during<T>(
        &self,
        work: impl Future<Output = Result<T, BenchError>>,
    ) -> Result<(T, Vec<f64>), BenchError> {
        let (started, has_started) = oneshot::channel();
        let (stop, stopped) = oneshot::channel::<()>();
        let writer = self.clone();
        let thread = tokio::task::spawn_blocking(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            let runtime = runtime.map_err(BenchError::io("cannot build a runtime"))?;
            runtime.block_on(writer.write(started, stopped))
        });
        // If the writer has failed, its thread returns the error.
        has_started.await.ok();
        let outcome = work.await;
        drop(stop);
        let latencies = thread.await.map_err(stall_error)?;
        Ok((outcome?, latencies?))
    }

    /// The latencies of writes while nothing else happens.
    pub(crate) async fn alone(&self, length: Duration) -> Result<Vec<f64>, BenchError> {
        let pause = async {
            sleep(length).await;
            Ok(())
        };
        Ok(self.during(pause).await?.1)
    }

    async fn write(
        mut self,
        started: oneshot::Sender<()>,
        mut stopped: oneshot::Receiver<()>,
    ) -> Result<Vec<f64>, BenchError> {
        let opened = Connection::open(&self.endpoint, Protocol::Http1).await;
        let mut connection = opened.map_err(BenchError::io("connect the writer"))?;
        let mut latencies = Vec::new();
        started.send(()).ok();
        loop {
            self.request.stamp(latencies.len() as u64);
            let began = Instant::now();
            exchange(&mut connection, &mut self.request).await?;
            latencies.push(to_millis(began.elapsed()));
            sleep(PAUSE).await;
            if stopped.try_recv() != Err(TryRecvError::Empty) {
                return Ok(latencies);
            }
        }
    }
}

/// Sends a request that must succeed.
pub(crate) async fn exchange(
    connection: &mut Connection,
    request: &mut Request,
) -> Result<(), BenchError> {
    match connection.exchange(request).await.map_err(BenchError::io("send a request"))? {
        RequestOutcome::Success => Ok(()),
        RequestOutcome::Failure(response) => {
            Err(BenchError::Usage(format!("a request failed: {response}")))
        }
    }
}
