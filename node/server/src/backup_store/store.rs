//! What a directory and a bucket have in common.

use std::io::{self, Read};

use conclave_domain::types::time::Timestamp;

/// A collection of named objects. A name can begin with one subdirectory. All methods block.
pub(super) trait Store: Send + Sync {
    /// The names of all objects that are not in a subdirectory.
    ///
    /// # Errors
    /// When the store cannot be read.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Stores exactly `length` bytes durably. The object is visible only if this succeeds.
    ///
    /// # Errors
    /// When the store cannot be written, or `content` fails.
    fn put(&self, name: &str, length: u64, content: &mut dyn Read) -> io::Result<()>;

    /// Streams an object.
    ///
    /// # Errors
    /// [`io::ErrorKind::NotFound`] if it does not exist.
    fn get(&self, name: &str) -> io::Result<Box<dyn Read + Send>>;

    /// Deletes an object, if it exists.
    ///
    /// # Errors
    /// When the store refuses.
    fn delete(&self, name: &str) -> io::Result<()>;

    /// Discards the unfinished uploads that began before a time and whose names start with `prefix`.
    ///
    /// # Errors
    /// When the store refuses.
    fn discard_unfinished(&self, prefix: &str, before: Timestamp) -> io::Result<()>;
}
