//! Errors in policy texts, with message, location and error code.

use conclave_domain::rules::lease::InvalidAnnotation;
use conclave_domain::types::id::{Id, IdError};
use conclave_domain::types::text::SourceLocation;

use crate::limits;

/// The error code in the API response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PolicyErrorCode {
    /// The request is not valid.
    ValidationFailed,
    /// The policy text is not valid.
    PolicyInvalid,
}

impl PolicyErrorCode {
    /// The code as text.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::ValidationFailed => "validation_failed",
            Self::PolicyInvalid => "policy_invalid",
        }
    }
}

/// Why a policy text was rejected. `Display` is the message for the client.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PolicyError {
    /// The text is blank.
    #[error("policy_text is not present")]
    EmptyText,
    /// An append contains deletions.
    #[error("policy_text may not contain deletion statements")]
    DeletionInAppend,
    /// The text is not YAML.
    #[error("{message}")]
    Syntax {
        /// What is wrong.
        message: String,
        /// Where the error is.
        location: SourceLocation,
    },
    /// The text is YAML, but not a policy.
    #[error("{rejection}")]
    Parse {
        /// What is wrong.
        rejection: ParseRejection,
        /// Where it is.
        location: SourceLocation,
    },
    /// The statements contradict each other.
    #[error("{rejection}")]
    Resolve {
        /// What is wrong.
        rejection: ResolveRejection,
        /// Where it is, if that is a single location.
        location: Option<SourceLocation>,
    },
    /// The text refers to a role or resource that neither exists nor is declared in the text.
    #[error("{} '{}' not found in account '{}'", capitalised(.id), .id.identifier(), .id.account())]
    NotFound {
        /// The missing id.
        id: Id,
        /// Where.
        location: Option<SourceLocation>,
    },
    /// A record is not valid.
    #[error("{object}")]
    Invalid {
        /// What is wrong.
        object: InvalidRecord,
        /// Where it is.
        location: Option<SourceLocation>,
    },
}

/// Why a YAML document is not a policy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ParseRejection {
    /// A second document follows.
    #[error("Multiple YAML documents encountered. Only a single document is permitted per policy.")]
    SecondDocument,
    /// A mapping where none is allowed.
    #[error("Unexpected mapping")]
    UnexpectedMapping,
    /// A sequence where none is allowed.
    #[error("Unexpected sequence")]
    UnexpectedSequence,
    /// A scalar where none is allowed.
    #[error("Unexpected scalar")]
    UnexpectedScalar,
    /// An anchor is defined twice.
    #[error("Duplicate anchor {0}")]
    DuplicateAnchor(String),
    /// An alias refers to a node that contains it.
    #[error("Unexpected alias {0}")]
    RecursiveAlias(String),
    /// A mapping without a tag, whose type cannot be inferred.
    #[error("No type given or inferred for sequence entry")]
    NoType,
    /// An unknown tag.
    #[error("Unrecognized data type '{0}'")]
    UnknownTag(String),
    /// A key that the type does not have.
    #[error("No such attribute '{name}' on type {form}")]
    NoSuchAttribute {
        /// The key.
        name: String,
        /// The type.
        form: &'static str,
    },
    /// The same key twice in a mapping.
    #[error("Duplicate attribute: {0}")]
    DuplicateAttribute(String),
    /// A mapping as the value of a scalar attribute.
    #[error("Attribute '{0}' can't be a mapping")]
    AttributeIsMapping(String),
    /// A sequence as the value of an annotation.
    #[error("Attribute '{0}' can't be a sequence")]
    AttributeIsSequence(String),
    /// A value of the wrong type.
    #[error("Expected a {expected} for field '{field}', got {got}")]
    WrongType {
        /// The expected type.
        expected: &'static str,
        /// The attribute.
        field: String,
        /// The actual type.
        got: String,
    },
    /// A statement does not say what it applies to.
    #[error("Attribute '{0}' has no value; specify one, or use [] for an empty list")]
    NoValue(String),
    /// Neither an address nor an address range.
    #[error("Invalid IP address or CIDR range '{0}'")]
    Cidr(String),
    /// An address range that is not in canonical form.
    #[error(
        "Invalid IP address or CIDR range '{text}': \
         Value has bits set to right of mask. Did you mean '{canonical}'?"
    )]
    CidrNotCanonical {
        /// As written.
        text: String,
        /// As it should be written.
        canonical: String,
    },
    /// An SSH public key that does not consist of type, key and name.
    #[error("Invalid public key format")]
    PublicKey,
    /// An unquoted name spans several lines, usually because two entries were joined by mistake.
    #[error("Unexpected line break in '{0}'")]
    UnexpectedLineBreak(String),
    /// A `!role` or `!resource` of unknown kind.
    #[error("Unknown kind '{0}'")]
    UnknownKind(String),
    /// A `!role` or `!resource` without `kind`.
    #[error("No kind given for {0}")]
    NoKind(&'static str),
    /// A legacy type that is not supported.
    #[error("Automatic roles are not supported")]
    AutomaticRole,
    /// A type that can be referred to but not declared.
    #[error("{0} can be referenced, but not declared")]
    NotAStatement(&'static str),
    /// A folder where a record is required.
    #[error(
        "A folder is a path and needs no declaration; use !folder only as the resource of !permit \
         or !deny"
    )]
    MisplacedFolder,
    /// The text is too long.
    #[error(
        "Policy text is longer than {} bytes; split it into smaller policies",
        limits::TEXT_BYTES_MAX
    )]
    TooLong,
    /// The text has too many nodes.
    #[error(
        "Policy has more than {} YAML nodes; split it into smaller policies",
        limits::NODES_MAX
    )]
    TooManyNodes,
    /// The text becomes too large when its aliases are expanded.
    #[error(
        "Policy has more than {0} YAML nodes when its aliases are expanded; repeat long lists less often, \
         for example by permitting a folder or a group, or split it into smaller policies"
    )]
    AliasesMultiply(usize),
    /// The values or tags of the text are too long when its aliases and tag prefixes are expanded.
    #[error(
        "Policy is longer than {} bytes when its aliases and tags are expanded; split it into \
         smaller policies",
        limits::TEXT_BYTES_MAX
    )]
    ExpandsTooMuch,
    /// The text is nested too deeply.
    #[error("Policy is nested more than {} levels deep", limits::DEPTH_MAX)]
    TooDeep,
    /// One value is too long.
    #[error("Value is longer than {} bytes", limits::SCALAR_BYTES_MAX)]
    ScalarTooLong,
    /// The text declares too many rows.
    #[error(
        "Policy declares more than {} records, grants and permits; split it into smaller policies",
        limits::ROWS_MAX
    )]
    TooManyRows,
    /// The rows that the text declares are too large.
    #[error(
        "Policy declares records, grants and permits with more than {} bytes of IDs and \
         privileges; split it into smaller policies",
        limits::RESOLVED_BYTES_MAX
    )]
    RowsTooLarge,
}

/// Why statements contradict each other.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ResolveRejection {
    /// No id, and no enclosing policy to take it from.
    #[error("{0} has a blank id")]
    BlankId(&'static str),
    /// `..` above the root, or where relative ids are not allowed.
    #[error("Invalid relative reference: {0}")]
    InvalidRelative(String),
    /// A leading `/` where absolute ids are not allowed.
    #[error("Illegal absolute id: {0}")]
    IllegalAbsolute(String),
    /// Another account, where only the policy's own is allowed.
    #[error("Illegal account '{account}' for {thing}")]
    IllegalAccount {
        /// The account.
        account: String,
        /// The record.
        thing: String,
    },
    /// Two records depend on each other.
    #[error("Dependency cycle encountered between {0} and {1}")]
    Cycle(String, String),
    /// Another role tries to restrict the addresses of `admin`.
    #[error("Only admin can change restricted_to of user 'admin'; log in as admin")]
    AdminRestriction,
    /// The same record twice.
    #[error("{0} is declared more than once")]
    Duplicate(String),
    /// An entry that is not a statement. Conjur clients look for this wording.
    #[error("undefined method 'referenced_records' for {0}")]
    NotARecord(String),
    /// A folder without an id at the top level of the root policy.
    #[error("There is no folder for the whole account; specify a path, such as !folder shop/prod")]
    FolderOfAccount,
    /// An invalid path of a folder.
    #[error("{0}")]
    InvalidFolder(IdError),
    /// An invalid id.
    #[error("{thing}: {reason}")]
    InvalidId {
        /// The record.
        thing: String,
        /// Why the id is not valid.
        reason: String,
    },
}

/// Why a record is not valid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidRecord {
    /// A host factory must name at least one layer.
    #[error("Host factory '{0}' does not include any layers")]
    HostFactoryWithoutLayers(String),
    /// The load would delete the policy that it is loaded into.
    #[error("Policy '{0}' cannot delete itself; delete it from its parent policy")]
    DeletesItself(String),
    /// The policy to load into does not exist.
    #[error("Policy '{0}' does not exist")]
    NoSuchPolicy(String),
    /// Users can be created only in the root policy.
    #[error("User creation is disabled.")]
    UserOutsideRoot,
    /// New hosts must have the annotation `authn/api-key: true`.
    #[error("Host '{0}' cannot be created without the annotation 'authn/api-key: true'")]
    HostWithoutApiKey(String),
    /// A dynamic secret names an issuer that does not exist, or that the actor may not use.
    #[error("Issuer '{issuer}' not found in account '{account}'")]
    NoSuchIssuer {
        /// Its name.
        issuer: String,
        /// The account.
        account: String,
    },
    /// A dynamic secret must name its issuer.
    #[error("Dynamic variable '{0}' must have the annotation 'dynamic/issuer'")]
    DynamicWithoutIssuer(String),
    /// Only dynamic secrets can have an issuer.
    #[error(
        "Variable '{0}' cannot have the annotation 'dynamic/issuer': dynamic variables must be \
         declared under 'data/dynamic/'"
    )]
    IssuerOfStatic(String),
    /// The actor may not use the current issuer of a variable.
    #[error("Changing dynamic variable '{0}' requires the 'use' privilege on its issuer")]
    DynamicNeedsUse(String),
    /// A static variable cannot become dynamic.
    #[error(
        "Variable '{0}' has a stored value and cannot become dynamic; delete it first or use another ID"
    )]
    DynamicWithValue(String),
    /// Variables named an issuer before it existed.
    #[error(
        "Issuer '{0}' cannot be created: variables refer to an issuer of that name; delete them \
         first or use another name"
    )]
    IssuerAlreadyNamed(String),
    /// The load would remove what is needed to revoke leases.
    #[error("{0}")]
    IssuerInUse(String),
    /// An AWS issuer and a database issuer would share a policy.
    #[error("An AWS issuer and a database issuer cannot both be named '{0}'; use another name")]
    IssuerOfTwoTypes(String),
    /// An annotation of a database issuer, one of its variables, or a KV mount is invalid.
    #[error("In {0}")]
    Annotation(String),
    /// Unknown method of a dynamic secret.
    #[error(
        "The annotation 'dynamic/method' of variable '{0}' must be 'assume-role' or \
         'federation-token'"
    )]
    DynamicMethod(String),
    /// An annotation of a CA, a profile or a declared certificate is unknown or invalid.
    #[error("In {0}")]
    CertificateAnnotation(String),
    /// The lifetime of a dynamic secret is out of range.
    #[error(
        "The annotation 'dynamic/ttl' of variable '{variable}' must be an integer between {least} and {most}"
    )]
    DynamicTtl {
        /// The variable.
        variable: String,
        /// Shortest lifetime in seconds.
        least: u32,
        /// Longest lifetime in seconds.
        most: u32,
    },
}

impl InvalidRecord {
    pub(super) fn annotation(id: &Id, error: &InvalidAnnotation) -> Self {
        Self::Annotation(format!("{} '{}', {error}", id.kind().as_str(), id.identifier()))
    }
}

fn capitalised(id: &Id) -> String {
    let kind = id.kind().as_str();
    let mut text = kind[..1].to_ascii_uppercase();
    text.push_str(&kind[1..]);
    text
}

impl PolicyError {
    /// The error code for the API response.
    pub const fn code(&self) -> PolicyErrorCode {
        match self {
            Self::EmptyText | Self::DeletionInAppend => PolicyErrorCode::ValidationFailed,
            Self::Syntax { .. }
            | Self::Parse { .. }
            | Self::Resolve { .. }
            | Self::NotFound { .. }
            | Self::Invalid { .. } => PolicyErrorCode::PolicyInvalid,
        }
    }

    /// The location, if known. A dry run shows it.
    pub const fn location(&self) -> Option<SourceLocation> {
        match self {
            Self::EmptyText | Self::DeletionInAppend => None,
            Self::Syntax { location: place, .. } | Self::Parse { location: place, .. } => {
                Some(*place)
            }
            Self::Resolve { location: place, .. }
            | Self::NotFound { location: place, .. }
            | Self::Invalid { location: place, .. } => *place,
        }
    }

    /// The location for `innererror` in the response to a real load. Of the errors that Conjur
    /// also returns, only those of the parser have one.
    pub const fn parser_location(&self) -> Option<SourceLocation> {
        match self {
            Self::Syntax { location: place, .. } | Self::Parse { location: place, .. } => {
                Some(*place)
            }
            Self::Invalid { object: InvalidRecord::Annotation(_), location } => *location,
            Self::EmptyText
            | Self::DeletionInAppend
            | Self::Resolve { .. }
            | Self::NotFound { .. }
            | Self::Invalid { .. } => None,
        }
    }

    /// A hint on how to fix the error, for the second line of a dry run's message; may be empty.
    pub fn advice(&self) -> &'static str {
        match self {
            Self::Syntax { message, .. } => syntax_advice(message),
            Self::Parse { rejection, .. } => rejection.advice(),
            Self::Resolve { rejection, .. } => match rejection {
                ResolveRejection::BlankId(_) => {
                    "Each resource must be identified using the 'id' field"
                }
                ResolveRejection::Cycle(..) => "Try redefining one or both.",
                ResolveRejection::InvalidRelative(_)
                | ResolveRejection::IllegalAbsolute(_)
                | ResolveRejection::IllegalAccount { .. }
                | ResolveRejection::Duplicate(_)
                | ResolveRejection::AdminRestriction
                | ResolveRejection::NotARecord(_)
                | ResolveRejection::FolderOfAccount
                | ResolveRejection::InvalidFolder(_)
                | ResolveRejection::InvalidId { .. } => "",
            },
            Self::DeletionInAppend => {
                "To apply !delete, !deny and !revoke, use `conclave policy update` (PATCH)."
            }
            Self::EmptyText | Self::NotFound { .. } | Self::Invalid { .. } => "",
        }
    }
}

impl ParseRejection {
    #[expect(clippy::wildcard_enum_match_arm, reason = "most rejections need no hint")]
    const fn advice(&self) -> &'static str {
        match self {
            Self::UnexpectedScalar => "Please check the syntax for defining a new node.",
            Self::UnknownTag(_) => {
                "The tag must be one of the following: !delete, !deny, !folder, !grant, !group, \
                 !host, !host-factory, !layer, !permit, !policy, !revoke, !user, !variable, \
                 !webservice"
            }
            Self::Cidr(_) => {
                "Make sure your address or range is in the correct format \
                 (e.g. 192.168.1.0 or 192.168.1.0/16)"
            }
            Self::UnexpectedLineBreak(_) => "Only one node can be defined per line.",
            _ => "",
        }
    }
}

fn syntax_advice(message: &str) -> &'static str {
    match message {
        "could not find expected ':' while scanning a simple key" => {
            "This error can occur when you have a missing ':' or missing space after ':'"
        }
        "did not find expected whitespace or line break while scanning a tag" => {
            "Only one node can be defined per line."
        }
        "did not find expected '-' indicator while parsing a block collection" => {
            "This error can occur when you have an indentation problem"
        }
        "block sequence entries are not allowed in this context" => {
            "This error can occur when you have an unnecessary '-' at the beginning of a line"
        }
        "did not find expected ',' or ']' while parsing a flow sequence" => {
            "A list that starts with '[' must end with ']', with ',' between its elements"
        }
        "did not find expected ',' or '}' while parsing a flow mapping" => {
            "A mapping that starts with '{' must end with '}', with ',' between its entries"
        }
        "mapping values are not allowed in this context" => {
            "Check the indentation, and put text that contains ': ' in quotes"
        }
        _ => "",
    }
}
