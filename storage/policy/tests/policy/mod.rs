//! Tests of policy loads: scenarios in text files, and properties of random texts.

mod annotation_reference;
mod annotations;
mod concurrency;
mod enrollment;
mod fixture;
mod folders;
#[path = "../../../domain/tests/support/founding.rs"]
mod founding;
mod properties;
mod scenarios;
