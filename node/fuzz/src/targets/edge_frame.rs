//! The sync between an edge and a member: whatever decodes can be encoded, and then decodes to the same.

use conclave_api_core::edge::wire::{Frame, Inventory};
use conclave_storage::keys::decode_row;
use conclave_storage::seal::Secret;

use crate::seeds;
use crate::target::Target;

pub(super) const TARGET: Target = Target {
    name: "edge_frame",
    seeds,
    dictionary: include_str!("../../dictionaries/binary.json"),
    check,
    // Rows have the decoder of commands, which allocates the declared length of a value, up to its limit.
    memory_bytes_max: conclave_domain::types::codec::DECODED_BYTES_MAX as u64 + (2 << 20),
};

fn seeds() -> Vec<Vec<u8>> {
    let golden = include_str!("../../../../storage/tests/golden/rows_v1.txt");
    let keys: Vec<_> = golden.lines().filter_map(|line| line.split(' ').next()).collect();
    let rows = seeds::golden(&keys.join("\n")).into_iter().zip(seeds::golden(golden));
    let added = rows.filter_map(|(key, value)| decode_row(&key, &value).ok());
    let added = added.map(|row| Frame::Add(Box::new(row), Some(Secret::new(b"value".into()))));
    let others = [Frame::Remove(vec![[1; 16]]), Frame::Commit { index: 7, synced_ms: -1 }];
    let frames = added.chain(others).map(|frame| frame.encode().expect("a valid frame").to_vec());
    let requests = [Inventory::Summary([1; 32]), Inventory::Rows([[1; 16], [2; 16]].into())];
    frames.chain(requests.iter().map(Inventory::encode)).collect()
}

fn check(input: &[u8]) -> bool {
    if let Ok(inventory) = Inventory::decode(input) {
        assert_eq!(Inventory::decode(&inventory.encode()).ok(), Some(inventory));
        return true;
    }
    let Ok(Some((frame, length))) = Frame::decode(input) else { return false };
    assert!(length <= input.len());
    let encoded = frame.encode().expect("a decoded frame");
    let (again, length) = Frame::decode(&encoded).ok().flatten().expect("an encoded frame");
    assert_eq!((again.encode().ok(), length), (Some(encoded.clone()), encoded.len()));
    true
}
