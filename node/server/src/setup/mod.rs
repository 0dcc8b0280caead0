//! Creates a cluster: a new one, one from a backup, or one from the last surviving member.

pub mod bootstrap;
pub mod recover;
pub mod rehearsal;
pub mod reinitialize;
pub mod restore;
pub mod survivor_status;
