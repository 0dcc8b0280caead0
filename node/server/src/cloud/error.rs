//! Describes failed requests. Only the code of an error document is shown, because the rest can quote credentials.

use std::error::Error;
use std::io::{self, ErrorKind};

use conclave_outbound::aws_xml;
use http::StatusCode;
use object_store::RetryError;
use object_store::client::HttpError;

/// Converts an error of the library. The kinds are those of [`rejection`].
pub(crate) fn describe(error: &object_store::Error) -> io::Error {
    let first: &(dyn Error + 'static) = error;
    for cause in std::iter::successors(Some(first), |&cause| cause.source()) {
        if let Some(failed) = cause.downcast_ref::<RetryError>()
            && let Some(status) = failed.status()
        {
            return rejection(status, failed.body().unwrap_or_default());
        }
        if let Some(failed) = cause.downcast_ref::<HttpError>() {
            return no_response(failed);
        }
    }
    let is_missing = matches!(error, object_store::Error::NotFound { .. });
    let kind = if is_missing { ErrorKind::NotFound } else { ErrorKind::Other };
    io::Error::new(kind, first.source().unwrap_or(first).to_string())
}

pub(super) fn no_response(error: &HttpError) -> io::Error {
    io::Error::other(format!("the request failed: {}", error.source().unwrap_or(error)))
}

/// The kind is `NotFound` for a missing object or upload, and `UnexpectedEof` for a range beyond the end.
pub(super) fn rejection(status: StatusCode, body: &str) -> io::Error {
    let in_json = || {
        let document: serde_json::Value = serde_json::from_str(body).ok()?;
        // Those of OAuth, AWS, Google and Azure.
        let places =
            ["/error", "/__type", "/error/status", "/error/innererror/code", "/error/code"];
        let code = places.into_iter().find_map(|place| document.pointer(place)?.as_str())?;
        Some(code.rsplit('#').next()?.to_owned())
    };
    let code = aws_xml::text(body, "Code").or_else(in_json).filter(|code| {
        code.len() <= 64 && code.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
    });
    let code = code.as_deref().unwrap_or("no error code");
    let kind = match code {
        "NoSuchKey" | "NoSuchUpload" | "BlobNotFound" => ErrorKind::NotFound,
        _ if status == StatusCode::RANGE_NOT_SATISFIABLE => ErrorKind::UnexpectedEof,
        _ => ErrorKind::Other,
    };
    let advice = match code {
        "InvalidAccessKeyId"
        | "SignatureDoesNotMatch"
        | "ExpiredToken"
        | "InvalidToken"
        | "AuthenticationFailed"
        | "UnrecognizedClientException"
        | "ExpiredTokenException"
        | "Unauthorized"
        | "UNAUTHENTICATED"
        | "AuthenticationRequired" => "; check the credentials",
        "AccessDenied"
        | "AccessDeniedException"
        | "AuthorizationPermissionMismatch"
        | "Forbidden"
        | "ForbiddenByPolicy"
        | "ForbiddenByRbac"
        | "PERMISSION_DENIED" => "; check the permissions of the credentials",
        "NoSuchBucket" => "; create the bucket or correct its name",
        "ContainerNotFound" => "; create the container or correct its name",
        "NotFoundException" | "KeyNotFound" | "NOT_FOUND" => {
            "; check the name of the key, and that it still exists"
        }
        "DisabledException"
        | "KMSInvalidStateException"
        | "KeyDisabled"
        | "FAILED_PRECONDITION" => {
            "; check that the key and its version are enabled, and are not scheduled for deletion"
        }
        "InvalidSignatureException" => "; check the credentials, the region and the system clock",
        "RequestTimeTooSkewed" => "; check the system clock",
        _ if status.is_redirection() || code == "AuthorizationHeaderMalformed" => {
            "; check the endpoint and the region"
        }
        _ => "",
    };
    let status = status.as_u16();
    io::Error::new(kind, format!("the request failed with status {status} ({code}){advice}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_code_is_shown() {
        for (body, code) in [
            ("<Error><Code>InternalError</Code><Message>AKIA</Message></Error>", "InternalError"),
            (r#"{"error":"invalid_client","error_description":"AKIA"}"#, "invalid_client"),
            (r#"{"__type":"aws.kms#DisabledException","message":"AKIA"}"#, "(DisabledException)"),
            (r#"{"error":{"code":404,"status":"NOT_FOUND","message":"AKIA"}}"#, "NOT_FOUND"),
            (r#"{"error":{"code":"KeyNotFound","message":"AKIA"}}"#, "KeyNotFound"),
            ("<Code>AKIA\n</Code>", "no error code"),
        ] {
            let error = rejection(StatusCode::OK, body).to_string();
            assert!(error.contains(code) && !error.contains("AKIA"), "{error}");
        }
    }

    #[test]
    fn missing_bucket_is_not_a_missing_object() {
        let kind = |body| rejection(StatusCode::NOT_FOUND, body).kind();
        assert_eq!(kind("<Code>NoSuchKey</Code>"), ErrorKind::NotFound);
        assert_eq!(kind("<Code>NoSuchBucket</Code>"), ErrorKind::Other);
    }
}
