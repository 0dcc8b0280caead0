//! What the client and the server share as parts of one program: exit codes, text that is safe to print, the system
//! clock and access to the environment. This crate must not know about any command or about a node.

pub mod clock;
pub mod environment;
pub mod exit;
pub mod text;
