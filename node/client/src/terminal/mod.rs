//! What commands read and print: prompts, standard input, results and progress.

pub(crate) mod csv;
pub mod input;
pub mod labels;
pub mod output;
pub mod progress;
mod prompt;
