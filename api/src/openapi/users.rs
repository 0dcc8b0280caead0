//! Describes the routes for users who join and leave, and for their session keys and second factors.

use conclave_api_types::authn::{IssuedSessionKey, LoginCode};
use conclave_api_types::mfa::{FactorAnswer, FactorList, FactorPrompt};
use conclave_api_types::review::ReviewPage;
use conclave_api_types::users::{
    InvitationAcceptance, InvitedUser, IssuedInvitation, OffboardingPage, UserChange, UserStatus,
};

use super::operation::BodyType::Empty;
use super::operation::ParameterType::{Number, Text};
use super::operation::{Operation, json, operation};

pub(super) fn operations() -> Vec<Operation> {
    let accept = |name, about| {
        operation(name, about)
            .accepts(json::<InvitationAcceptance>(), "The invitation and the password")
            .responds(200, json::<InvitedUser>(), "The password is set")
            .responds(401, Empty, "The invitation is invalid, has expired, or has been used")
            .errors([422])
    };
    vec![
        operation(
            "session_keys.create",
            "Exchange the code of a login in the web console for a session key",
        )
        .accepts(json::<LoginCode>(), "The code and its verifier")
        .responds(200, json::<IssuedSessionKey>(), "The session key")
        .responds(401, Empty, "The code is invalid or has expired")
        .errors([422, 502, 504]),
        operation(
            "session_keys.revoke",
            "Revoke the session key that is the password of Basic authentication",
        )
        .responds(204, Empty, "The key and its access tokens are revoked, or have expired")
        .responds(401, Empty, "The key is invalid"),
        operation(
            "enrollments.begin",
            "Log in with Basic authentication to enroll a second factor",
        )
        .query("ldap", Text, "The service ID of the LDAP authenticator that checks the password")
        .responds(200, json::<FactorPrompt>(), "The ticket, and the seed for an authenticator app")
        .responds(401, Empty, "The password is wrong")
        .errors([401, 403, 422, 429, 502, 504]),
        operation("enrollments.finish", "Enroll a second factor by using it for the first time")
            .accepts(json::<FactorAnswer>(), "The ticket and the first code")
            .responds(200, json::<IssuedSessionKey>(), "A session key")
            .responds(401, Empty, "The ticket is invalid or has expired")
            .errors([401, 422, 502, 504]),
        operation("users.factors", "List the second factors of a user")
            .responds(200, json::<FactorList>(), "The factors")
            .errors([404]),
        operation(
            "users.remove_factors",
            "Remove the second factors of a user, and end their sessions",
        )
        .query("factor", Text, "Only this factor. It requires the user's own console session")
        .responds(204, Empty, "The factors are removed")
        .errors([403, 404, 422]),
        operation("users.change", "Disable or enable a user")
            .accepts(json::<UserChange>(), "The new state")
            .responds(200, json::<UserStatus>(), "The state of the user")
            .errors([403, 404, 422]),
        operation("hosts.change", "Disable or enable a host")
            .accepts(json::<UserChange>(), "The new state")
            .responds(200, json::<UserStatus>(), "The state of the host")
            .errors([403, 404, 422]),
        operation("users.invite", "Invite a user to set a first password, and replace the API key")
            .query(
                "reset_password",
                Text,
                "If true, remove the password of a user who already has one",
            )
            .responds(200, json::<IssuedInvitation>(), "The invitation")
            .errors([403, 404, 422]),
        accept("invitations.accept", "Set a first password with an invitation"),
        accept("console.accept_invitation", "Set a first password in the web console"),
        operation(
            "audit.offboarding",
            "List the secrets that a user has seen and that have not changed since",
        )
        .query("before", Number, "The value of `next` from the previous page")
        .responds(200, json::<OffboardingPage>(), "One page, from the newest records to the oldest")
        .errors([403, 404, 422]),
        operation(
            "audit.review",
            "List all users and hosts with the permits that they have not used",
        )
        .query("unused_for", Number, "The period in seconds, up to 10 years. Defaults to 90 days")
        .query("cursor", Text, "The value of `next` from the previous page")
        .responds(200, json::<ReviewPage>(), "One page. Continue until `next` is null")
        .errors([403, 404, 422]),
    ]
}
