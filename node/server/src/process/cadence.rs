//! The cadence that the periodic jobs of a process share.

use std::sync::LazyLock;
use std::time::Duration;

use conclave_raft::Cadence;
use tokio::time::Sleep;

static CADENCE: LazyLock<Cadence> = LazyLock::new(Cadence::start);

/// See [`Cadence::next_round`].
pub(crate) fn next_round(period: Duration) -> Sleep {
    CADENCE.next_round(period)
}
