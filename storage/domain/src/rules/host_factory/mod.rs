//! Host factories, their tokens, and the hosts that enroll with them.

mod decide;
mod effects;
mod enrollment;
mod legacy;

pub use self::enrollment::{
    ALLOWED_ANNOTATIONS, EnrolmentKind, SWEEP_TOKENS_MAX, is_listed, is_valid_host_id, layers,
    permitted_annotation, validate_annotations, validate_enrolment, validate_requested_annotations,
};
