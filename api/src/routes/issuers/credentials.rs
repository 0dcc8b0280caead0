//! Parses an issuer's credentials: two values, each given literally or by the variable that has it.

use conclave_api_core::error::ApiError;
use conclave_api_core::ports::Cipher;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::secret_value::open_value;
use conclave_api_core::wire::json::SecretJson;
use conclave_domain::access::rbac;
use conclave_domain::types::id::{Id, ResourceKind};
use serde_json::{Map, Value, json};

/// Shortest secret access key.
const SECRET_BYTES_MIN: usize = 40;
/// Longest of either value.
const BYTES_MAX: usize = 128;

/// One of the two values.
struct CredentialField {
    /// Field name for a literal value.
    name: &'static str,
    /// Field name for a reference to a variable.
    reference: &'static str,
    is_valid: fn(&str) -> bool,
    /// Describes the expected format in errors.
    format_hint: &'static str,
}

const FIELDS: [CredentialField; 2] = [
    CredentialField {
        name: "access_key_id",
        reference: "access_key_id_secret_ref",
        is_valid: |text| {
            let fits = |c: char| c.is_ascii_uppercase() || c.is_ascii_digit();
            (16..=BYTES_MAX).contains(&text.len()) && text.chars().all(fits)
        },
        format_hint: "The access key ID must be a valid access key ID consisting of uppercase letters \
         and digits",
    },
    CredentialField {
        name: "secret_access_key",
        reference: "secret_access_key_secret_ref",
        is_valid: |text| {
            let fits = |c: char| c.is_ascii_alphanumeric() || matches!(c, '+' | '/' | '=');
            (SECRET_BYTES_MIN..=BYTES_MAX).contains(&text.len()) && text.chars().all(fits)
        },
        format_hint: "The secret access key must be 40 characters long or longer and contain only \
         letters, digits, + and /",
    },
];

pub(super) fn required_message(name: &str) -> String {
    format!("{name} is a required parameter and must be specified")
}

/// Where the value comes from.
enum CredentialSource<'a> {
    Literal(&'a str),
    Variable(&'a str),
}

/// The checked credentials, without any other fields.
pub(super) struct Credentials {
    /// The document to store.
    pub(super) stored: SecretJson,
    /// The referenced variables.
    variables: Vec<(&'static CredentialField, String)>,
}

impl Credentials {
    /// Parses the credentials in a body.
    pub(super) fn parse(data: &Value) -> Result<Self, ApiError> {
        let Value::Object(data) = data else {
            return Err(unprocessable("the 'data' parameter must be an object"));
        };
        let sources = FIELDS.iter().map(|field| Ok((field, field.source(data)?)));
        let sources = sources.collect::<Result<Vec<_>, ApiError>>()?;
        let mut stored = SecretJson(json!({}));
        let mut variables = Vec::new();
        for (field, source) in sources {
            match source {
                CredentialSource::Literal(text) => {
                    field.check(text)?;
                    stored.0[field.name] = text.into();
                }
                CredentialSource::Variable(id) => {
                    stored.0[field.reference] = json!({"id": id});
                    variables.push((field, id.to_owned()));
                }
            }
        }
        if data.len() > FIELDS.len() {
            return Err(unprocessable(
                "invalid parameter received in data. Only access_key_id and secret_access_key are \
                 allowed",
            ));
        }
        Ok(Self { stored, variables })
    }

    /// Checks the values of the variables. Callers who may not fetch them may not use them for an
    /// issuer either.
    pub(super) async fn check_variables(
        &self,
        call: &mut RequestContext,
        cipher: &Cipher,
    ) -> Result<(), ApiError> {
        for (field, identifier) in &self.variables {
            let none = || {
                unprocessable(format!(
                    "the variable '{identifier}' of '{}' is empty or not found",
                    field.reference
                ))
            };
            let id = Id::new(call.account()?.clone(), ResourceKind::Variable, identifier);
            let id = id.map_err(|_no_id| none())?;
            let value = call
                .check_write(|view, caller| {
                    let permit = rbac::authorize(view.state, caller.as_subject(), "execute", &id);
                    open_value(view, cipher, &permit.map_err(|_denied| none())?, None)?
                        .ok_or_else(none)
                })
                .await?;
            field.check(std::str::from_utf8(value.expose_secret()).unwrap_or_default())?;
        }
        Ok(())
    }
}

impl CredentialField {
    fn source<'a>(&self, data: &'a Map<String, Value>) -> Result<CredentialSource<'a>, ApiError> {
        let Self { name, reference, .. } = self;
        match (data.get(*name), data.get(*reference)) {
            (None, None) => Err(unprocessable(required_message(name))),
            (Some(_), Some(_)) => Err(unprocessable(format!(
                "only one of '{name}' and '{reference}' can be specified"
            ))),
            (Some(Value::String(text)), None) if text.is_empty() => {
                Err(unprocessable(required_message(name)))
            }
            (Some(Value::String(text)), None) => Ok(CredentialSource::Literal(text)),
            (Some(_), None) => {
                Err(unprocessable(format!("the '{name}' parameter must be a string")))
            }
            (None, Some(variable)) => match variable.get("id") {
                Some(Value::String(id)) if !id.is_empty() => Ok(CredentialSource::Variable(id)),
                _ => Err(unprocessable(format!(
                    "the '{reference}' parameter must be an object with the 'id' of a variable"
                ))),
            },
        }
    }

    fn check(&self, text: &str) -> Result<(), ApiError> {
        if (self.is_valid)(text) {
            return Ok(());
        }
        Err(unprocessable(format!(
            "invalid '{}' parameter format. {}",
            self.name, self.format_hint
        )))
    }
}

fn unprocessable(text: impl Into<String>) -> ApiError {
    ApiError::Unprocessable(text.into())
}
