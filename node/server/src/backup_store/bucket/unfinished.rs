//! Lists unfinished uploads, which `object_store` cannot do. S3 and Google Cloud Storage share this request.

use std::io;
use std::sync::Arc;

use conclave_outbound::aws_xml::{elements, text};
use conclave_outbound::sigv4::encode;
use object_store::client::HttpClient;
use object_store::gcp::GcpCredentialProvider;
use object_store::multipart::MultipartStore;

use crate::cloud::error::describe;
use crate::cloud::transport::fetch;

pub(super) struct Unfinished {
    pub(super) uploads: Arc<dyn MultipartStore>,
    pub(super) bucket: String,
    pub(super) client: HttpClient,
    /// The access token, unless the client signs its requests.
    pub(super) token: Option<GcpCredentialProvider>,
}

impl Unfinished {
    /// The keys and IDs. One page is enough: the oldest names come first, and the next backup continues.
    pub(super) async fn list(&self, prefix: &str) -> io::Result<Vec<(String, String)>> {
        let mut bearer = None;
        if let Some(token) = &self.token {
            let token = token.get_credential().await.map_err(|error| describe(&error))?;
            bearer = Some(format!("Bearer {}", token.bearer));
        }
        let url = format!("/{}?uploads=&prefix={}", self.bucket, encode(prefix));
        let header = bearer.as_deref().map(|bearer| ("authorization", bearer));
        let page = fetch(&self.client, &url, header).await?;
        let page = String::from_utf8_lossy(&page);
        let uploads = elements(&page, "Upload").into_iter();
        Ok(uploads.filter_map(|upload| text(upload, "Key").zip(text(upload, "UploadId"))).collect())
    }
}
