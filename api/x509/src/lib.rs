//! Reads, writes and validates X.509 certificates, keys, certificate signing requests (CSRs) and
//! certificate revocation lists (CRLs).
//!
//! This crate performs no I/O, reads no clock, and knows nothing about the cluster's state or its
//! protocols. A certificate is issued through an [`Issuer`], which validates it against the issuer's
//! [`Path`] before returning it. The certificates of other servers and of clients are validated by a
//! [`TrustStore`], with the same search and checks. The rules for DNS names and SPIFFE IDs are in
//! [`conclave_domain::model::pki::names`], because the log applies them too.

mod alternative_names;
mod certificate;
mod constraints;
mod crl_scope;
mod csr;
mod der;
mod extension;
pub mod file;
mod name;
mod path;
pub mod pem;
mod policies;
mod private_key;
mod public_key;
mod revocation;
pub mod server_verifier;
mod signature;
mod tls;
mod trust_store;
pub mod unverified;
mod write;

pub use alternative_names::AlternativeNames;
pub use certificate::{Certificate, to_pem};
pub use csr::{CSR_BYTES_MAX, Csr, CsrError};
pub use name::Name;
pub use path::{CrlProblem, Path, PathError, Trust};
pub use pem::ReadError;
pub use private_key::PrivateKey;
pub use public_key::{PublicKey, PublicKeyParts};
pub use revocation::RevocationLists;
pub use signature::SignatureError;
pub use tls::{rustls_chain, verify_tls_server};
pub use trust_store::TrustStore;
pub use write::{
    Crl, Issuer, Purpose, RevokedEntry, Signer, Template, WriteError, new_serial, write_csr,
};
