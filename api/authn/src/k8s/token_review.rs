//! Asks a cluster whether a service account token that it issued is still valid (`TokenReview`).
//! Signature and expiry do not show that the token's pod is gone.

use std::sync::Arc;

use bytes::Bytes;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::into_wiped_bytes;
use conclave_domain::model::annotation;
use conclave_domain::types::id::ResourceId;
use conclave_outbound::client::{OutboundClient, OutboundError};
use http::HeaderValue;
use http::header::CONTENT_TYPE;
use serde::Deserialize;
use serde_json::json;
use tokio::sync::Semaphore;

use super::client::{KubernetesClient, RESPONSE_BYTES_MAX, api_error};
use crate::attempt::{Denied, StatusError};

/// The annotation of a webservice that turns token reviews on, `true` or `false`.
const ANNOTATION: &str = annotation::JWT_TOKEN_REVIEW;

/// Whether the cluster reviews the tokens of a service.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReviewMode {
    Off,
    AfterKeys,
    InsteadOfKeys,
}

const PATH: &str = "/apis/authentication.k8s.io/v1/tokenreviews";
/// Concurrent reviews; further logins get a 503.
const REQUESTS_MAX: usize = 64;
/// An invalid token, for the status check.
const TEST_TOKEN: &str = "conclave-status-check";

/// What a cluster is asked to review.
pub(crate) struct ReviewRequest<'a> {
    /// The token as the client sent it.
    pub(crate) token: &'a str,
    /// The required audiences, separated by commas; `None` for the cluster itself.
    pub(crate) audience: Option<&'a str>,
    /// The token's subject (`sub`).
    pub(crate) subject: &'a str,
}

impl<'a> ReviewRequest<'a> {
    fn audiences(&self) -> Vec<&'a str> {
        self.audience.into_iter().flat_map(|list| list.split(',')).map(str::trim).collect()
    }
}

/// Sends token reviews to clusters.
pub(crate) struct TokenReviewer {
    outbound: Arc<OutboundClient>,
    permits: Semaphore,
}

#[derive(Deserialize)]
struct TokenReview {
    status: TokenReviewStatus,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct TokenReviewStatus {
    authenticated: bool,
    user: TokenReviewUser,
    audiences: Vec<String>,
    error: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct TokenReviewUser {
    username: String,
}

impl TokenReviewer {
    pub(crate) fn new(outbound: Arc<OutboundClient>) -> Self {
        Self { outbound, permits: Semaphore::new(REQUESTS_MAX) }
    }

    /// The part that policy gives to reviews in a service.
    pub(crate) fn mode(
        call: &mut RequestContext,
        webservice: &ResourceId,
    ) -> Result<ReviewMode, Denied> {
        let text = call.with_unauthenticated_view(|view| {
            Ok(view.state.annotation(webservice, ANNOTATION).map(|one| one.value.clone()))
        })?;
        match text.as_deref().map(str::trim) {
            None | Some("false") => Ok(ReviewMode::Off),
            Some("true") => Ok(ReviewMode::AfterKeys),
            Some("only") => Ok(ReviewMode::InsteadOfKeys),
            Some(other) => {
                Err(Denied::new(format!("{ANNOTATION} = {other:?} must be true, false or only")))
            }
        }
    }

    /// Whether policy turns reviews on for a service.
    pub(crate) fn is_enabled(
        call: &mut RequestContext,
        webservice: &ResourceId,
    ) -> Result<bool, Denied> {
        Ok(Self::mode(call, webservice)? != ReviewMode::Off)
    }

    /// Checks that a token is still valid.
    pub(crate) async fn review(
        &self,
        call: &mut RequestContext,
        webservice: &ResourceId,
        question: &ReviewRequest<'_>,
    ) -> Result<(), Denied> {
        let status = self.send(call, webservice, question).await?;
        let refused =
            |reason: String| Err(Denied::new(format!("Kubernetes TokenReview failed: {reason}")));
        if !status.authenticated {
            let reason = if status.error.is_empty() {
                "the token is not authenticated"
            } else {
                &status.error
            };
            return refused(format!("the token is no longer valid: {reason}"));
        }
        if question.subject.is_empty() || status.user.username != question.subject {
            return refused(format!("the token belongs to '{}'", status.user.username));
        }
        // Clusters without support for audiences return none, and have not checked them.
        let audiences = question.audiences();
        if !audiences.is_empty()
            && !status.audiences.iter().any(|one| audiences.contains(&one.as_str()))
        {
            return refused("the token is for another audience".to_owned());
        }
        Ok(())
    }

    /// Checks that the cluster responds and accepts this node's credentials.
    pub(crate) async fn check_access(
        &self,
        call: &mut RequestContext,
        webservice: &ResourceId,
    ) -> Result<(), StatusError> {
        KubernetesClient::read(call, webservice).await?.check_url_is_used()?;
        let nothing = ReviewRequest { token: TEST_TOKEN, audience: None, subject: "" };
        if self.send(call, webservice, &nothing).await?.authenticated {
            let reason = "The Kubernetes TokenReview API accepted an invalid token";
            return Err(Denied::new(reason).into());
        }
        Ok(())
    }

    async fn send(
        &self,
        call: &mut RequestContext,
        webservice: &ResourceId,
        question: &ReviewRequest<'_>,
    ) -> Result<TokenReviewStatus, Denied> {
        let permit = self.permits.try_acquire();
        let _permit = permit.map_err(|_| Denied::overloaded("the Kubernetes TokenReview API"))?;
        let cluster = KubernetesClient::read(call, webservice).await?;
        // Without keys, nothing else would stop a token of this node's cluster at the service of another.
        if Self::mode(call, webservice)? == ReviewMode::InsteadOfKeys {
            cluster.check_url_is_used()?;
        }
        let mut headers = cluster.headers()?;
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        let answer = self
            .outbound
            .request(
                &cluster.target(PATH)?,
                headers,
                Some(request_body(question)),
                Some(&cluster.authorities),
                RESPONSE_BYTES_MAX,
            )
            .await;
        let answer = answer.map_err(|error| api_error(&error))?;
        let review: Result<TokenReview, _> = serde_json::from_slice(&answer);
        let unread = |_| {
            api_error(&OutboundError::InvalidResponse("the response is not a TokenReview object"))
        };
        review.map(|review| review.status).map_err(unread)
    }
}

/// The request body for Kubernetes.
fn request_body(question: &ReviewRequest<'_>) -> Bytes {
    let audiences = question.audiences();
    let text = json!({
        "apiVersion": "authentication.k8s.io/v1",
        "kind": "TokenReview",
        "spec": {"token": question.token, "audiences": audiences},
    });
    into_wiped_bytes(zeroize::Zeroizing::new(text.to_string().into_bytes()))
}
