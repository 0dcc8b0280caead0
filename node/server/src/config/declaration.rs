//! How a setting is declared. Its parsing and checks, its reload, whether the cluster can store it, and its entries in
//! the sample file and the reference all follow from one row of a [`section!`].

use serde_json::Value;

/// The default of a list.
pub(super) const EMPTY: [&str; 0] = [];

/// Which members must agree on a setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// It describes one machine.
    Machine,
    /// It stays in the file, but usually has the same value everywhere.
    Node,
    /// The cluster can store it, and every member applies it.
    Cluster,
    /// The cluster can store it, and only the leader applies it.
    Leader,
    /// The cluster can store it, and the members that share a backup store apply it.
    Store,
    /// The cluster can store it for the members whose files do not set it, so they need not agree.
    Fallback,
}

/// Which value of a setting deletes the least. A setting without a value deletes nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Keeps {
    /// The highest number, or true.
    Highest,
    /// Zero, and then the highest number.
    Zero,
}

/// One setting.
#[derive(Debug)]
pub struct Setting {
    /// The dotted key.
    pub key: &'static str,
    /// Its entry in the reference, in Markdown.
    pub description: &'static str,
    /// Its default; null if it has none.
    pub default: Value,
    /// What the sample file shows if there is no default.
    pub example: Value,
    /// Whether the example is in effect in the sample file.
    pub is_in_sample: bool,
    /// Which members must agree on it.
    pub scope: Scope,
    /// Whether a change applies without a restart.
    pub is_reloadable: bool,
    /// The environment variable that overrides the file.
    pub variable: Option<&'static str>,
    /// Whether only the admin socket can store it, because it controls access to keys or to the whole audit trail.
    pub is_socket_only: bool,
    pub(super) keeps: Option<Keeps>,
    /// Formats a value that may contain a secret.
    pub(super) mask: Option<fn(&Value) -> String>,
}

impl Setting {
    pub(super) fn new(key: &'static str, description: &'static str) -> Self {
        Self {
            key,
            description,
            default: Value::Null,
            example: Value::Null,
            is_in_sample: false,
            scope: Scope::Machine,
            is_reloadable: false,
            variable: None,
            is_socket_only: false,
            keeps: None,
            mask: None,
        }
    }

    pub(super) fn default(self, value: impl Into<Value>) -> Self {
        Self { default: value.into(), ..self }
    }

    pub(super) fn example(self, value: impl Into<Value>) -> Self {
        Self { example: value.into(), ..self }
    }

    pub(super) fn sample(self, value: impl Into<Value>) -> Self {
        Self { is_in_sample: true, ..self.example(value) }
    }

    pub(super) fn scope(self, scope: Scope) -> Self {
        let scoped = Self { scope, ..self };
        Self { is_reloadable: scoped.is_reloadable || scoped.is_replicated(), ..scoped }
    }

    pub(super) fn reloadable(self) -> Self {
        Self { is_reloadable: true, ..self }
    }

    pub(super) fn variable(self, name: &'static str) -> Self {
        Self { variable: Some(name), ..self }
    }

    pub(super) fn socket_only(self) -> Self {
        Self { is_socket_only: true, ..self }
    }

    pub(super) fn keeps(self, keeps: Keeps) -> Self {
        Self { keeps: Some(keeps), ..self }
    }

    pub(super) fn mask(self, mask: fn(&Value) -> String) -> Self {
        Self { mask: Some(mask), ..self }
    }

    /// Whether the cluster can store it.
    pub fn is_replicated(&self) -> bool {
        !matches!(self.scope, Scope::Machine | Scope::Node)
    }

    /// Whether members must agree on it, so that a stored value overrides their files.
    pub fn must_agree(&self) -> bool {
        self.is_replicated() && self.scope != Scope::Fallback
    }

    /// Whether it limits what is deleted automatically.
    pub fn limits_deletion(&self) -> bool {
        self.keeps.is_some()
    }

    /// A number that is higher for a value that keeps more.
    pub(crate) fn retention(&self, value: &Value) -> u64 {
        let number = value.as_u64().or_else(|| value.as_bool().map(u64::from));
        number.filter(|number| *number > 0 || self.keeps != Some(Keeps::Zero)).unwrap_or(u64::MAX)
    }

    /// A value as TOML, without any secret in it.
    pub fn show(&self, value: &Value) -> String {
        self.mask.map_or_else(|| to_toml(value), |mask| mask(value))
    }

    /// A value as it is given in an environment variable or on the command line: without quotes, and a list with
    /// commas. A text of the wrong type stays a string, which the setting's parser then refuses.
    pub(crate) fn value_of(&self, text: &str) -> Value {
        let model = if self.default.is_null() { &self.example } else { &self.default };
        let json = |text: &str| serde_json::from_str(text).ok();
        let parsed = match model {
            _ if self.default.is_null() && text == NONE => Some(Value::Null),
            Value::Array(_) if !text.trim_start().starts_with('[') => {
                Some(text.split(',').map(str::trim).filter(|item| !item.is_empty()).collect())
            }
            Value::String(_) => json(text).filter(Value::is_string),
            Value::Bool(_) => json(&text.to_ascii_lowercase()).filter(Value::is_boolean),
            Value::Number(_) => {
                text.trim().parse::<u64>().ok().map(Value::from).or_else(|| json(text))
            }
            Value::Null | Value::Array(_) | Value::Object(_) => json(text),
        };
        parsed.unwrap_or_else(|| text.into())
    }
}

/// Stands for the value of a setting that is not set and has no default.
const NONE: &str = "none";

pub(super) fn to_toml(value: &Value) -> String {
    match value {
        Value::Null => NONE.to_owned(),
        Value::Array(items) => {
            format!("[{}]", items.iter().map(to_toml).collect::<Vec<_>>().join(", "))
        }
        Value::Bool(_) | Value::Number(_) | Value::String(_) | Value::Object(_) => {
            value.to_string()
        }
    }
}

/// How often a section appears in a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Presence {
    /// An absent section has its defaults.
    Always,
    /// An absent section disables something.
    Optional,
    /// It is a list of tables.
    Repeated,
}

/// A section of the file.
#[derive(Debug)]
pub struct Section {
    /// The name in its header.
    pub name: &'static str,
    /// Its introduction in the reference, in Markdown.
    pub description: &'static str,
    /// How often it appears.
    pub presence: Presence,
    /// Its settings.
    pub settings: Vec<Setting>,
}

/// Declares a section, and a struct with its parsed values. The comments are those of the reference. A row is
///
/// ```text
/// field: Type = "key".property(…).property(…), parser;
/// ```
///
/// where the properties are methods of [`Setting`], and the parser takes a [`super::given::Given`].
macro_rules! section {
    (
        $(#[doc = $about:literal])*
        $name:ident = $section:literal, $presence:ident {
            $(
                $(#[doc = $description:literal])*
                $field:ident: $type:ty = $key:literal $(.$property:ident($($argument:expr)?))*, $parser:expr;
            )*
        }
    ) => {
        #[doc = concat!("The section `[", $section, "]`.")]
        #[derive(Debug, Clone)]
        pub struct $name {
            $(#[doc = concat!("`", $section, ".", $key, "`.")] pub $field: $type,)*
        }

        impl $name {
            pub(super) fn section() -> &'static super::declaration::Section {
                use super::declaration::{Presence, Section, Setting};
                static SECTION: std::sync::LazyLock<Section> = std::sync::LazyLock::new(|| Section {
                    name: $section,
                    description: concat!($($about, "\n"),*),
                    presence: Presence::$presence,
                    settings: vec![$(
                        Setting::new(concat!($section, ".", $key), concat!($($description, "\n"),*))
                            $(.$property($($argument)?))*
                    ),*],
                });
                &SECTION
            }

            /// `None` if a setting has neither a valid value nor a default.
            pub(super) fn read(checker: &mut Checker<'_>) -> Option<Self> {
                let mut settings = Self::section().settings.iter();
                let ($($field,)*) = ($(checker.read::<$type>(settings.next()?, $parser),)*);
                Some(Self { $($field: $field?),* })
            }
        }
    };
}

pub(super) use section;
