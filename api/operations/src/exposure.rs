//! The messages of `conclave cluster keys exposed`, `keys revoke` and `keys dismiss`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

macro_rules! kinds {
    ($($variant:ident $name:literal $remedy:literal,)*) => {
        /// A kind of secret. Kinds are in the order of rotation: each one precedes those that it gives access to.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
        #[schemars(rename = "ExposedKind")]
        pub enum Kind {
            $(#[doc = $name] #[serde(rename = $name)] $variant,)*
        }

        impl Kind {
            /// All kinds, in order.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// Its name on the command line and in JSON.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)* }
            }

            /// The command that replaces or invalidates a secret of this kind.
            pub const fn remedy(self) -> &'static str {
                match self { $(Self::$variant => $remedy,)* }
            }
        }
    };
}

kinds! {
    Admin "admin" "conclave cluster account reset-admin ACCOUNT",
    HostFactoryToken "host-factory-token" "conclave cluster keys revoke host-factory-token --all",
    SecretId "secret-id" "conclave cluster keys revoke secret-id --all",
    AcmeBinding "acme-binding" "conclave cluster keys revoke acme-binding --all",
    AcmeAccount "acme-account" "conclave cluster keys revoke acme-account --all",
    Password "password" "conclave cluster keys revoke password --all",
    TotpSeed "totp-seed" "conclave user reset-mfa ID",
    UserApiKey "user-api-key" "conclave user rotate-api-key ID",
    HostApiKey "host-api-key" "conclave app rotate-api-key ID",
    Issuer "issuer" "PATCH /issuers/ACCOUNT/ID",
    Webhook "webhook" "conclave request webhook create ID",
    VaultCredentials "vault-credentials" "conclave connect ca set-config --config-file FILE",
    Csr "csr" "conclave cluster keys revoke csr --all",
    PreparedRoot "prepared-root" "conclave cluster keys revoke prepared-root --all",
    ClusterCa "cluster-ca" "conclave cluster cert request",
    EdgeCertificate "edge-certificate" "conclave cluster cert import ID --chain FILE --key FILE",
    ServiceRoot "service-root" "conclave cert ca rotate ID",
    ServiceCa "service-ca" "conclave cert ca rotate ID",
    ExternalCa "external-ca" "conclave cert ca request ID",
    VariableCa "variable-ca" "conclave secret set VARIABLE --file FILE",
    MeshCa "mesh-ca" "conclave connect ca rotate",
    DeclaredCertificate "declared-certificate" "conclave cert reissue ID",
    InactiveCaKey "inactive-ca-key" "conclave cluster keys revoke inactive-ca-key --all",
    MeshCertificate "mesh-certificate" "conclave connect ca revoke ID",
    JwtKey "jwt-key" "conclave cluster keys revoke jwt-key --all",
    Variable "variable" "conclave secret set ID",
}

/// Restricts a report.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ExposedFilter")]
pub struct Filter {
    /// Only this kind.
    pub kind: Option<Kind>,
    /// Only this account.
    pub account: Option<String>,
}

/// The exposed secrets that a command applies to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Selection {
    /// Their kind.
    pub kind: Kind,
    /// Their account; required if an ID exists in several.
    pub account: Option<String>,
    /// Their IDs; `None` for all.
    pub ids: Option<Vec<String>>,
}

/// The secrets that must still be rotated.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ExposedReport")]
pub struct Report {
    /// When `keys rotate-all` last ran; `None` if it never has.
    pub since: Option<String>,
    /// The sum of all counts.
    pub total: usize,
    /// The kinds that have exposed secrets, in the order of rotation.
    pub kinds: Vec<Group>,
}

/// The exposed secrets of one kind.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ExposedGroup")]
pub struct Group {
    /// Their kind.
    pub kind: Kind,
    /// Their number, regardless of the limit.
    pub count: usize,
    /// See [`Kind::remedy`].
    pub remedy: String,
    /// The first ones, up to the limit.
    pub items: Vec<Name>,
}

/// Identifies a secret within its kind.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ExposedName")]
pub struct Name {
    /// `None` if it belongs to the cluster.
    pub account: Option<String>,
    /// The ID, as the remedy expects it.
    pub id: String,
}
