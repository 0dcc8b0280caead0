//! Commands that a node forwards to the leader, their premises and the replies: those that decode round-trip.

use conclave_domain::model::{command, outcome};
use conclave_storage::Premise;

use crate::seeds;
use crate::target::Target;

pub(super) const TARGET: Target = Target {
    name: "command",
    seeds,
    dictionary: include_str!("../../dictionaries/binary.json"),
    check,
    // The decoder allocates the declared length of a value, up to its limit, before it reads the value.
    memory_bytes_max: conclave_domain::types::codec::DECODED_BYTES_MAX as u64 + (8 << 20),
};

fn seeds() -> Vec<Vec<u8>> {
    let files = [
        include_str!("../../../../storage/domain/tests/golden/command-v1.txt"),
        include_str!("../../../../storage/domain/tests/golden/reply-v1.txt"),
    ];
    files.into_iter().flat_map(seeds::golden).collect()
}

fn check(input: &[u8]) -> bool {
    if let Ok(reply) = outcome::codec::decode(input) {
        let bytes = outcome::codec::encode(&reply, conclave_domain::model::feature_level::NEWEST);
        assert_eq!(outcome::codec::decode(&bytes), Ok(reply));
    }
    if let Some((premise, rest)) = Premise::decode(input) {
        assert_eq!(Premise::decode(&premise.encode_with(rest)), Some((premise, rest)));
    }
    let Ok(envelope) = command::codec::decode(input) else { return false };
    assert_eq!(command::codec::decode(&command::codec::encode(&envelope)), Ok(envelope));
    true
}
