//! The policy language: parses policy texts, plans the changes that they cause, and exports the state as policy.
//! This crate is pure code. It must not know about HTTP, storage or consensus, and no node runs it while applying
//! the log, so a change here cannot make replicas diverge.
//!
//! A load has four steps: `yaml` parses the text into nodes with locations, `parse` turns nodes into typed
//! statements, `resolve` turns statements into the desired rows, and [`plan()`] compares these rows with the state.
//!
//! Planning is pure and done by the HTTP API: a [`Plan`] records what it has read,
//! and `decide` rejects it if that has changed since. Most of the work does not need the
//! state ([`prepare`]). The rest ([`Comparison`]) is done in small steps, so that a request that
//! times out can stop it.

mod annotation_warnings;
mod cidr;
pub mod dynamic;
pub mod edit;
pub mod effective;
mod error;
pub mod limits;
pub mod load;
mod no_effect;
mod node_type;
mod parse;
mod permit_warnings;
mod plan;
mod resolve;
mod review;
mod scalar;
mod statement;
mod syntax_location;
mod warning_list;
mod whitespace;
mod yaml;

pub use cidr::parse as parse_range;

pub use conclave_domain::model::command::LoadMode;
use conclave_domain::types::id::ResourceKind;
pub use conclave_domain::types::text::SourceLocation;
pub use error::{InvalidRecord, ParseRejection, PolicyError, PolicyErrorCode, ResolveRejection};
pub use load::{IgnoredChange, LoadRequest, Plan, PolicyRules};
pub use plan::{Comparison, ComparisonStep, PreparedPolicy, owner_of_target, plan, prepare};
pub use review::Review;

/// The parent of `branch`, if the text declares only that branch itself. The effective policy of any
/// branch but the root is such a text, which has to be loaded into the parent.
pub fn parent_branch<'b>(branch: &'b str, text: &[u8]) -> Option<&'b str> {
    let id = single_policy_id(std::str::from_utf8(text).ok()?)?;
    match branch.strip_suffix(id.as_str())? {
        "" if branch == "root" => None,
        "" => Some("root"),
        above => above.strip_suffix('/'),
    }
}

/// If a text consists of a single `!policy`, returns its id as written.
fn single_policy_id(text: &str) -> Option<String> {
    let tree = yaml::YamlTree::read(text).ok()?;
    match parse::statements(&tree).ok()?.as_slice() {
        [statement::Statement::Record(record)] if record.name.kind == ResourceKind::Policy => {
            Some(record.name.id.clone())
        }
        _ => None,
    }
}
