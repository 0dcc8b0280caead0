//! The rules of Conclave as pure code: the state, permissions, and what each command does. This crate must
//! not know about time sources, randomness, files, sockets, the database, HTTP, or the syntax of policies.
//!
//! Start with [`apply::apply`], which executes one log entry. Each module uses only those above it in this table.
//!
//! | Module | Contents |
//! |---|---|
//! | [`types`] | IDs, times, digests and encodings |
//! | [`model`] | Rows, commands, events, outcomes and feature levels |
//! | [`state`] | The rows in memory, with their indexes |
//! | [`access`] | Who may do what, and why |
//! | [`rules`] | For each feature, how commands become events, and events become writes |
//! | [`preview`] | What a planned change would do |
//! | [`journal`] | The record of policy changes, and their undo |
//! | [`completion`] | What a planned deletion removes when it is applied |
//! | [`apply`] | The phases of an entry |
//! | [`stage`] | Large changes that span several entries |
//!
//! Code that only earlier feature levels need is in a `legacy.rs` next to its feature.
//!
//! Invariants: applying an entry depends only on its arguments, so every node that applies the same log has the same
//! state; a rejected command changes nothing but the stored replies; permissions are checked again here, even if the
//! HTTP API has already checked them.

pub mod access;
pub mod apply;
pub mod completion;
pub mod edge;
mod former_paths;
pub mod journal;
pub mod model;
pub mod preview;
pub mod rules;
pub mod stage;
pub mod state;
pub mod types;

#[doc(hidden)]
pub use self::former_paths::*;
