//! Every annotation that Conclave reads or writes, declared once in [`NAMESPACES`].
//!
//! Features take their names from this table. The warnings of a load, the rules of enrollment, the questions of whether
//! a change affects access, and the manual's list are all derived from it.
//!
//! To add an annotation, add a row with the feature level of the next release, and update the manual with
//! `BLESS=1 cargo test -p conclave-policy --test policy_loads`. The log reads the table only through
//! [`privileged_on_host`], which ignores what later levels have declared, so a new row changes no earlier decision.
//! A released row that applies to hosts must keep its syntax and its bearing.

mod declaration;
mod login_bound;
mod lookup;
mod mistake;
mod syntax;
mod table;
pub mod value;

pub use self::declaration::{Bearing, Declaration, Namespace, Place, Unknown, short_name};
pub use self::login_bound::LoginBound;
pub use self::lookup::{bearing, declarations, find, privileged_on_host};
pub use self::mistake::{Mistake, check};
pub use self::syntax::Syntax;
pub use self::table::*;
