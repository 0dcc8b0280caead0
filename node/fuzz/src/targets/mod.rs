//! The targets, one in each file.

mod audit_segment;
mod aws_login;
mod backup;
mod body;
mod command;
mod edge_frame;
mod edge_report;
mod id;
mod jws;
mod ldap_entry;
mod ldap_filter;
mod peer_message;
mod policy;
mod secret_file;
mod supplied_key;
mod token;
mod url;
mod vault_import;

use crate::target::Target;

/// All targets.
pub static TARGETS: [Target; 18] = [
    policy::TARGET,
    id::TARGET,
    url::TARGET,
    body::TARGET,
    secret_file::TARGET,
    token::TARGET,
    jws::TARGET,
    aws_login::TARGET,
    ldap_entry::TARGET,
    ldap_filter::TARGET,
    vault_import::TARGET,
    supplied_key::TARGET,
    peer_message::TARGET,
    edge_frame::TARGET,
    edge_report::TARGET,
    command::TARGET,
    audit_segment::TARGET,
    backup::TARGET,
];
