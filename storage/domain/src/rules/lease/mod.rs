//! Leases of database users. The log records a lease before its user is created and until that user is locked out,
//! so any leader can finish the work of another.

mod consequences;
mod decide;
mod policy;
mod token;
mod token_extension;
mod user_name;

pub use consequences::check_deletions;
pub(crate) use consequences::{effects_of_entry, effects_of_event, effects_of_new_api_key};
pub use decide::{
    BATCH_MAX, exposure_mark, is_entitled, is_exposed, may_forget, may_manage, step_applies,
};
pub use policy::{
    DatabaseIssuer, Engine, ISSUER_VARIABLES, InvalidAnnotation, ROLES_ANNOTATION,
    STORED_CODE_ANNOTATION, TYPE_ANNOTATION, Terms, is_dynamic,
};
pub use token::has_revoked_login;
pub use token_extension::{
    EXTENSIONS_MAX, EXTENSIONS_PER_ROLE_MAX, EXTENSIONS_RESERVED, NO_PERIOD, PERIOD_ANNOTATION,
    PERIOD_SECONDS_MAX, has_room_for_extension, parse_token_period, token_period,
};
pub use user_name::UserName;
