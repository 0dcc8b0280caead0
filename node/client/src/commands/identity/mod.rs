//! The commands that create and remove users, hosts and groups, and manage their credentials.

pub(crate) mod apps;
pub(crate) mod credentials;
pub(crate) mod groups;
pub(crate) mod host_factories;
pub(crate) mod hosts;
pub(crate) mod ldap_sync;
mod lifecycle;
pub(crate) mod secret_ids;
pub(crate) mod users;
