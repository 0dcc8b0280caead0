//! The listings of S3 and Google Cloud Storage, which share these requests. `object_store` cannot list unfinished
//! uploads, and its listing of objects fails as a whole if a single foreign key is not a valid path, such as `a//b`.

use std::io;
use std::sync::Arc;

use conclave_outbound::aws_xml::{elements, text};
use conclave_outbound::sigv4::encode;
use object_store::client::HttpClient;
use object_store::gcp::GcpCredentialProvider;
use object_store::multipart::MultipartStore;

use crate::cloud::error::describe;
use crate::cloud::transport::fetch;

/// Ends a listing whose pages never do.
const PAGES_MAX: usize = 1000;

pub(super) struct Listings {
    pub(super) uploads: Arc<dyn MultipartStore>,
    pub(super) bucket: String,
    pub(super) client: HttpClient,
    /// The access token, unless the client signs its requests.
    pub(super) token: Option<GcpCredentialProvider>,
}

impl Listings {
    /// The keys of the objects directly below a prefix.
    pub(super) async fn keys(&self, prefix: &str) -> io::Result<Vec<String>> {
        let first = format!("list-type=2&delimiter=%2F&prefix={}", encode(prefix));
        let (mut keys, mut query) = (Vec::new(), first.clone());
        for _ in 0..PAGES_MAX {
            let page = self.get(&query).await?;
            for object in elements(&page, "Contents") {
                keys.push(required(object, "Key")?);
            }
            if required(&page, "IsTruncated")? != "true" {
                return Ok(keys);
            }
            let token = encode(&required(&page, "NextContinuationToken")?);
            query = format!("{first}&continuation-token={token}");
        }
        Err(io::Error::other("too many objects to list; use a separate prefix for backups"))
    }

    /// The keys and IDs of unfinished uploads. One page is enough: the oldest names come first, and the next backup
    /// continues.
    pub(super) async fn unfinished(&self, prefix: &str) -> io::Result<Vec<(String, String)>> {
        let page = self.get(&format!("uploads=&prefix={}", encode(prefix))).await?;
        let uploads = elements(&page, "Upload").into_iter();
        Ok(uploads.filter_map(|upload| text(upload, "Key").zip(text(upload, "UploadId"))).collect())
    }

    async fn get(&self, query: &str) -> io::Result<String> {
        let mut bearer = None;
        if let Some(token) = &self.token {
            let token = token.get_credential().await.map_err(|error| describe(&error))?;
            bearer = Some(format!("Bearer {}", token.bearer));
        }
        let header = bearer.as_deref().map(|bearer| ("authorization", bearer));
        let page = fetch(&self.client, &format!("/{}?{query}", self.bucket), header).await?;
        Ok(String::from_utf8_lossy(&page).into_owned())
    }
}

fn required(xml: &str, name: &str) -> io::Result<String> {
    text(xml, name).ok_or_else(|| {
        io::Error::other(format!("the response has no valid {name} element; check backup.endpoint"))
    })
}
