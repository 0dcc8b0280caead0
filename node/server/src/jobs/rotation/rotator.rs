//! What every rotator does: it derives the next value, and sets it in an external system.

use std::collections::BTreeMap;

use conclave_storage::seal::RotationBytes;
use futures::future::BoxFuture;
use zeroize::Zeroizing;

use crate::running_node::rotations::RotationError;

/// Sets new values in an external system.
pub(crate) trait Rotator: Send + Sync {
    /// The value of `rotation/rotator` that selects this rotator.
    fn name(&self) -> &'static str;

    /// The variables next to the rotated one that it reads: the required ones, then the optional
    /// ones.
    fn siblings(&self) -> (&'static [&'static str], &'static [&'static str]);

    /// The next value, from random bytes and the annotations. The same bytes give the same value.
    fn next_value(
        &self,
        annotations: &BTreeMap<String, String>,
        random: RotationBytes<'_>,
    ) -> Result<Zeroizing<String>, RotationError>;

    /// Sets the next value. It may run again after it has succeeded: then `next` is already in use,
    /// and `current` may be invalid.
    fn rotate<'a>(&'a self, target: &'a RotationTarget)
    -> BoxFuture<'a, Result<(), RotationError>>;
}

/// The input of a rotator.
pub(crate) struct RotationTarget {
    /// The current value, as stored here.
    pub(crate) current: Zeroizing<String>,
    /// The next value.
    pub(crate) next: Zeroizing<String>,
    /// The values that an interrupted attempt may have set under an earlier root key.
    pub(crate) abandoned: Vec<Zeroizing<String>>,
    /// The values of the variables next to it, by name.
    pub(crate) siblings: BTreeMap<&'static str, Zeroizing<String>>,
}
