//! Authorizes the requests to Azure Blob Storage that the library does not send itself.

use async_trait::async_trait;
use object_store::azure::{AzureAuthorizer, AzureCredentialProvider};
use object_store::client::{HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService};

use crate::cloud::error::describe;
use crate::cloud::transport::Transport;

#[derive(Debug)]
pub(super) struct AzureSigner {
    pub(super) transport: Transport,
    pub(super) credentials: AzureCredentialProvider,
    pub(super) account: String,
}

#[async_trait]
impl HttpService for AzureSigner {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let credential = self.credentials.get_credential().await;
        credential
            .and_then(|found| {
                AzureAuthorizer::new(&found, &self.account).try_authorize(&mut request)
            })
            .map_err(|error| HttpError::new(HttpErrorKind::InvalidRequest, describe(&error)))?;
        self.transport.call(request).await
    }
}
