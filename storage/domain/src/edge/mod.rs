//! The *part* of an edge: the rows that it receives, as a function of the state.
//!
//! An edge stores these rows in a state of its own and runs the ordinary routes over them, so there is no second
//! permission check. The rows name only the secrets, hosts and services of the part. Every other role that gives a host
//! access is replaced by a pseudonym.
//!
//! An edge knows all keys of a folder if, in its own state, it has `execute` on that folder. It serves no other folder
//! or KV path, and reports no other secret as missing.

mod impact;
mod part;
mod roles;
mod rows;

pub use self::impact::Impact;
pub use self::part::{JWT_SETTINGS, Part};
pub use self::rows::Context;
