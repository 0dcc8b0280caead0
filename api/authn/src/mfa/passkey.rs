//! Verifies the registrations and assertions of passkeys (Web Authentication, sections 7.1 and 7.2). No attestation is
//! requested, so none is verified. The signature counter is ignored, because synchronized passkeys report zero.

use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_ASN1, ED25519, RSA_PKCS1_2048_8192_SHA256, RsaPublicKeyComponents,
    UnparsedPublicKey,
};
use conclave_api_core::settings::ConsoleSettings;
use conclave_api_core::wire::base64;
use conclave_api_types::mfa::{PasskeyAssertion, PasskeyRegistration};
use conclave_domain::model::factor::FactorKind;
use conclave_domain::types::digest::sha256;
use coset::cbor::de::from_reader;
use coset::cbor::value::Value;
use coset::iana::{Algorithm, Ec2KeyParameter, OkpKeyParameter, RsaKeyParameter};
use coset::{CborSerializable, CoseKey, Label, RegisteredLabelWithPrivate};
use serde::Deserialize;

const USER_PRESENT: u8 = 1;
const HAS_CREDENTIAL: u8 = 1 << 6;
/// The hash of the relying party ID, the flags and the counter.
const HEADER_BYTES: usize = 37;
const AAGUID_BYTES: usize = 16;
const CREDENTIAL_ID_BYTES_MAX: usize = 1023;
/// Enough for RSA with 8,192 bits.
const KEY_BYTES_MAX: usize = 1100;
const MALFORMED: &str = "the response of the passkey is malformed";

/// Why a passkey is refused.
pub type Refusal = &'static str;

/// What a response must have been made for.
pub struct Ceremony<'a> {
    /// The origins and the relying party.
    pub settings: &'a ConsoleSettings,
    /// The challenge.
    pub challenge: [u8; 32],
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ClientData {
    r#type: String,
    challenge: String,
    origin: String,
    #[serde(default)]
    cross_origin: bool,
}

impl Ceremony<'_> {
    /// The passkey that a registration describes. Only an assertion shows that it works.
    pub fn register(&self, registration: &PasskeyRegistration) -> Result<FactorKind, Refusal> {
        let object = decode(&registration.attestation_object)?;
        let object: Value = from_reader(object.as_slice()).map_err(|_not_cbor| MALFORMED)?;
        let mut fields = object.as_map().into_iter().flatten();
        let data = fields.find(|(name, _)| name.as_text() == Some("authData"));
        let data = data.and_then(|(_, value)| value.as_bytes()).ok_or(MALFORMED)?;
        let flags = self.check("webauthn.create", &decode(&registration.client_data)?, data)?;
        credential(data).filter(|_| flags & HAS_CREDENTIAL != 0).ok_or(MALFORMED)
    }

    /// The passkey that has made an assertion, among some factors.
    pub fn verify<'a>(
        &self,
        assertion: &PasskeyAssertion,
        mut factors: impl Iterator<Item = &'a FactorKind>,
    ) -> Result<&'a [u8], Refusal> {
        let named = decode(&assertion.credential_id)?;
        let found = factors.find_map(|factor| match factor {
            FactorKind::Passkey { credential_id, public_key } if *credential_id == named => {
                Some((credential_id, public_key))
            }
            FactorKind::Passkey { .. } | FactorKind::Totp(_) => None,
        });
        let (credential_id, public_key) =
            found.ok_or("the passkey does not belong to this user")?;
        let (client, data) =
            (decode(&assertion.client_data)?, decode(&assertion.authenticator_data)?);
        self.check("webauthn.get", &client, &data)?;
        let message = [data.as_slice(), &sha256(&client)].concat();
        verify_signature(public_key, &message, &decode(&assertion.signature)?)
            .ok_or("the signature of the passkey is invalid, or its algorithm is not ES256, EdDSA or RS256")?;
        Ok(credential_id)
    }

    /// Checks what both ceremonies have in common, and returns the flags.
    fn check(&self, r#type: &str, client: &[u8], data: &[u8]) -> Result<u8, Refusal> {
        let client: ClientData = serde_json::from_slice(client).map_err(|_not_json| MALFORMED)?;
        let header =
            data.get(..HEADER_BYTES).filter(|_| client.r#type == r#type).ok_or(MALFORMED)?;
        if decode(&client.challenge)? != self.challenge {
            return Err("the passkey has answered another challenge");
        }
        if client.cross_origin || !self.settings.passkey_origins.contains(&client.origin) {
            return Err("the address of this page is not in the setting console.passkey_origins");
        }
        let ids = [self.settings.relying_party(), self.settings.former_relying_party()];
        if ids.into_iter().flatten().all(|id| sha256(id.as_bytes()) != header[..32]) {
            return Err("the passkey belongs to another domain");
        }
        Some(header[32]).filter(|flags| flags & USER_PRESENT != 0).ok_or("the user was not present")
    }
}

fn decode(text: &str) -> Result<Vec<u8>, Refusal> {
    base64::decode_url(text).ok_or(MALFORMED)
}

/// The attested credential data. Extensions can follow the key, so only its encoding says where it ends.
fn credential(data: &[u8]) -> Option<FactorKind> {
    let (length, rest) = data.get(HEADER_BYTES + AAGUID_BYTES..)?.split_first_chunk()?;
    let (id, key) = rest.split_at_checked(u16::from_be_bytes(*length).into())?;
    let mut extensions = key;
    let _key: Value = from_reader(&mut extensions).ok()?;
    let key = &key[..key.len() - extensions.len()];
    let fits = (1..=CREDENTIAL_ID_BYTES_MAX).contains(&id.len()) && key.len() <= KEY_BYTES_MAX;
    fits.then(|| FactorKind::Passkey { credential_id: id.to_vec(), public_key: key.to_vec() })
}

fn verify_signature(public_key: &[u8], message: &[u8], signature: &[u8]) -> Option<()> {
    let key = CoseKey::from_slice(public_key).ok()?;
    let parameter = |label: i64| {
        let (_, value) = key.params.iter().find(|(name, _)| *name == Label::Int(label))?;
        value.as_bytes().map(Vec::as_slice)
    };
    let Some(RegisteredLabelWithPrivate::Assigned(algorithm)) = key.alg else { return None };
    let verdict = if algorithm == Algorithm::ES256 {
        let [x, y] = [Ec2KeyParameter::X, Ec2KeyParameter::Y].map(|name| parameter(name as i64));
        let point = [&[4][..], x?, y?].concat();
        UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, point).verify(message, signature)
    } else if algorithm == Algorithm::EdDSA {
        UnparsedPublicKey::new(&ED25519, parameter(OkpKeyParameter::X as i64)?)
            .verify(message, signature)
    } else if algorithm == Algorithm::RS256 {
        let [n, e] = [RsaKeyParameter::N, RsaKeyParameter::E].map(|name| parameter(name as i64));
        RsaPublicKeyComponents { n: n?, e: e? }.verify(
            &RSA_PKCS1_2048_8192_SHA256,
            message,
            signature,
        )
    } else {
        return None;
    };
    verdict.ok()
}
