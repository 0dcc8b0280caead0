//! Second factors. Binary values are in URL-safe base64.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::field::SecretText;

/// The header with a time-based one-time password (TOTP). If it is present, even empty, no code is looked for at the end
/// of the password.
pub const TOTP_HEADER: &str = "x-conclave-totp";

/// The password was correct, and the same request succeeds with a code.
pub const CODE_REQUIRED: &str =
    "A second factor is required. Append the code from your authenticator app to your password";
/// The password was correct, but the user has only passkeys.
pub const PASSKEY_REQUIRED: &str =
    "A passkey is required. Use the web console or `conclave login --browser`";
/// The password was correct, but the user has no factor yet.
pub const ENROLLMENT_REQUIRED: &str = "A second factor is required. Enroll one in the web console, or with `conclave user enroll-totp`";
/// The password was correct, but none of the user's factors can be used.
pub const RESET_REQUIRED: &str = "None of your second factors is available. Ask an administrator to run `conclave user reset-mfa`";
/// The identity provider has authenticated a user who needs a second factor, but is not trusted to ask for one.
pub const PROVIDER_NOT_TRUSTED: &str = "A second factor is required, and this login method does not provide one. Log in with a password, or ask an administrator to set mfa/trusted on the authenticator";
/// The code was wrong.
pub const CODE_INVALID: &str =
    "The code is incorrect. Enter the current six-digit code, and check the clock of your device";
/// The code was correct.
pub const CODE_USED: &str = "This code has already been used. Wait for the next one";
/// The code was not checked.
pub const CODES_BLOCKED: &str =
    "Codes are blocked for 15 minutes after five incorrect ones. Try again later, or use a passkey";
/// The messages of status 401 that follow a correct password.
pub const REFUSALS: [&str; 8] = [
    PROVIDER_NOT_TRUSTED,
    CODE_REQUIRED,
    PASSKEY_REQUIRED,
    ENROLLMENT_REQUIRED,
    RESET_REQUIRED,
    CODE_INVALID,
    CODE_USED,
    CODES_BLOCKED,
];

/// The response to a correct password, if the user must present or wants to enroll a second factor.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct FactorPrompt {
    /// The proof of the password, which the answer must include.
    pub ticket: SecretText,
    /// Whether the answer can be a code.
    pub accepts_totp: bool,
    /// Present if the answer can come from a passkey.
    pub passkey: Option<PasskeyOptions>,
    /// Present if the answer enrolls a new factor.
    pub enrollment: Option<TotpEnrollment>,
}

/// The values for a WebAuthn ceremony.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct PasskeyOptions {
    /// The challenge.
    pub challenge: String,
    /// The relying party ID.
    pub rp_id: String,
    /// The relying party ID of any passkeys that were enrolled before `console.passkey_rp_id` was set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former_rp_id: Option<String>,
    /// The user handle.
    pub user_id: String,
    /// The name under which the authenticator lists the passkey.
    pub user_name: String,
    /// The IDs of the user's existing passkeys.
    pub credential_ids: Vec<String>,
}

/// A new seed for an authenticator app.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct TotpEnrollment {
    /// The `otpauth://` URI.
    pub uri: SecretText,
    /// The same as a QR code without a margin: one line for each row, with `1` for a dark module and `0` for a light one.
    pub qr_code: SecretText,
}

/// A second factor: either a code or an assertion.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FactorAnswer {
    /// The ticket of the prompt.
    pub ticket: SecretText,
    /// The code from an authenticator app.
    pub totp: Option<SecretText>,
    /// The result of `navigator.credentials.get`.
    pub assertion: Option<PasskeyAssertion>,
    /// To enroll the passkey that has made the assertion, the result of `navigator.credentials.create`.
    pub registration: Option<PasskeyRegistration>,
    /// The name of a new factor.
    pub name: Option<String>,
}

/// A signature by a passkey.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct PasskeyAssertion {
    /// The ID of the passkey.
    pub credential_id: String,
    /// The client data, as JSON.
    pub client_data: String,
    /// The authenticator data.
    pub authenticator_data: String,
    /// The signature.
    pub signature: String,
}

/// A new passkey.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct PasskeyRegistration {
    /// The client data, as JSON.
    pub client_data: String,
    /// The attestation object.
    pub attestation_object: String,
}

/// The second factors of a user.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct FactorList {
    /// Whether the user needs a second factor. For another user, groups from an identity provider are not considered.
    pub required: bool,
    /// Whether the user has lost all factors through an undo, and cannot enroll one until they are reset.
    pub needs_reset: bool,
    /// Whether codes are blocked after too many wrong ones.
    pub codes_blocked: bool,
    /// The factors, oldest first.
    pub factors: Vec<ListedFactor>,
}

/// A second factor.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ListedFactor {
    /// Its ID, in hexadecimal.
    pub id: String,
    /// `totp` or `passkey`.
    pub kind: String,
    /// The name that its user has given it.
    pub name: String,
    /// When it was enrolled.
    pub created_at: String,
}
