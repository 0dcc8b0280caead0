//! Leases of database users. The ID of a lease contains slashes, and is the rest of a path.
//!
//! | Request | Response |
//! |---|---|
//! | `GET /secrets/{account}/variable/{id}` | `{"id", "ttl", "data"}`, where `id` is that of a new lease |
//! | `GET /leases/{account}?prefix=&variable=&issuer=&limit=&after=` | [`LeaseList`] |
//! | `GET /leases/{account}/{id}` | [`Lease`], or 404 |
//! | `POST /leases/{account}/{id}?increment=SECONDS` | The renewed [`Lease`], or 404 if it cannot be renewed |
//! | `DELETE /leases/{account}/{id}?prefix=true&async=true&forget=true` | [`RevokedLeases`] |
//! | `GET /lease-issuers/{account}` | An array of `issuer_status::IssuerStatus` |
//! | `POST /lease-issuers/{account}/{name}/sweep?all=true` | The result of the sweep |
//!
//! All query parameters are optional. `variable` is an identifier such as `data/dynamic/database/shop-rw`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The lease of a database user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Lease {
    /// The lease ID.
    pub id: String,
    /// The full ID of the dynamic variable.
    pub variable: String,
    /// The name of the issuer.
    pub issuer: String,
    /// The database role that was granted to the user.
    pub database_role: String,
    /// The full ID of the role that requested the lease.
    pub holder: String,
    /// The name of the database user.
    pub username: String,
    /// The state: `creating`, `active` or `revoking`.
    pub state: String,
    /// The time at which the lease was issued.
    pub issued_at: String,
    /// The time of the last renewal, or null if the lease was never renewed.
    pub renewed_at: Option<String>,
    /// The time at which the lease expires unless it is renewed.
    pub expires_at: String,
    /// The time beyond which the lease cannot be renewed.
    pub max_expires_at: String,
    /// The current expiry of the Vault token that requested the lease, if the lease ends with that token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token_expires_at: Option<String>,
    /// The number of seconds until `expires_at`.
    pub ttl: u32,
    /// The number of seconds until `max_expires_at`.
    pub max_ttl: u32,
    /// Whether the lease is active and has not expired.
    pub renewable: bool,
}

/// A page of leases.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LeaseList {
    /// The leases that the caller holds or can manage, sorted by ID.
    pub leases: Vec<Lease>,
    /// The value of `after` for the next page, or null on the last page.
    pub next: Option<String>,
}

/// The result of a revocation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RevokedLeases {
    /// The number of leases that matched the request.
    pub count: usize,
}
