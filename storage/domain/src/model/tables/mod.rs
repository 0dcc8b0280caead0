//! The single declaration of each row, command and event. No property has a default, so a declaration that omits one
//! does not compile. `node/docs/development/add-a-command.md` explains how to extend the tables.

pub mod log;
pub mod rows;
