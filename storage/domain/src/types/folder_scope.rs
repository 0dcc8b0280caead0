//! The part of a folder that a permit covers. It is a suffix of the folder's ID, which no plain folder can have.

/// A part of a folder.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// `PATH`: the union of the other two.
    Whole,
    /// `PATH/.`: the variables directly in the folder.
    Keys,
    /// `PATH/./*`: the variables in its subfolders, at any depth.
    Subfolders,
}

impl Scope {
    /// What follows the path in an ID.
    pub const fn suffix(self) -> &'static str {
        match self {
            Self::Whole => "",
            Self::Keys => "/.",
            Self::Subfolders => "/./*",
        }
    }

    /// The path and the scope in the identifier of a folder.
    pub fn split(identifier: &str) -> (&str, Self) {
        let scoped = [Self::Keys, Self::Subfolders].into_iter().find_map(|scope| {
            let path = identifier.strip_suffix(scope.suffix())?;
            (!path.is_empty()).then_some((path, scope))
        });
        scoped.unwrap_or((identifier, Self::Whole))
    }
}
