//! Tests that issue, renew and revoke certificates through each protocol, and verify them as TLS peers do.

mod acme;
mod acme_client;
mod conjur;
mod connect;
mod declared;
mod internal_ca;
mod pki;
mod vault;
