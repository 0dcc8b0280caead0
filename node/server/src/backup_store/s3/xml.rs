//! Reads the responses of S3.

use std::io;

use conclave_outbound::aws_xml;
pub(super) use conclave_outbound::aws_xml::{elements, escape};

/// The text of the first element with this name.
pub(super) fn text(xml: &str, name: &str) -> io::Result<String> {
    aws_xml::text(xml, name).ok_or_else(|| {
        io::Error::other(format!(
            "the S3 response has no valid {name} element; check backup.endpoint"
        ))
    })
}
