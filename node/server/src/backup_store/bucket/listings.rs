//! Lists the content of a bucket. `object_store` cannot list unfinished uploads, and its listing of objects fails as
//! a whole if a single foreign key is not a valid path, such as `a//b`.

use std::io;
use std::sync::Arc;

use conclave_outbound::aws_xml::{elements, text};
use conclave_outbound::sigv4::encode;
use object_store::client::HttpClient;
use object_store::gcp::GcpCredentialProvider;
use object_store::multipart::MultipartStore;

use crate::cloud::error::describe;
use crate::cloud::transport::{RETRY, fetch};

/// Ends a listing whose pages never do.
const PAGES_MAX: usize = 1000;

pub(super) enum Protocol {
    /// Google Cloud Storage has the same listings.
    S3 { uploads: Arc<dyn MultipartStore> },
    /// Azure discards unfinished uploads by itself.
    Azure,
}

pub(super) struct Listings {
    pub(super) protocol: Protocol,
    /// The URL of the bucket.
    pub(super) url: String,
    pub(super) client: HttpClient,
    /// The access token, unless the client signs its requests.
    pub(super) token: Option<GcpCredentialProvider>,
}

struct Page {
    keys: Vec<String>,
    /// The query parameter that selects the next page.
    next: Option<String>,
}

impl Listings {
    /// The keys of the objects directly below a prefix.
    pub(super) async fn keys(&self, prefix: &str) -> io::Result<Vec<String>> {
        let operation = match self.protocol {
            Protocol::S3 { .. } => "list-type=2",
            Protocol::Azure => "restype=container&comp=list",
        };
        let first = match prefix {
            "" => format!("{operation}&delimiter=%2F"),
            _ => format!("{operation}&delimiter=%2F&prefix={}", encode(prefix)),
        };
        let (mut keys, mut query) = (Vec::new(), first.clone());
        for _ in 0..PAGES_MAX {
            let xml = self.get(&query).await?;
            let page = match self.protocol {
                Protocol::S3 { .. } => s3_page(&xml)?,
                Protocol::Azure => azure_page(&xml)?,
            };
            keys.extend(page.keys);
            let Some(next) = page.next else { return Ok(keys) };
            query = format!("{first}&{next}");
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
        let page = fetch(&self.client, &format!("{}?{query}", self.url), header, &RETRY).await?;
        Ok(String::from_utf8_lossy(&page).into_owned())
    }
}

fn s3_page(xml: &str) -> io::Result<Page> {
    let keys = elements(xml, "Contents").into_iter().map(|object| required(object, "Key"));
    let next = if required(xml, "IsTruncated")? == "true" {
        Some(format!("continuation-token={}", encode(&required(xml, "NextContinuationToken")?)))
    } else {
        None
    };
    Ok(Page { keys: keys.collect::<io::Result<_>>()?, next })
}

fn azure_page(xml: &str) -> io::Result<Page> {
    // Any other document would pass for an empty container.
    if !xml.contains("</EnumerationResults>") {
        return Err(invalid("EnumerationResults"));
    }
    let keys = elements(xml, "Blob")
        .into_iter()
        .filter(|blob| text(blob, "ResourceType").as_deref() != Some("directory"))
        // This skips `<Name Encoded="true">`, which has characters that XML forbids, and so is not ours.
        .filter_map(|blob| text(blob, "Name"));
    let marker = text(xml, "NextMarker").filter(|marker| !marker.is_empty());
    let next = marker.map(|marker| format!("marker={}", encode(&marker)));
    Ok(Page { keys: keys.collect(), next })
}

fn required(xml: &str, name: &str) -> io::Result<String> {
    text(xml, name).ok_or_else(|| invalid(name))
}

fn invalid(name: &str) -> io::Error {
    io::Error::other(format!("the response has no valid {name} element; check backup.endpoint"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn azure_page_has_only_the_readable_names_of_blobs() {
        let xml = r#"<EnumerationResults ContainerName="c"><Blobs>
            <Blob><Name Encoded="true">a%EF%BF%BF</Name></Blob>
            <Blob><Name>d</Name><Properties><ResourceType>directory</ResourceType></Properties></Blob>
            <BlobPrefix><Name>e//</Name></BlobPrefix>
            <Blob><Name>f&amp;g</Name></Blob>
            </Blobs><NextMarker /></EnumerationResults>"#;
        let page = azure_page(xml).unwrap();
        assert_eq!(page.keys, ["f&g"]);
        assert!(page.next.is_none());
        assert!(azure_page("<html></html>").is_err());
    }
}
