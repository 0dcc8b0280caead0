//! Splits DER and BER data into its items.

use x509_parser::asn1_rs::{Any, FromBer as _, Tag};

/// The fields of a sequence, parsed and as DER.
pub(crate) fn fields(der: &[u8]) -> Option<Vec<(Any<'_>, &[u8])>> {
    let (_, sequence) = Any::from_ber(der).ok()?;
    items(sequence.data).filter(|_| sequence.tag() == Tag::Sequence)
}

/// Consecutive items, parsed and as DER.
pub(crate) fn items(mut der: &[u8]) -> Option<Vec<(Any<'_>, &[u8])>> {
    let mut items = Vec::new();
    while !der.is_empty() {
        let (rest, item) = Any::from_ber(der).ok()?;
        items.push((item, &der[..der.len() - rest.len()]));
        der = rest;
    }
    Some(items)
}
