//! Lets the caller of a long computation stop it. This crate has no clock, so the caller says when.

/// Decides whether a computation may continue.
#[derive(Clone, Copy)]
pub struct Budget<'a>(&'a dyn Fn() -> bool);

/// The computation was stopped before it finished.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the request exceeded its time limit")]
pub struct Exhausted;

impl<'a> Budget<'a> {
    /// A budget that is never exhausted.
    pub const UNLIMITED: Budget<'static> = Budget(&|| false);

    /// A budget that is exhausted once the function returns `true`.
    pub fn until(is_exhausted: &'a dyn Fn() -> bool) -> Self {
        Self(is_exhausted)
    }

    /// Call this once per item of a loop whose length depends on the input or the state.
    ///
    /// # Errors
    /// [`Exhausted`].
    pub fn check(self) -> Result<(), Exhausted> {
        if (self.0)() { Err(Exhausted) } else { Ok(()) }
    }
}
