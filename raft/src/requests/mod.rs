//! Proposals and read barriers: how they are grouped, forwarded to the leader and confirmed by a majority.

mod backpressure;
pub(crate) mod confirmation;
mod pacer;
pub(crate) mod proposal_group;
pub(crate) mod propose;
pub(crate) mod read_barrier;
