//! Tests of the HTTP API with OpenLDAP and Samba, for `authn-ldap` and LDAP Sync, with NIST's certificates,
//! for `authn-cert`, and with the dotenv libraries of Node.js and Python, for exports.

#![expect(clippy::unwrap_used, reason = "a failed step fails the test")]

mod approvals;
mod dotenv;
#[expect(dead_code, reason = "this tier uses only a part of it")]
#[path = "../http/harness/mod.rs"]
mod harness;
mod ldap;
mod ldap_sync;
#[expect(dead_code, reason = "this tier uses only a part of it")]
#[path = "../http/mocks/mod.rs"]
mod mocks;
mod people;
mod pkits;
mod samba;
mod slapd;
mod tcp_relay;
