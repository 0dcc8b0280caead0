//! The policy file that an import replaces. It is the only record of what earlier imports gave.

use conclave_domain::types::id::{Id, ResourceKind, RoleId};
use conclave_policy::PolicyError;
use conclave_policy::edit::{Declaration, Edit, all_edits, disabled_roles};

/// A file does not name its account.
const ACCOUNT: &str = "import";
/// How the IDs of generated groups and hosts begin.
const GENERATED: [&str; 2] = ["vault/", "conjur/authn-"];

/// Whether an import can have declared the role.
pub(super) fn is_generated(role: &RoleId) -> bool {
    role.account().as_str() == ACCOUNT
        && matches!(role.kind(), ResourceKind::Group | ResourceKind::Host)
        && GENERATED.iter().any(|start| role.identifier().starts_with(start))
}

#[derive(Default)]
pub(super) struct EarlierFile {
    pub(super) statements: Vec<Edit>,
    /// The roles that it disables with `restricted_to`.
    pub(super) disabled: Vec<RoleId>,
}

impl EarlierFile {
    /// The error says why the text is not a valid policy.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let root = Id::parse(&format!("{ACCOUNT}:policy:root"), None)
            .map_err(|error| error.to_string())?;
        let explain = |error: PolicyError| match error.location() {
            Some(location) => format!("{error} (line {})", location.line),
            None => error.to_string(),
        };
        Ok(Self {
            statements: all_edits(&root, text).map_err(explain)?,
            disabled: disabled_roles(&root, text).map_err(explain)?,
        })
    }

    pub(super) fn records(&self) -> impl Iterator<Item = &Declaration> {
        self.statements.iter().filter_map(|edit| {
            let Edit::Declare(record) = edit else { return None };
            Some(record)
        })
    }
}
