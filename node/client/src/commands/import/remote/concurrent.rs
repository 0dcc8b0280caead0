//! Sends one request for each of many items, a few at a time.

use conclave_common::exit::{Exit, Failure};
use futures::stream::{self, StreamExt};

use crate::commands::import::send::{CHUNK_SIZE, IN_FLIGHT};
use crate::session::Session;
use crate::terminal::progress::Progress;

/// Passes each result to `receive`, in order. Stops at the first error that `receive` returns.
pub(super) async fn for_each<'a, I, T>(
    session: &mut Session,
    label: &'static str,
    items: &'a [I],
    send: impl AsyncFn(&Session, &I) -> Result<T, Failure>,
    mut receive: impl FnMut(&'a I, Result<T, Failure>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    if items.is_empty() {
        return Ok(());
    }
    let mut progress = Progress::new(label, items.len());
    for chunk in items.chunks(CHUNK_SIZE) {
        session.renew().await?;
        let mut results = stream::iter(chunk).map(|item| send(session, item)).buffered(IN_FLIGHT);
        let mut items = chunk.iter();
        while let Some((result, item)) = results.next().await.zip(items.next()) {
            receive(item, result)?;
            progress.advance(1);
        }
    }
    progress.finish();
    Ok(())
}

/// Whether an error concerns only one item, so that the import can continue.
pub(super) fn is_refusal(failure: &Failure) -> bool {
    matches!(failure.exit, Exit::Refused | Exit::NotFound | Exit::Forbidden)
}
