//! Parses certificate revocation lists (CRLs, RFC 5280), downloaded or from policy. Pure.

use conclave_x509::file::Contents;

/// Largest CRL, in bytes.
pub(crate) const CRL_BYTES_MAX: usize = 8 << 20;

/// The CRLs in PEM text, or the one in DER bytes, as DER.
pub(crate) fn parse_crls(bytes: &[u8]) -> Result<Vec<Vec<u8>>, &'static str> {
    let lists = Contents::read(bytes).and_then(Contents::into_crls);
    lists.map_err(|_| "it contains no X.509 CRL")
}
