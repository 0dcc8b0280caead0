//! Tests that the timeline record, the calls and the tag match the golden file, and that damaged ones are refused.

use std::fmt::Write as _;
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::inquiry::{Answer, Standing};
use super::messages::{Call, PromoteError, Reply};
use crate::timeline::evidence::{Endorsement, Evidence};
use crate::timeline::fence::{tag, untag};
use crate::timeline::lineage::{Fork, Position};
use crate::timeline::record::{Founding, Record};
use crate::timeline::{Phase, Report, Timeline, TimelineId, codec};
use crate::wire::codec::DecodeError;

/// One value per line: name, and bytes in hex.
const GOLDEN: &str = include_str!("../../tests/golden/timeline-v1.txt");

const LAST: Position = Position { term: 7, index: 42 };

fn id(number: u8) -> TimelineId {
    TimelineId { number: number.into(), random: [0xa0 + number; 16] }
}

fn timeline(number: u8) -> Timeline {
    Timeline {
        id: id(number),
        first_index: 2_000_000_042,
        voters: [4, 5].into(),
        replaced: [id(1)].into(),
        forks: vec![Fork { timeline: id(number), committed: 40, last: LAST }],
    }
}

fn record() -> Record {
    Record {
        timeline: timeline(2),
        previous_forks: timeline(1).forks,
        highest_promise: 6,
        promises: [(id(4), 5)].into(),
        founding: Some(Founding { command: b"command".to_vec(), granted: Duration::from_secs(30) }),
        successor: Some(timeline(3)),
        committed: id(3),
        retired_by: Some("other".to_owned()),
    }
}

fn report() -> Report {
    Report {
        timeline: timeline(2),
        is_committed: true,
        phase: Phase::Rejoining,
        applied: 41,
        staleness: Some(Duration::from_millis(12_500)),
        leaderless_for: Duration::from_secs(11),
        lease: Some(Duration::from_secs(30)),
        are_writes_suspended: true,
        retired_by: Some("other".to_owned()),
        last: LAST,
        highest_number: 6,
        promises: [id(4)].into(),
    }
}

fn endorsements() -> Vec<Endorsement> {
    vec![Endorsement { timeline: timeline(2), signer: 4, node_key: [3; 32], signature: vec![5; 4] }]
}

fn evidence() -> Evidence {
    let [lifted, disputed] = ["other", "third"].map(|id| [id.to_owned()].into());
    Evidence { endorsements: endorsements(), lifted, disputed }
}

fn standing() -> Standing {
    let (proofs, name) = ([[6; 32]].into(), "a1".to_owned());
    Standing { proofs, id: 1, name, timeline: id(2), is_fenced: true }
}

/// Encodes a value, and checks that only these exact bytes are decoded.
fn checked<T: Serialize + DeserializeOwned>(value: &T) -> Vec<u8> {
    let (bytes, decode) = (codec::encode(value), codec::decode::<T>);
    assert_eq!(codec::encode(&decode(&bytes).unwrap()), bytes);
    assert!((0..bytes.len()).all(|cut| decode(&bytes[..cut]).is_err()));
    assert!(decode(&[&bytes[..], &[0]].concat()).is_err());
    let newer = [&[2], &bytes[1..]].concat();
    assert!(matches!(decode(&newer), Err(DecodeError::Version { found: 2, .. })));
    bytes
}

#[test]
fn record_calls_and_tag_match_golden_file() {
    let refused = |error| checked(&Reply::Err(error));
    let leaderless_for = Duration::from_secs(3);
    let phases = [
        Phase::Current,
        Phase::Promised,
        Phase::Founding,
        Phase::Replaced,
        Phase::Rejoining,
        Phase::Retired,
    ];
    let samples = [
        ("tag", tag(id(2)).unwrap().to_vec()),
        ("record", checked(&record())),
        ("record.first", checked(&Record::default())),
        ("phases", checked(&phases)),
        ("call.exchange", checked(&Call::Exchange(Box::new(report())))),
        ("call.promote", checked(&Call::Promote { random: [9; 16], command: b"command".to_vec() })),
        ("call.agree", checked(&Call::Agree(id(2)))),
        ("reply.report", checked(&Reply::Ok(report()))),
        ("reply.no-site", refused(PromoteError::NoSite)),
        ("reply.no-majority", refused(PromoteError::NoMajority { responding: 1, voters: 3 })),
        ("reply.recent-leader", refused(PromoteError::RecentLeader { node: 4, leaderless_for })),
        ("reply.in-progress", refused(PromoteError::InProgress(4))),
        ("reply.interrupted", refused(PromoteError::Interrupted)),
        ("call.lift", checked(&Call::Lift("other".to_owned()))),
        ("evidence", checked(&evidence())),
        ("inquiry", checked(&standing())),
        (
            "inquiry.answer",
            checked(&Answer {
                standing: standing(),
                is_excluded: true,
                endorsements: endorsements(),
            }),
        ),
    ];
    let mut written = String::new();
    for (name, bytes) in samples {
        write!(written, "{name} ").unwrap();
        for byte in bytes {
            write!(written, "{byte:02x}").unwrap();
        }
        writeln!(written).unwrap();
    }
    assert_eq!(written, GOLDEN, "bytes have changed; a released version never does:\n{written}");
}

#[test]
fn only_later_timelines_are_tagged() {
    let (first, message) = (TimelineId::default(), Bytes::from_static(&[1, 5]));
    assert_eq!(tag(first), None);
    assert_eq!(untag(message.clone()), Ok((first, message.clone())));
    let tag = tag(id(2)).unwrap();
    assert!((1..tag.len()).all(|cut| untag(tag.slice(..cut)).is_err()));
    assert_eq!(untag([tag, message.clone()].concat().into()), Ok((id(2), message)));
}
