//! Expands the [tables of commands and events](crate::model::tables::log).

use crate::model::kv::FolderWrite;
use crate::types::id::{AccountName, Id, ResourceId, RoleId};

/// When a console session must authenticate again before it sends a command, so that a stolen cookie cannot change how
/// roles log in.
#[derive(Debug, Clone, Copy)]
pub enum Reauthentication<'a> {
    /// In every case.
    Always,
    /// In no case.
    Never,
    /// If this record configures logins.
    ForRecord(&'a Id),
    /// If the role or its new member does.
    ForGrant(&'a RoleId, &'a RoleId),
    /// If leaving this role lifts a restriction.
    ForLeaving(&'a RoleId),
    /// If one of the written variables configures logins.
    ForWrite(&'a FolderWrite),
    /// If one of the command's planned changes does.
    ForPlan,
}

/// What an event belongs to, which decides who may see it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope<'a> {
    /// A resource. Those who can see the resource, and the auditors of its account, see the event.
    Resource(&'a ResourceId),
    /// An account, whose auditors see the event.
    Account(&'a AccountName),
    /// The account of the role that sent the command.
    ActorsAccount,
    /// The cluster, or several accounts.
    Cluster,
}

/// Whether an event takes access away, so that losing it gives the access back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Revokes<'a> {
    /// It does.
    Yes,
    /// It does not.
    No,
    /// If the annotation with this name affects access.
    ByAnnotation(&'a Id, &'a str),
    /// If this group restricts the logins of its members.
    ByGroup(&'a RoleId),
    /// Unless its entry registers the ACME account. Any later change may replace the account's key, or deactivate it.
    UnlessRegistration,
}

impl From<bool> for Revokes<'_> {
    fn from(revokes: bool) -> Self {
        if revokes { Self::Yes } else { Self::No }
    }
}

/// Parses a table. It passes the variants to `wire_enum!`, and their patterns and properties to `$properties!`.
macro_rules! variants {
    ($(#[$meta:meta])* enum $Enum:ident with $properties:ident $arguments:tt {$(
        $(#[$doc:meta])+
        $number:literal $(or $extended:literal)?: $name:ident
        $({ $($(#[$field_doc:meta])* $field:ident: $Field:ty $(as $FieldFormat:ty)?),+ $(,)? })?
        $(($($item:ident: $Item:ty $(as $ItemFormat:ty)?),+))?
        => $({ $($cells:tt)* })? $(match $on:tt $arms:tt)?,
    )*}) => {
        wire_enum!($(#[$meta])* $Enum {$(
            $number $(or $extended)?, $name
            [$(#[$doc])+ $name $({ $($(#[$field_doc])* $field: $Field),+ })? $(($($Item),+))?]
            [$Enum::$name $({ $($field),+ })? $(($($item),+))?]
            [$($($field: $Field $(as $FieldFormat)?,)+)? $($($item: $Item $(as $ItemFormat)?,)+)?]
        )*});
        $properties!($arguments {$(
            $Enum::$name $({ $($field),+ })? $(($($item),+))? => $({ $($cells)* })? $(match $on $arms)?,
        )*});
    };
}

/// The expression for one property. The other properties are not evaluated.
macro_rules! property {
    ($wanted:ident, match $on:tt {
        $($pattern:pat $(if $guard:expr)? => $({ $($cells:tt)* })? $(match $inner:tt $arms:tt)?,)*
    }) => {
        match $on {
            $($pattern $(if $guard)? => property!($wanted, $({ $($cells)* })? $(match $inner $arms)?),)*
        }
    };
    (level, { level: $value:expr, $($rest:tt)* }) => { $value };
    (journal, { journal: $value:expr, $($rest:tt)* }) => { $value };
    (ends_logins, { ends_logins: $value:expr, $($rest:tt)* }) => { $value };
    (stores_reply, { stores_reply: $value:expr, $($rest:tt)* }) => { $value };
    (site_lease, { site_lease: $value:expr, $($rest:tt)* }) => { $value };
    (staging, { staging: $value:expr, $($rest:tt)* }) => { $value };
    (reauthentication, { reauthentication: $value:expr, }) => { $value };
    (name, { name: $value:expr, $($rest:tt)* }) => { $value };
    (history, { history: $value:expr, $($rest:tt)* }) => { $value };
    (revokes, { revokes: $value:expr, $($rest:tt)* }) => { Revokes::from($value) };
    (scope, { scope: $value:expr, $($rest:tt)* }) => { $value };
    (shows, { shows: [$($field:ident $(= $value:expr)?),* $(,)?], }) => {
        vec![$((stringify!($field), { $(let $field = &$value;)? $field.show() })),*]
    };
    ($wanted:ident, { $other:ident: $value:expr, $($rest:tt)* }) => { property!($wanted, { $($rest)* }) };
    ($wanted:ident, {}) => { compile_error!(concat!("a declaration lacks the property ", stringify!($wanted))) };
}

macro_rules! command_properties {
    (($actor:ident) $arms:tt) => {
        #[expect(unused, reason = "each property uses only some fields and arms")]
        impl Command {
            /// The feature level that it requires, not counting a command that it wraps.
            pub(crate) fn level(&self, $actor: &Actor) -> u32 {
                use $crate::model::feature_level::*;
                property!(level, match self $arms)
            }

            /// How the journal records it; `None` if it cannot change the policy.
            pub fn origin(&self) -> Option<Origin> {
                use Origin::*;
                property!(journal, match self $arms)
            }

            /// Whether it can end logins. That is always assumed of a command with an origin.
            pub fn can_end_logins(&self) -> bool {
                property!(ends_logins, match self $arms)
            }

            /// Whether its reply is stored for retries. If not, repeating it must be harmless.
            pub fn stores_reply(&self) -> bool {
                property!(stores_reply, match self $arms)
            }

            /// Whether it is refused while the other site may be accepting writes.
            pub(crate) fn needs_site_lease(&self) -> bool {
                property!(site_lease, match self $arms)
            }

            /// Whether its work has no bound, so that it may be proposed in several entries.
            pub fn can_be_staged(&self) -> bool {
                property!(staging, match self $arms)
            }

            /// When a session must authenticate again for it.
            pub fn reauthentication(&self) -> Reauthentication<'_> {
                use Reauthentication::*;
                property!(reauthentication, match self $arms)
            }
        }
    };
}

macro_rules! event_properties {
    (() $arms:tt) => {
        #[expect(unused, reason = "each property uses only some fields and arms")]
        impl Event {
            /// The names of all events that the history keeps, in alphabetical order.
            pub fn names_in_history() -> Vec<&'static str> {
                let mut names = std::collections::BTreeSet::new();
                event_properties!(@names names, match self $arms);
                names.into_iter().collect()
            }

            /// Its type in the history and in the event stream.
            pub fn name(&self) -> &'static str {
                property!(name, match self $arms)
            }

            /// Whether the history leaves it out.
            pub fn is_excluded_from_history(&self) -> bool {
                !property!(history, match self $arms)
            }

            /// Whether it takes access away.
            pub fn revokes(&self) -> Revokes<'_> {
                use Revokes::*;
                property!(revokes, match self $arms)
            }

            /// What it belongs to.
            pub fn scope(&self) -> Scope<'_> {
                use Scope::*;
                property!(scope, match self $arms)
            }

            /// The fields that the history shows, except those that are empty.
            pub fn shown_fields(&self) -> impl Iterator<Item = (&'static str, Shown)> {
                let fields: Vec<(_, Option<Shown>)> = property!(shows, match self $arms);
                fields.into_iter().filter_map(|(name, value)| Some((name, value?)))
            }
        }
    };
    (@names $names:ident, match $on:tt {
        $($pattern:pat $(if $guard:expr)? => $({ $($cells:tt)* })? $(match $inner:tt $arms:tt)?,)*
    }) => {
        $(event_properties!(@names $names, $({ $($cells)* })? $(match $inner $arms)?);)*
    };
    (@names $names:ident, { name: $name:literal, history: $is_kept:literal, $($rest:tt)* }) => {
        $names.extend($is_kept.then_some($name));
    };
}

pub(crate) use {command_properties, event_properties, property, variants};
