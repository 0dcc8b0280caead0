//! Writes and verifies exports and archives of the audit chain.

pub mod export;
pub mod export_files;
pub mod keys;
pub mod page;
#[cfg(test)]
mod test_key;
