//! The table of annotations.

use super::declaration::Bearing::{Access, Login, Neutral};
use super::declaration::Unknown::{Warn, WarnIfSimilar, WarnUnless};
use super::declaration::{Declaration, Namespace, Place};
use super::syntax::Syntax::{self, List, Number, OneOf, OrBlank, Parsed, Text, Trimmed};
use super::value;
use crate::model::pki::kinds::{CertificateUsage, KeyType};
use crate::types::duration;
use crate::types::id::ResourceKind::{
    self, Group, Host, HostFactory, Policy, User, Variable, Webservice,
};

/// Defines a constant for each prefix and name, and [`NAMESPACES`]. No property has a default.
macro_rules! annotations {
    ($(
        $namespace:ident = $prefix:literal, $title:literal,
        unknown($unknown:expr, $assumed:expr), reserved_on_hosts($reserved:expr) {$(
            $(#[doc = $description:literal])+
            $constant:ident = $name:literal, $place:expr, $syntax:expr, $bearing:expr, $level:literal;
        )*}
    )*) => {
        $(
            #[doc = concat!("The prefix `", $prefix, "`.")]
            pub const $namespace: &str = $prefix;
            $(
                $(#[doc = $description])+
                pub const $constant: &str = $name;
            )*
        )*

        /// All of Conclave's prefixes with their annotations. A prefix precedes any shorter one that it begins with.
        pub static NAMESPACES: &[Namespace] = &[$(Namespace {
            prefix: $namespace,
            title: $title,
            unknown: $unknown,
            bearing: $assumed,
            reserved_on_hosts: $reserved,
            declarations: &[$(Declaration {
                name: $constant,
                place: $place,
                syntax: $syntax,
                bearing: $bearing,
                level: $level,
                description: concat!($($description),+).trim_ascii(),
            }),*],
        }),*];
    };
}

const ANY: Place = Place::new(&ResourceKind::RECORDS, "any record");
const AUTHENTICATOR: Place = Place::new(&[Webservice], "an authenticator's webservice");
const GROUP: Place = Place::new(&[Group], "a group");
const HOST: Place = Place::new(&[Host], "a host");
const HOST_FACTORY: Place = Place::new(&[HostFactory], "a host factory");
const HOST_OR_USER: Place = Place::new(&[Host, User], "a host or user");
const ISSUER: Place = Place::new(&[Policy], "an issuer's policy");
const POLICY: Place = Place::new(&[Policy], "a policy");
const SYNC: Place = Place::new(&[Webservice], "a sync profile's webservice");
const USER: Place = Place::new(&[User], "a user");
const USER_OR_GROUP: Place = Place::new(&[User, Group], "a user or group");
const VARIABLE: Place = Place::new(&[Variable], "a variable");

const APPROVALS: Syntax = Number(0, value::APPROVALS_MAX as u32);
const AUTH_PATH: Syntax =
    Parsed("the path between auth/ and /login, such as approle or teams/shop", |text| {
        !text.split('/').any(|segment| matches!(segment, "" | "."))
    });
const AWS_PRINCIPALS: Syntax =
    Parsed("a JSON array of ARNs, each of which can end with *", |text| {
        value::aws_principals(text).is_some()
    });
const CA_KEY_TYPE: Syntax = Parsed("ec-p256, ec-p384 or rsa-3072", |text| {
    List(&KEY_TYPES).accepts(text) && value::words(text).next() != Some("ed25519")
});
const CHALLENGES: Syntax = OneOf(&["http-01", "dns-01", "tls-alpn-01", "none"]);
const CLAIM_VALUES: Syntax =
    Parsed("a JSON array of one or more strings, integers or booleans, or none", |text| {
        text == value::NONE || value::claim_values(text).is_some()
    });
const CONNECT_TYPE: Syntax = Parsed("tls, ssl or plain", |text| {
    let all = ["tls", "starttls", "start_tls", "ssl", "ldaps", "simple_tls", "plain", "none"];
    all.iter().any(|known| known.eq_ignore_ascii_case(text))
});
const DOMAINS: Syntax = Parsed("DNS names", |word| value::dns_pattern(word).is_some());
const DURATION: Syntax = Parsed("a duration such as PT5M", |text| duration::parse(text).is_some());
const FLAG: Syntax = OneOf(&["true", "false"]);
const HTTP_URL: Syntax = Parsed("an http:// URL", |text| text.starts_with("http://"));
const INTERVAL: Syntax = Parsed("a duration such as PT1H", |text| value::interval(text).is_some());
const KEY_TYPES: Syntax =
    Parsed("ec-p256, ec-p384, rsa-2048, rsa-3072, rsa-4096 or ed25519", |word| {
        KeyType::parse(word).is_some()
    });
const LEASE_SECONDS: Syntax = Parsed("a number of seconds from 5 to 2764800", |text| {
    Number(value::LEASE_SECONDS_MIN, value::LEASE_SECONDS_MAX).accepts(text)
});
const LIFETIME: Syntax =
    Parsed("a duration such as P90D, up to 100 years", |text| value::ca_duration(text).is_some());
const MEMBERSHIP_TTL: Syntax =
    Parsed("a duration such as PT4H or 4h", |text| value::membership_ttl(text).is_some());
const NETWORKS: Syntax =
    Parsed("IP addresses or CIDR ranges", |word| value::network(word).is_some());
const PORT: Syntax = Number(1, 65_535);
const ROTATION_INTERVAL: Syntax =
    Parsed("a duration such as PT12H or P1D, up to 10 years", |text| {
        value::rotation_interval(text).is_some()
    });
const SPIFFE_IDS: Syntax = Parsed("SPIFFE IDs", value::is_uri_pattern);
const TOKEN_MAX_TTL: Syntax = Parsed("a number of seconds from 1 to 315360000, or none", |text| {
    text == value::NONE || value::parse_token_ttl(text).is_some()
});
const TOKEN_PERIOD: Syntax = Parsed("a number of seconds from 1 to 2764800, or none", |text| {
    text == value::NONE || value::parse_token_period(text).is_some()
});
const TOKEN_TTL: Syntax = Parsed("a number of seconds from 1 to 315360000", |text| {
    value::parse_token_ttl(text).is_some()
});
const USAGE: Syntax =
    Parsed("server, client or both", |text| CertificateUsage::parse(text).is_some());

// A row has a description, a name, a place, a syntax, a bearing and a feature level.
annotations! {
    DESCRIPTION_PREFIX = "description", "Descriptions",
    unknown(WarnIfSimilar, Neutral), reserved_on_hosts(None) {
        /// The description that the console shows for the record.
        DESCRIPTION = "description", ANY, Text, Neutral, 28;
    }

    CONJUR_PREFIX = "conjur/", "Record attributes",
    unknown(WarnIfSimilar, Neutral), reserved_on_hosts(None) {
        /// The type of the secret, from the attribute `kind`.
        CONJUR_KIND = "conjur/kind", VARIABLE, Text, Neutral, 28;
        /// The `Content-Type` with which the value is returned, from the attribute `mime_type`.
        CONJUR_MIME_TYPE = "conjur/mime_type", VARIABLE, Text, Neutral, 28;
        /// The POSIX user ID, from the attribute `uidnumber`.
        CONJUR_UIDNUMBER = "conjur/uidnumber", USER, Text, Neutral, 28;
        /// The POSIX group ID, from the attribute `gidnumber`.
        CONJUR_GIDNUMBER = "conjur/gidnumber", GROUP, Text, Neutral, 28;
    }

    ACCESS_PREFIX = "access/", "Temporary access",
    unknown(Warn, Access), reserved_on_hosts(None) {
        /// The longest membership that can be requested; without it, the group cannot be requested.
        ACCESS_MAX_TTL = "access/max-ttl", GROUP, Trimmed(&MEMBERSHIP_TTL), Access, 28;
        /// The number of approvals that a request needs (default: 1).
        ACCESS_APPROVALS = "access/approvals", GROUP, Trimmed(&APPROVALS), Access, 28;
    }

    AUTHN_PREFIX = "authn/", "API keys and authenticators",
    unknown(Warn, Login), reserved_on_hosts(Some(28)) {
        /// Asks for an API key as in Conjur, which the operator can require of new hosts, although every host gets a
        /// key.
        AUTHN_API_KEY = "authn/api-key", HOST_OR_USER, FLAG, Neutral, 28;
        /// If `false`, delegates can admit hosts that they do not control, and others can also add such users to admitted
        /// groups (default: `true`).
        AUTHN_REQUIRE_CONSENT = "authn/require-consent", AUTHENTICATOR, FLAG, Login, 28;
        /// The logins, one on each line, that ownership admits although the authenticator is delegated.
        AUTHN_ADMIT_OWNERS = "authn/admit-owners", AUTHENTICATOR, Text, Login, 28;
    }

    HOST_FACTORY_PREFIX = "host-factory/", "Host factories",
    unknown(Warn, Login), reserved_on_hosts(None) {
        /// The privileged annotations that enrolling hosts can set, as a list in which a final `*` matches any text.
        HOST_FACTORY_ALLOWED = "host-factory/allowed-annotations", HOST_FACTORY, Text, Login, 28;
    }

    MFA_PREFIX = "mfa/", "Second factors",
    unknown(Warn, Login), reserved_on_hosts(None) {
        /// Whether the identity provider is trusted to ask for a second factor (default: `false`).
        MFA_TRUSTED = "mfa/trusted", AUTHENTICATOR, FLAG, Login, 28;
    }

    OIDC_PREFIX = "oidc/", "OpenID Connect",
    unknown(WarnIfSimilar, Login), reserved_on_hosts(None) {
        /// The policy in which users are created at their first login; without it, none are created.
        OIDC_CREATE_USERS_IN = "oidc/create-users-in", AUTHENTICATOR, Text, Login, 28;
        /// The claim that identifies a person for good, `none`, or `auto` for `oid` with Microsoft Entra ID and otherwise
        /// `sub` (default: as `auto`, and it must also agree with the user's logins at other services of that issuer).
        OIDC_ID_CLAIM = "oidc/id-claim", AUTHENTICATOR, Text, Login, 28;
    }

    AZURE_PREFIX = "authn-azure/", "Azure",
    unknown(Warn, Login), reserved_on_hosts(Some(28)) {
        /// The expected value of the `oid` claim.
        AZURE_OBJECT_ID = "authn-azure/[SERVICE/]object-id", HOST, Text, Login, 28;
        /// The expected value of the `appid` claim, or of `azp` in version 2 tokens.
        AZURE_APPLICATION_ID = "authn-azure/[SERVICE/]application-id", HOST, Text, Login, 28;
        /// The expected value of the `tid` claim.
        AZURE_TENANT_ID = "authn-azure/[SERVICE/]tenant-id", HOST, Text, Login, 28;
        /// The subscription of the Azure resource.
        AZURE_SUBSCRIPTION_ID = "authn-azure/[SERVICE/]subscription-id", HOST, Text, Login, 28;
        /// The resource group of the Azure resource.
        AZURE_RESOURCE_GROUP = "authn-azure/[SERVICE/]resource-group", HOST, Text, Login, 28;
        /// The name of a user-assigned identity.
        AZURE_USER_ASSIGNED_IDENTITY = "authn-azure/[SERVICE/]user-assigned-identity", HOST, Text, Login, 28;
        /// The object ID of a system-assigned identity, which cannot be combined with `user-assigned-identity`.
        AZURE_SYSTEM_ASSIGNED_IDENTITY = "authn-azure/[SERVICE/]system-assigned-identity",
            HOST, Text, Login, 28;
    }

    CERT_PREFIX = "authn-cert/", "Client certificates",
    unknown(Warn, Login), reserved_on_hosts(Some(28)) {
        /// The expected common name.
        CERT_COMMON_NAME = "authn-cert/SERVICE/common-name", HOST_OR_USER, Text, Login, 28;
        /// The expected DNS subject alternative name.
        CERT_DNS_NAME = "authn-cert/SERVICE/dns-name", HOST_OR_USER, Text, Login, 28;
        /// The expected SPIFFE ID.
        CERT_SPIFFE_ID = "authn-cert/SERVICE/spiffe-id", HOST_OR_USER, Text, Login, 28;
        /// The expected subject, such as `O=Acme, CN=web`.
        CERT_SUBJECT = "authn-cert/SERVICE/subject", HOST_OR_USER, Text, Login, 28;
        /// The expected common name for all services.
        CERT_CN = "authn-cert/cn", HOST_OR_USER, Text, Login, 28;
    }

    IAM_PREFIX = "authn-iam/", "AWS IAM",
    unknown(Warn, Login), reserved_on_hosts(Some(28)) {
        /// The value that clients must sign in the header `X-Vault-AWS-IAM-Server-ID`.
        IAM_SERVER_ID = "authn-iam/server-id", AUTHENTICATOR, Text, Login, 28;
    }

    IAM_MATCH_PREFIX = "authn-iam-match/", "AWS IAM principals",
    unknown(Warn, Login), reserved_on_hosts(Some(28)) {
        /// The AWS principals that can log in as the host (default: the role in the host's ID).
        IAM_PRINCIPALS = "authn-iam-match/SERVICE/principals", HOST, AWS_PRINCIPALS, Login, 28;
    }

    GCP_PREFIX = "authn-gcp/", "Google Cloud",
    unknown(Warn, Login), reserved_on_hosts(Some(28)) {
        /// The project ID, which only Compute Engine tokens contain.
        GCP_PROJECT_ID = "authn-gcp/project-id", HOST, Text, Login, 28;
        /// The unique ID of the service account.
        GCP_SERVICE_ACCOUNT_ID = "authn-gcp/service-account-id", HOST, Text, Login, 28;
        /// The verified email address of the service account.
        GCP_SERVICE_ACCOUNT_EMAIL = "authn-gcp/service-account-email", HOST, Text, Login, 28;
        /// The instance name, which only Compute Engine tokens contain.
        GCP_INSTANCE_NAME = "authn-gcp/instance-name", HOST, Text, Login, 28;
    }

    JWT_PREFIX = "authn-jwt/", "JWT",
    unknown(Warn, Login), reserved_on_hosts(Some(28)) {
        /// Whether Kubernetes reviews each token after its signature is checked or, with `only`, instead (default:
        /// `false`).
        JWT_TOKEN_REVIEW = "authn-jwt/token_review",
            AUTHENTICATOR, Trimmed(&OneOf(&["true", "false", "only"])), Login, 28;
        /// The required value of a claim.
        JWT_CLAIM = "authn-jwt/SERVICE/CLAIM", HOST_OR_USER, Text, Login, 28;
    }

    JWT_MATCH_PREFIX = "authn-jwt-match/", "JWT claim patterns",
    unknown(WarnUnless(value::NONE), Login), reserved_on_hosts(Some(28)) {
        /// The allowed values of a claim, which are matched as in a Vault role.
        JWT_MATCH_CLAIM = "authn-jwt-match/SERVICE/CLAIM", HOST_OR_USER, CLAIM_VALUES, Login, 28;
    }

    K8S_PREFIX = "authn-k8s/", "Kubernetes",
    unknown(Warn, Login), reserved_on_hosts(Some(28)) {
        /// The name of the pod's namespace.
        K8S_NAMESPACE = "authn-k8s/[SERVICE/]namespace", HOST, Text, Login, 28;
        /// The labels that the pod's namespace must have, such as `team=shop,env=prod`.
        K8S_NAMESPACE_SELECTOR = "authn-k8s/[SERVICE/]namespace-label-selector", HOST, Text, Login, 28;
        /// The name of the Deployment that owns the pod.
        K8S_DEPLOYMENT = "authn-k8s/[SERVICE/]deployment", HOST, Text, Login, 28;
        /// The name of the DeploymentConfig that owns the pod.
        K8S_DEPLOYMENT_CONFIG = "authn-k8s/[SERVICE/]deployment-config", HOST, Text, Login, 28;
        /// The name of the StatefulSet that owns the pod.
        K8S_STATEFUL_SET = "authn-k8s/[SERVICE/]stateful-set", HOST, Text, Login, 28;
        /// The name of the pod's service account.
        K8S_SERVICE_ACCOUNT = "authn-k8s/[SERVICE/]service-account", HOST, Text, Login, 28;
        /// The name of the pod.
        K8S_POD = "authn-k8s/[SERVICE/]pod", HOST, Text, Login, 28;
        /// The container that receives the certificate (default: `authenticator`).
        K8S_CONTAINER = "authn-k8s/[SERVICE/]authentication-container-name", HOST, Text, Login, 28;
    }

    KUBERNETES_PREFIX = "kubernetes/", "Kubernetes aliases",
    unknown(WarnIfSimilar, Login), reserved_on_hosts(Some(28)) {
        /// An alias of `authn-k8s/authentication-container-name`.
        KUBERNETES_CONTAINER = "kubernetes/authentication-container-name", HOST, Text, Login, 28;
    }

    AUTHENTICATOR_PREFIX = "authn-", "Other authenticators",
    unknown(Warn, Login), reserved_on_hosts(Some(28)) {}

    LDAP_PREFIX = "ldap-authn/", "LDAP authentication",
    unknown(WarnUnless(""), Login), reserved_on_hosts(None) {
        /// Up to eight server URLs, separated by spaces (default: `LDAP_URI`).
        LDAP_URI = "ldap-authn/uri", AUTHENTICATOR, Text, Login, 28;
        /// The host names of the servers, as an alternative to `uri`.
        LDAP_HOST = "ldap-authn/host", AUTHENTICATOR, Text, Login, 28;
        /// The port of the servers in `host`.
        LDAP_PORT = "ldap-authn/port", AUTHENTICATOR, OrBlank(&PORT), Login, 28;
        /// The encryption for `ldap://` URLs: StartTLS (`tls`, the default), LDAPS (`ssl`) or none (`plain`).
        LDAP_CONNECT_TYPE = "ldap-authn/connect_type", AUTHENTICATOR, OrBlank(&CONNECT_TYPE), Login, 28;
        /// The base DN for user searches, which is required unless `LDAP_BASE` is set.
        LDAP_BASE_DN = "ldap-authn/base_dn", AUTHENTICATOR, Text, Login, 28;
        /// The DN of the account used for searches (default: `LDAP_BINDDN`, otherwise anonymous).
        LDAP_BIND_DN = "ldap-authn/bind_dn", AUTHENTICATOR, Text, Login, 28;
        /// The search filter, in which `%s` is replaced with the login name (default: `LDAP_FILTER`, otherwise
        /// `(&(objectClass=posixAccount)(uid=%s))`).
        LDAP_FILTER_TEMPLATE = "ldap-authn/filter_template", AUTHENTICATOR, Text, Login, 28;
        /// The policy that contains the users (default: `root`).
        LDAP_BRANCH = "ldap-authn/branch", AUTHENTICATOR, Text, Login, 28;
        /// The attribute that contains the Conclave username; without it, the login name is used.
        LDAP_LOGIN_ATTRIBUTE = "ldap-authn/login_attribute", AUTHENTICATOR, Text, Login, 28;
        /// The base DN for group searches; without it, groups are not mapped.
        LDAP_GROUP_BASE_DN = "ldap-authn/group_base_dn", AUTHENTICATOR, Text, Login, 28;
        /// How long a node relies on its last check of a user's entry (default: `PT5M`). If it is set, the owners of
        /// the webservice need an entry too.
        LDAP_API_KEY_RECHECK = "ldap-authn/api_key_recheck", AUTHENTICATOR, DURATION, Login, 28;
        /// The users who are exempt from that check, separated by commas, such as `carol, dave@staff`.
        LDAP_LOCAL_USERS = "ldap-authn/local_users", AUTHENTICATOR, Text, Login, 28;
        /// Whether a user who has been granted `authenticate`, but is not bound, belongs to the `directory` (the default)
        /// or is `local`.
        LDAP_UNBOUND_USERS = "ldap-authn/unbound_users", AUTHENTICATOR, OrBlank(&OneOf(&["directory", "local"])), Login, 28;
        /// Whether users' credentials work while the directory cannot be checked (default: `deny`).
        LDAP_ON_OUTAGE = "ldap-authn/on_outage", AUTHENTICATOR, OrBlank(&OneOf(&["deny", "allow"])), Login, 28;
        /// Whether an account expires on the day in `shadowExpire` (default: `enforce`).
        LDAP_SHADOW_EXPIRE = "ldap-authn/shadow_expire", AUTHENTICATOR, OrBlank(&OneOf(&["enforce", "ignore"])), Login, 28;
        /// The attribute that identifies a user's entry for good, `auto` for the ID that the server assigns, or `none`
        /// (default: the ID that LDAP Sync has recorded, otherwise `auto`).
        LDAP_ID_ATTRIBUTE = "ldap-authn/id_attribute", AUTHENTICATOR, Text, Login, 28;
        /// Whether a mapped group stands for one entry (`id`, the default), or for all with exactly its name (`name`).
        LDAP_GROUP_MATCHING = "ldap-authn/group_matching", AUTHENTICATOR, OrBlank(&OneOf(&["id", "name"])), Login, 28;
        /// The domains, separated by spaces, for which `DOMAIN\user` and `user@DOMAIN` mean `user`.
        LDAP_DOMAINS = "ldap-authn/domains", AUTHENTICATOR, Text, Login, 28;
    }

    SYNC_PREFIX = "ldap-sync/", "LDAP Sync",
    unknown(WarnUnless(""), Login), reserved_on_hosts(None) {
        /// The server URLs as in `ldap-authn/uri`, which are required unless `host` is set.
        SYNC_URI = "ldap-sync/uri", SYNC, Text, Login, 28;
        /// The host names of the servers, as an alternative to `uri`.
        SYNC_HOST = "ldap-sync/host", SYNC, Text, Login, 28;
        /// The port of the servers in `host`.
        SYNC_PORT = "ldap-sync/port", SYNC, OrBlank(&PORT), Login, 28;
        /// The encryption for `ldap://` URLs, as in `ldap-authn/connect_type` (default: `tls`).
        SYNC_CONNECT_TYPE = "ldap-sync/connect_type", SYNC, OrBlank(&CONNECT_TYPE), Login, 28;
        /// The base DN for searches (required).
        SYNC_BASE_DN = "ldap-sync/base_dn", SYNC, Text, Login, 28;
        /// The DN of the account used for searches, which requires the `bind-password` variable (default: anonymous).
        SYNC_BIND_DN = "ldap-sync/bind_dn", SYNC, Text, Login, 28;
        /// The base DN for user searches (default: `base_dn`).
        SYNC_USER_BASE_DN = "ldap-sync/user_base_dn", SYNC, Text, Login, 28;
        /// The base DN for group searches (default: `base_dn`).
        SYNC_GROUP_BASE_DN = "ldap-sync/group_base_dn", SYNC, Text, Access, 28;
        /// The filter that selects users (default: `(objectClass=posixAccount)`).
        SYNC_USER_FILTER = "ldap-sync/user_filter", SYNC, Text, Login, 28;
        /// The filter that selects groups (default: the classes `groupOfNames`, `groupOfUniqueNames` and
        /// `posixGroup`).
        SYNC_GROUP_FILTER = "ldap-sync/group_filter", SYNC, Text, Access, 28;
        /// The attribute that contains the username (default: `uid`).
        SYNC_USER_NAME = "ldap-sync/user_attribute_mapping/name", SYNC, Text, Login, 28;
        /// The attribute for `import_uid_numbers` (default: `uidNumber`).
        SYNC_USER_UID = "ldap-sync/user_attribute_mapping/uid", SYNC, Text, Neutral, 28;
        /// The attribute for `import_public_keys` (default: `sshPublicKey`).
        SYNC_USER_PUBLIC_KEY = "ldap-sync/user_attribute_mapping/public_key", SYNC, Text, Access, 28;
        /// An attribute, such as `mail`, to copy to the user annotation `ldap-sync/NAME`.
        SYNC_USER_MAPPING = "ldap-sync/user_attribute_mapping/NAME", SYNC, Text, Neutral, 28;
        /// The attribute that contains the group name (default: `cn`).
        SYNC_GROUP_NAME = "ldap-sync/group_attribute_mapping/name", SYNC, Text, Access, 28;
        /// The attribute for `import_gid_numbers` (default: `gidNumber`).
        SYNC_GROUP_GID = "ldap-sync/group_attribute_mapping/gid", SYNC, Text, Neutral, 28;
        /// Whether to import the `uidnumber` of users (default: `false`).
        SYNC_IMPORT_UID_NUMBERS = "ldap-sync/import_uid_numbers", SYNC, OrBlank(&FLAG), Neutral, 28;
        /// Whether to import the `gidnumber` of groups (default: `false`).
        SYNC_IMPORT_GID_NUMBERS = "ldap-sync/import_gid_numbers", SYNC, OrBlank(&FLAG), Neutral, 28;
        /// Whether to import the SSH keys of users (default: `false`).
        SYNC_IMPORT_PUBLIC_KEYS = "ldap-sync/import_public_keys", SYNC, OrBlank(&FLAG), Access, 28;
        /// The attribute that identifies an entry for good (default, also for entries without it: `objectGUID`,
        /// `ipaUniqueID`, `nsUniqueId` or `entryUUID`).
        SYNC_ID_ATTRIBUTE = "ldap-sync/id_attribute", SYNC, Text, Login, 28;
        /// Whether an account expires on the day in `shadowExpire` (default: `enforce`).
        SYNC_SHADOW_EXPIRE = "ldap-sync/shadow_expire", SYNC, OrBlank(&OneOf(&["enforce", "ignore"])), Login, 28;
        /// The policy that receives the users and groups (default: `ldap-sync/PROFILE`).
        SYNC_BRANCH = "ldap-sync/branch", SYNC, Text, Login, 28;
        /// The action for entries that were removed from the directory (default: `keep`).
        SYNC_REMOVAL = "ldap-sync/removal", SYNC, OrBlank(&OneOf(&["keep", "disable", "delete"])), Login, 28;
        /// The maximum percentage of users, groups or memberships that one run can remove (default: 10, with
        /// exceptions).
        SYNC_GUARD_PERCENT = "ldap-sync/guard_percent", SYNC, OrBlank(&Number(0, 100)), Access, 28;
        /// The number of entries per page of search results, as in RFC 2696 (default: 500).
        SYNC_PAGE_SIZE = "ldap-sync/page_size", SYNC, OrBlank(&Number(1, 5000)), Neutral, 28;
        /// The interval between runs; without it, no runs are scheduled.
        SYNC_SCHEDULE = "ldap-sync/schedule", SYNC, INTERVAL, Access, 28;
        /// Set by LDAP Sync to the profile that manages the record.
        SYNC_PROFILE = "ldap-sync/profile", USER_OR_GROUP, Text, Login, 28;
        /// Set by LDAP Sync to the directory that the record came from.
        SYNC_SOURCE = "ldap-sync/source", USER_OR_GROUP, Text, Neutral, 28;
        /// Set by LDAP Sync to the DN of the directory entry.
        SYNC_UPSTREAM_DN = "ldap-sync/upstream-dn", USER_OR_GROUP, Text, Neutral, 28;
        /// Set by LDAP Sync to the stable ID of the directory entry, or to `none` if it has never seen that ID.
        SYNC_UPSTREAM_ID = "ldap-sync/upstream-id", USER_OR_GROUP, Text, Login, 28;
        /// Set by LDAP Sync to the current name of an entry that has been renamed.
        SYNC_UPSTREAM_NAME = "ldap-sync/upstream-name", USER_OR_GROUP, Text, Login, 28;
        /// Whether the users who have this group as their primary group are added to it (default: `true`).
        SYNC_PRIMARY_MEMBERS = "ldap-sync/primary-members", GROUP, FLAG, Access, 28;
        /// Set by LDAP Sync when it disables the record or enables it again.
        SYNC_DISABLED = "ldap-sync/disabled", USER_OR_GROUP, FLAG, Login, 28;
        /// Set by LDAP Sync to the address restrictions that a disabled user gets back.
        SYNC_RESTRICTED_TO = "ldap-sync/restricted-to", USER, Text, Login, 28;
        /// Set by LDAP Sync to the value of the attribute in `user_attribute_mapping/NAME`.
        SYNC_ATTRIBUTE = "ldap-sync/NAME", USER, Text, Neutral, 28;
    }

    VAULT_PREFIX = "vault/", "Vault clients",
    unknown(Warn, Login), reserved_on_hosts(Some(28)) {
        /// The AppRole role ID for the host's secret IDs (default: the host's login).
        VAULT_ROLE_ID = "vault/role-id", HOST, Text, Login, 28;
        /// The only AppRole path at which the host's secret IDs are accepted.
        VAULT_AUTH_PATH = "vault/auth-path", HOST, AUTH_PATH, Login, 28;
        /// The TTL of the role's Vault tokens (default: the setting `vault.token_ttl`).
        VAULT_TOKEN_TTL = "vault/token-ttl", HOST_OR_USER, TOKEN_TTL, Login, 28;
        /// How long after the login a Vault token expires at the latest, however often it is renewed.
        VAULT_TOKEN_MAX_TTL = "vault/token-max-ttl", HOST_OR_USER, TOKEN_MAX_TTL, Login, 28;
        /// Makes the role's Vault tokens periodic.
        VAULT_TOKEN_PERIOD = "vault/token-period", HOST_OR_USER, TOKEN_PERIOD, Login, 28;
        /// The role for JWT logins that do not name one.
        VAULT_DEFAULT_ROLE = "vault/default-role", AUTHENTICATOR, Text, Login, 28;
        /// Custom metadata that was imported from Vault.
        VAULT_METADATA = "vault/NAME", VARIABLE, Text, Neutral, 28;
    }

    KV_PREFIX = "kv/", "Key-value mounts",
    unknown(Warn, Access), reserved_on_hosts(None) {
        /// Makes the policy a key-value mount with this version of Vault's API.
        KV_VERSION = "kv/version", POLICY, OneOf(&["1", "2"]), Access, 28;
        /// Makes the mount delete and undelete single versions as Vault does.
        KV_DELETION = "kv/deletion", POLICY, OneOf(&["vault"]), Access, 28;
    }

    ROTATION_PREFIX = "rotation/", "Password rotation",
    unknown(Warn, Access), reserved_on_hosts(None) {
        /// The type of password to rotate, where `mysql/password` includes MariaDB (required).
        ROTATION_ROTATOR = "rotation/rotator",
            VARIABLE, OneOf(&["postgresql/password", "mysql/password"]), Access, 28;
        /// The interval between rotations (required).
        ROTATION_TTL = "rotation/ttl", VARIABLE, ROTATION_INTERVAL, Access, 28;
        /// Whether rotation alternates between two users (default: `false`).
        ROTATION_ALTERNATE = "rotation/alternate", VARIABLE, FLAG, Access, 28;
        /// The length of PostgreSQL passwords (default: 20).
        ROTATION_POSTGRESQL_LENGTH = "rotation/postgresql/password/length",
            VARIABLE, Number(16, 256), Neutral, 28;
        /// The length of MySQL and MariaDB passwords (default: 20).
        ROTATION_MYSQL_LENGTH = "rotation/mysql/password/length", VARIABLE, Number(16, 256), Neutral, 28;
    }

    ISSUER_PREFIX = "issuer/", "Database issuers",
    unknown(Warn, Access), reserved_on_hosts(None) {
        /// The type of the database server (required).
        ISSUER_TYPE = "issuer/type", ISSUER, OneOf(&["postgresql", "mysql"]), Access, 28;
        /// The database roles that variables can request, separated by spaces or commas (required).
        ISSUER_ROLES = "issuer/roles", ISSUER, Text, Access, 28;
        /// Whether to grant roles that can store code, such as triggers.
        ISSUER_ALLOW_STORED_CODE = "issuer/allow-stored-code", ISSUER, FLAG, Access, 28;
    }

    DYNAMIC_PREFIX = "dynamic/", "Dynamic secrets",
    unknown(Warn, Access), reserved_on_hosts(None) {
        /// The name of the issuer (required).
        DYNAMIC_ISSUER = "dynamic/issuer", VARIABLE, Text, Access, 28;
        /// The TTL in seconds of a new or renewed lease (default: 3600, or `dynamic/max-ttl` if that is lower), or of
        /// AWS credentials (default: 900).
        DYNAMIC_TTL = "dynamic/ttl", VARIABLE, LEASE_SECONDS, Access, 28;
        /// For databases, the role to grant, which must be listed in `issuer/roles` (required).
        DYNAMIC_ROLE = "dynamic/role", VARIABLE, Text, Access, 28;
        /// For databases, the maximum lifetime of a lease in seconds, which is at least `dynamic/ttl` (default:
        /// 86400, or `dynamic/ttl` if that is higher).
        DYNAMIC_MAX_TTL = "dynamic/max-ttl", VARIABLE, LEASE_SECONDS, Access, 28;
        /// For databases, the maximum number of leases in any state (default: 500).
        DYNAMIC_MAX_LEASES = "dynamic/max-leases", VARIABLE, Number(1, value::LEASES_MAX), Access, 28;
        /// For AWS, the STS operation (default: `assume-role`).
        DYNAMIC_METHOD = "dynamic/method", VARIABLE, OneOf(&["assume-role", "federation-token"]), Access, 28;
        /// For AWS, the ARN of the IAM role, which `assume-role` requires and `federation-token` does not use.
        DYNAMIC_ROLE_ARN = "dynamic/role-arn", VARIABLE, Text, Access, 28;
        /// For AWS, the region of the STS endpoint (default: `us-east-1`).
        DYNAMIC_REGION = "dynamic/region", VARIABLE, Text, Neutral, 28;
        /// For AWS, an IAM policy in JSON format that restricts the credentials.
        DYNAMIC_INLINE_POLICY = "dynamic/inline-policy", VARIABLE, Text, Access, 28;
    }

    CA_PREFIX = "ca/", "Certificate authorities",
    unknown(Warn, Access), reserved_on_hosts(Some(28)) {
        /// The root that signs the CA (default: `shared`).
        CA_ROOT = "ca/root", Place::CA, OrBlank(&OneOf(&["own", "shared"])), Access, 28;
        /// The CA's key type (default: `ec-p256`).
        CA_KEY = "ca/key", Place::CA, CA_KEY_TYPE, Neutral, 28;
        /// The name constraints; if they are set, DNS names must be within these domains, and IP addresses are not
        /// allowed.
        CA_NAMES = "ca/names", Place::CA, List(&DOMAINS), Access, 28;
        /// The maximum TTL of all certificates; if a profile has a different maximum, the shorter one applies.
        CA_MAX_TTL = "ca/max_ttl", Place::CA, OrBlank(&LIFETIME), Access, 28;
        /// The base URL at which clients can download CRLs.
        CA_PUBLIC_URL = "ca/public-url", Place::CA, OrBlank(&HTTP_URL), Access, 28;
        /// How often other trust domains should fetch the SPIFFE bundle (default: `PT5M`).
        CA_REFRESH_HINT = "ca/refresh-hint", Place::CA, OrBlank(&LIFETIME), Neutral, 28;
        /// The retention period for expired certificates and for the keys of a removed CA (default: `P30D`).
        CA_KEEP = "ca/keep", Place::CA, OrBlank(&LIFETIME), Neutral, 28;
        /// The ID of the variable that contains an existing CA key, as in Conjur.
        CA_PRIVATE_KEY = "ca/private-key", Place::CA, Text, Access, 28;
        /// The ID of the variable that contains the password of `ca/private-key`, if it has one.
        CA_PRIVATE_KEY_PASSWORD = "ca/private-key-password", Place::CA, Text, Access, 28;
        /// The ID of the variable that contains the chain of `ca/private-key`.
        CA_CERTIFICATE_CHAIN = "ca/certificate-chain", Place::CA, Text, Access, 28;
        /// Has an external CA sign this CA.
        CA_SIGNED_BY = "ca/signed-by", Place::CA, OrBlank(&OneOf(&["outside"])), Access, 28;
        /// The allowed DNS names, where `db.corp.example` matches one name and `.corp.example` matches all
        /// subdomains.
        PROFILE_DNS = "ca/dns", Place::PROFILE, List(&DOMAINS), Access, 28;
        /// The allowed IP addresses.
        PROFILE_IP = "ca/ip", Place::PROFILE, List(&NETWORKS), Access, 28;
        /// The allowed SPIFFE IDs, where `{host}` is replaced with the host ID and a trailing `/*` matches any
        /// subpath.
        PROFILE_URI = "ca/uri", Place::PROFILE, List(&SPIFFE_IDS), Access, 28;
        /// Whether wildcard names such as `*.corp.example` are allowed (default: `false`).
        PROFILE_WILDCARDS = "ca/wildcards", Place::PROFILE, OrBlank(&FLAG), Access, 28;
        /// Whether each requested name must also appear in the host's `ca/names` annotation (default: `false`).
        PROFILE_OWN_NAMES = "ca/own-names", Place::PROFILE, OrBlank(&FLAG), Access, 28;
        /// The extended key usage (default: `server`, or `both` if the profile allows only SPIFFE IDs).
        PROFILE_USAGE = "ca/usage", Place::PROFILE, OrBlank(&USAGE), Access, 28;
        /// The TTL if a request specifies none (default: `P90D`, or `PT1H` if the profile allows only SPIFFE IDs).
        PROFILE_TTL = "ca/ttl", Place::PROFILE, OrBlank(&LIFETIME), Access, 28;
        /// The maximum TTL (default: `P825D`).
        PROFILE_MAX_TTL = "ca/max_ttl", Place::PROFILE, OrBlank(&LIFETIME), Access, 28;
        /// The allowed key types, where RSA sizes are minimums (default: all except Ed25519).
        PROFILE_KEYS = "ca/keys", Place::PROFILE, List(&KEY_TYPES), Access, 28;
        /// The ACME challenge types for domain validation (default: `none`).
        PROFILE_CHALLENGE = "ca/challenge", Place::PROFILE, List(&CHALLENGES), Access, 28;
        /// The names that the host can request from a profile with `ca/own-names`.
        CA_HOST_NAMES = "ca/names", HOST, Text, Login, 28;
    }

    CERTIFICATE_PREFIX = "certificate/", "Declared certificates",
    unknown(Warn, Access), reserved_on_hosts(None) {
        /// The CA and profile, in the form `CA/PROFILE` (required).
        CERTIFICATE_PROFILE = "certificate/profile", POLICY, Text, Access, 28;
        /// DNS names, IP addresses and at most one SPIFFE ID, separated by spaces (required).
        CERTIFICATE_NAMES = "certificate/names", POLICY, Text, Access, 28;
        /// The extended key usage, which must match the profile's `ca/usage` unless that is `both` (default: the
        /// profile's).
        CERTIFICATE_USAGE = "certificate/usage", POLICY, OrBlank(&USAGE), Access, 28;
        /// The lifetime, which is capped at the `ca/max_ttl` of both the profile and the CA (default: the profile's
        /// `ca/ttl`).
        CERTIFICATE_TTL = "certificate/ttl", POLICY, OrBlank(&LIFETIME), Access, 28;
        /// An alias of `certificate/ttl`.
        CERTIFICATE_LIFE = "certificate/life", POLICY, OrBlank(&LIFETIME), Access, 28;
        /// How long before expiry the certificate is renewed, which must be shorter than the lifetime and is capped
        /// at 90% of it (default: one third).
        CERTIFICATE_RENEW = "certificate/renew", POLICY, OrBlank(&LIFETIME), Neutral, 28;
    }

    PAUSED_PREFIX = "paused/", "Imports",
    unknown(WarnIfSimilar, Neutral), reserved_on_hosts(None) {
        /// Set by an import in place of `rotation/rotator`, until the job is activated.
        PAUSED_ROTATOR = "paused/rotation/rotator", VARIABLE, Text, Neutral, 28;
        /// Set by an import in place of `ldap-sync/schedule`, until the job is activated.
        PAUSED_SYNC_SCHEDULE = "paused/ldap-sync/schedule", SYNC, Text, Neutral, 28;
    }

    CONSOLE_PREFIX = "console/", "Console",
    unknown(WarnIfSimilar, Neutral), reserved_on_hosts(None) {
        /// Set by the console to record whether the setup of a directory was finished.
        CONSOLE_SETUP = "console/setup", SYNC, OneOf(&["incomplete", "complete"]), Neutral, 28;
        /// Set by the console to the type of directory that was selected.
        CONSOLE_PRESET = "console/preset", SYNC, Text, Neutral, 28;
    }
}
