//! The background tasks of a node. Every node opens the cipher ([`open_cipher`]), watches its disk
//! ([`watch_disk_space`]), loads certificates (`certificates`), ships audit records to the chain
//! ([`ship_audit`]) and from there to collectors ([`audit_outputs`]), and saves the addresses
//! of voters ([`remember_addresses`]). The leader also watches the members ([`autopilot`]), updates
//! Raft's membership ([`membership`]), deletes what has expired ([`sweep`]), rotates secrets
//! (`rotation`), manages database users (`leases`),
//! runs LDAP Sync (`ldap_sync`), signs the audit chain ([`maintain_audit_chain`]) and
//! reseals old values ([`reseal`]).

mod addresses;
mod audit;
mod audit_compaction;
mod audit_marks;
mod audit_outputs;
mod audit_sink;
mod autopilot;
mod certificates;
mod cipher;
mod disk_space;
mod exposure;
mod fencing;
mod journal_expiry;
mod ldap_sync;
pub(crate) mod leases;
mod membership;
pub mod monitor;
mod reseal;
pub mod rotation;
mod sweep;

pub use addresses::remember_addresses;
pub use audit::{maintain_audit_chain, ship_audit};
pub use audit_compaction::compact_audit_chain;
pub use audit_outputs::audit_outputs;
pub use audit_sink::check_output;
pub use autopilot::autopilot;
pub use certificates::{
    install as install_certificates, load as load_certificates, renew as renew_certificates,
};
pub use cipher::open_cipher;
pub use disk_space::{cluster_disk_space, watch_disk_space};
pub use exposure::count_exposed_secrets;
pub use fencing::fence_former_members;
pub use journal_expiry::expire_journal;
pub use ldap_sync::ldap_sync;
pub use membership::membership;
pub(crate) use reseal::open_all_values;
pub use reseal::reseal;
pub use rotation::rotation;
pub use sweep::sweep;
