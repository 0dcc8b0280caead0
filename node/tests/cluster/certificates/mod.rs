//! Tests that issue, renew and revoke certificates through each protocol, and verify them as TLS peers do.

mod acme;
mod acme_client;
mod ca_policy;
mod cluster_ca;
mod commands;
mod company;
mod conjur;
mod connect;
mod declared;
mod exposure;
mod internal_ca;
mod mesh;
mod mesh_root;
mod pki;
mod seeds;
mod vault;
