//! Certificate authorities for services, as replicated rows: their configuration, the generations of
//! their keys, the inventory of issued certificates, and revocation lists. They are apart from the
//! cluster's own authority ([`crate::model::cluster_ca`]), so that no certificate of a service is ever
//! accepted from a node.
//!
//! In policy a CA is the webservice `conjur/NAME/ca`, and a profile of it `conjur/NAME/ca/PROFILE`.
//! `sign` allows a certificate for a key of one's own, `issue` also a key made by the cluster, `revoke`
//! revoking, and `update` on the CA changing its configuration.
//!
//! Annotations of both webservices say what the CA signs ([`crate::rules::pki::policy`]). The CA `connect` belongs to the
//! service mesh, whose profiles are the names of services. A CA that policy declares is signed by the
//! account's CA `root`, or by its own root `NAME:root`.
//!
//! A generation is published first, so that everybody trusts it before it signs, then active, then
//! retired until its last certificate has ended. Certificates are signed outside of the log; the log
//! accepts each only if the right, the generation and the serial number are still valid. Nothing is
//! handed out before.
//!
//! [`records`] and [`command`] derive their binary format, version 1, from their fields. So never
//! change a type there: add another one.

pub mod acme;
pub mod certificate_command;
pub mod command;
pub mod issuance;
pub mod kinds;
pub mod names;
pub mod records;
pub mod rows;

/// How long certificates stay in the inventory after their end. The audit trail remembers them longer.
pub const KEPT_AFTER_END_MS: i64 = 24 * 60 * 60_000;
