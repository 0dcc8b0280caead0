//! Timelines, and the fence between them. [`crate::sites`] has the protocol that starts and spreads a timeline.
//!
//! A timeline is an unbroken run of the log. Promoting a site starts a new one, without the consent of the old
//! majority. A higher term would not protect it, because the old majority would adopt that term and win the next
//! election. So nodes of different timelines exchange no Raft messages at all.

pub(crate) mod codec;
pub(crate) mod evidence;
pub(crate) mod fence;
pub(crate) mod lease;
pub(crate) mod lineage;
pub(crate) mod lost;
pub(crate) mod record;
pub(crate) mod report;

pub use lineage::{INDEX_GAP, Timeline, TimelineId};
pub use lost::{LostEntries, SaveLostEntries};
pub use record::Phase;
pub use report::Report;
