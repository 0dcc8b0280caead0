//! Messages between nodes: each one that decodes is encoded to the same bytes again.

use conclave_raft::testing::message_kind::MessageKind;
use conclave_raft::{NodeInfo, NodeRole};

use crate::seeds;
use crate::target::Target;

pub(super) const TARGET: Target = Target {
    name: "peer_message",
    seeds,
    dictionary: include_str!("../../dictionaries/binary.json"),
    check,
    memory_bytes_max: 64 << 10,
};

fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = seeds::golden(include_str!("../../../../raft/tests/golden/wire-v1.txt"));
    let node = NodeInfo {
        name: "alpha".to_owned(),
        role: NodeRole::Voter,
        node_key: [1; 32],
        peer_address: "alpha:9443".to_owned(),
        api_url: "https://alpha".to_owned(),
    };
    let (one, id) = (1_u32.to_be_bytes(), 7_u64.to_be_bytes());
    // A membership: the version, one set of one voter, and one node.
    seeds.push([&[1][..], &one, &one, &id, &one, &id, &node.encode()].concat());
    seeds
}

fn check(input: &[u8]) -> bool {
    let mut is_accepted = false;
    for kind in MessageKind::CANONICAL {
        if let Ok(encoded) = (kind.reencode)(input.to_vec().into()) {
            assert_eq!(encoded, input, "{} has two encodings", kind.name);
            is_accepted = true;
        }
    }
    let reencode = MessageKind::MEMBERSHIP.reencode;
    if let Ok(encoded) = reencode(input.to_vec().into()) {
        assert!(encoded.len() <= input.len());
        assert_eq!(reencode(encoded.clone()), Ok(encoded));
        is_accepted = true;
    }
    is_accepted
}
