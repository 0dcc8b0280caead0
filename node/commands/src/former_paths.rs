//! The paths that the public modules had in earlier releases.

pub use crate::cluster::cert as cluster_cert;
pub use crate::config::settings as config_settings;
pub use crate::connection::config_arg;
pub use crate::keys::exposure;
pub use crate::terminal::{confirm, stdout};
