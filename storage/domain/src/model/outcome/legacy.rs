//! The wording of the rejections that entries below the feature level of codes have stored as text.
//!
//! This table is frozen. New wording belongs in [`super::reason`].

/// Each stored phrase with its replacement. Phrases contain spaces, so that they do not match names.
const PHRASES: &[(&str, &str)] = &[
    ("write a duration such as", "specify a duration such as"),
    (", 100 years at most", ", up to 100 years"),
    ("write true or false", "specify true or false"),
    ("write a name such as", "specify a name such as"),
    ("for all below it", "for all its subdomains"),
    ("write ec-p256", "specify ec-p256"),
    ("write outside, or omit it", "specify outside, or remove the annotation"),
    ("write own or shared", "specify own or shared"),
    ("write a URL with http://", "specify an http:// URL"),
    ("write server, client or both", "specify server, client or both"),
    ("write none, or some of", "specify none, or one or more of"),
    ("write some of", "specify one or more of"),
    ("write addresses or networks", "specify IP addresses or CIDR ranges"),
    ("write a SPIFFE id", "specify a SPIFFE ID"),
    ("/*, or have", "/* or contain"),
    (
        "name the variables with the key and with the chain",
        "specify both the private key variable and the certificate chain variable",
    ),
    ("only hosts get certificates", "certificates can be issued only to hosts"),
    ("the id of ", "the ID of "),
    ("gives neither a DNS name nor a SPIFFE id", "cannot be converted to a DNS name or SPIFFE ID"),
    ("is not in force", "is not active"),
    ("has no life", "has an empty validity period"),
    ("has been set since", "was modified during the rotation"),
    ("has that value already", "already has that value"),
    ("the tokens would be expired at once", "the token expiration must be in the future"),
    ("the tokens would be used up at once", "tokens must allow at least one use"),
    ("token would be expired at once", "token expiration must be in the future"),
    ("already: it never falls to", "and cannot be lowered to"),
    (": only the operator may", ": this operation is restricted to the operator"),
    ("may not do this: only the cluster may", "cannot perform this internal cluster operation"),
    (", and this is ", ", but the request came from "),
    ("has node id", "has node ID"),
    ("is no member", "is not a member"),
    ("would be alone, and a follower cannot be", "is a follower and cannot be the only member"),
    ("no load changes the password", "a policy load cannot change the password"),
    ("no load sets the value", "a policy load cannot set the value"),
    ("is of another account than", "is not in the same account as"),
    ("is of another", "belongs to another"),
    ("stays as it is while its account does", "cannot be changed while its account exists"),
    (
        ": declare the host anew, and let its clients keep",
        ", which is the limit: delete and recreate the host, and configure its clients to reuse",
    ),
    (
        "is that of a certificate: make one for the account alone",
        "is already used by a certificate: generate a separate account key",
    ),
    ("an order has 1 to", "an order must have 1 to"),
    ("is still used", "is still in use"),
    ("these are not the names of the host", "the requested names do not match the host"),
    ("must be proven by ACME", "require ACME domain validation"),
    (
        "of this key was revoked as stolen: make a new key",
        "with this key was revoked for key compromise: generate a new key",
    ),
    ("is used by somebody else: make a new one", "is already in use: generate a new key"),
    ("a certificate needs a name", "a certificate requires at least one name"),
    ("is not one that this CA signs", "is not allowed by this CA"),
    ("the names are not those of the order", "the requested names do not match the order"),
    ("the variables beside it", "the certificate's other variables"),
    ("is no name", "is not a valid name"),
    ("needs the names of two services", "requires a source and a destination service"),
    ("certificates of the old ones have ended", "the certificates of the old roots have expired"),
    ("is no reason to revoke a certificate", "is not a valid revocation reason"),
    ("was passed over", "was skipped"),
];

pub(super) fn reword(stored: &str) -> String {
    PHRASES.iter().fold(stored.to_owned(), |text, (phrase, shown)| text.replace(phrase, shown))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_phrase_interferes_with_another() {
        for &(phrase, shown) in PHRASES {
            assert_eq!(reword(phrase), shown);
            assert_eq!(reword(shown), shown);
        }
    }
}
