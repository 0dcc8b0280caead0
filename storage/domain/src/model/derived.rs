//! The list of all derived credentials, and what ends each of them.
//!
//! A derived credential is one that the cluster hands out in exchange for another. The verifier, the rotation of
//! API keys and the recovery from a theft all consult this list, so a new kind starts here.

/// A kind of derived credential.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// The token from a login through Conjur's API.
    AccessToken,
    /// The token from a login through Vault's API, or a child of one.
    VaultToken,
    /// A session of the web console.
    ConsoleSession,
    /// The key that a client stores after a login in the browser, or with a second factor.
    SessionKey,
    /// An invitation to set a user's first password.
    Invitation,
    /// The proof of a correct password, with which a user presents or enrolls a second factor.
    LoginTicket,
    /// A token that enrolls hosts. Its role is the host factory, not its creator.
    HostFactoryToken,
    /// A secret ID with which a host logs in through Vault's AppRole method.
    SecretId,
    /// An ACME binding that a host has created for itself, or whose creator is unknown.
    OwnAcmeBinding,
    /// An ACME account that was registered with such a binding.
    OwnAcmeAccount,
    /// An ACME binding that another role has created for a host. Its role is that host.
    AssignedAcmeBinding,
    /// An ACME account that was registered with such a binding.
    AssignedAcmeAccount,
    /// The join token and certificate of a new node. Its role is the one that requested it, if any.
    Seed,
    /// A temporary database user. If a Vault token has requested it, it also ends with that token.
    Lease,
    /// A certificate that was issued to a role.
    Certificate,
    /// A SPIFFE token, which other services verify.
    JwtSvid,
    /// Temporary credentials for AWS, which AWS verifies.
    AwsCredentials,
}

/// What a derived credential can depend on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Source {
    /// Its role, until that is deleted. The same credentials are refused while it is disabled.
    Role,
    /// The role's API key, until that is replaced.
    ApiKey,
    /// The role's password, until that is replaced or removed.
    Password,
    /// The account's token-signing key, until that is replaced.
    TokenKey,
    /// The cluster's root key, until that is replaced.
    RootKey,
}

impl Source {
    /// All sources.
    pub const ALL: [Self; 5] =
        [Self::Role, Self::ApiKey, Self::Password, Self::TokenKey, Self::RootKey];
}

/// What `keys rotate-all` does about the credentials of a kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Recovery {
    /// It ends them.
    Ended,
    /// They stay valid, and `keys exposed` lists them.
    Listed,
    /// The cluster cannot end them. `keys exposed` lists the key that they were issued with.
    IssuerListed,
}

impl Kind {
    /// All kinds.
    pub const ALL: [Self; 17] = [
        Self::AccessToken,
        Self::VaultToken,
        Self::ConsoleSession,
        Self::SessionKey,
        Self::Invitation,
        Self::LoginTicket,
        Self::HostFactoryToken,
        Self::SecretId,
        Self::OwnAcmeBinding,
        Self::OwnAcmeAccount,
        Self::AssignedAcmeBinding,
        Self::AssignedAcmeAccount,
        Self::Seed,
        Self::Lease,
        Self::Certificate,
        Self::JwtSvid,
        Self::AwsCredentials,
    ];

    /// Whether credentials of this kind stop working when the source is deleted or replaced.
    pub const fn ends_with(self, source: Source) -> bool {
        use Source::{ApiKey, Password, Role, RootKey, TokenKey};
        match self {
            Self::AccessToken => matches!(source, Role | TokenKey),
            Self::VaultToken => matches!(source, Role | ApiKey | TokenKey),
            Self::ConsoleSession | Self::SessionKey | Self::LoginTicket | Self::Invitation => {
                matches!(source, Role | ApiKey | Password | RootKey)
            }
            Self::SecretId | Self::OwnAcmeBinding | Self::OwnAcmeAccount => {
                matches!(source, Role | ApiKey)
            }
            Self::HostFactoryToken
            | Self::AssignedAcmeBinding
            | Self::AssignedAcmeAccount
            | Self::Lease => matches!(source, Role),
            Self::Seed | Self::Certificate | Self::JwtSvid | Self::AwsCredentials => false,
        }
    }

    /// What `keys rotate-all` does about them.
    pub const fn recovery(self) -> Recovery {
        match self {
            Self::AccessToken
            | Self::VaultToken
            | Self::ConsoleSession
            | Self::SessionKey
            | Self::LoginTicket
            | Self::Invitation
            | Self::Seed
            | Self::Lease => Recovery::Ended,
            Self::HostFactoryToken
            | Self::SecretId
            | Self::OwnAcmeBinding
            | Self::OwnAcmeAccount
            | Self::AssignedAcmeBinding
            | Self::AssignedAcmeAccount => Recovery::Listed,
            Self::Certificate | Self::JwtSvid | Self::AwsCredentials => Recovery::IssuerListed,
        }
    }

    /// Whether only hosts can have them.
    pub const fn is_for_hosts(self) -> bool {
        match self {
            Self::SecretId
            | Self::OwnAcmeBinding
            | Self::OwnAcmeAccount
            | Self::AssignedAcmeBinding
            | Self::AssignedAcmeAccount => true,
            Self::AccessToken
            | Self::VaultToken
            | Self::ConsoleSession
            | Self::SessionKey
            | Self::LoginTicket
            | Self::Invitation
            | Self::HostFactoryToken
            | Self::Seed
            | Self::Lease
            | Self::Certificate
            | Self::JwtSvid
            | Self::AwsCredentials => false,
        }
    }

    /// Its name in the plural, for messages.
    pub const fn plural(self) -> &'static str {
        match self {
            Self::AccessToken => "access tokens",
            Self::VaultToken => "Vault tokens",
            Self::ConsoleSession => "console sessions",
            Self::SessionKey => "session keys",
            Self::LoginTicket => "unfinished logins",
            Self::Invitation => "invitations",
            Self::HostFactoryToken => "host factory tokens",
            Self::SecretId => "secret IDs",
            Self::OwnAcmeBinding => "self-created ACME bindings",
            Self::OwnAcmeAccount => "self-created ACME accounts",
            Self::AssignedAcmeBinding => "assigned ACME bindings",
            Self::AssignedAcmeAccount => "assigned ACME accounts",
            Self::Seed => "seeds",
            Self::Lease => "database leases",
            Self::Certificate => "certificates",
            Self::JwtSvid => "JWT-SVIDs",
            Self::AwsCredentials => "AWS credentials",
        }
    }
}
