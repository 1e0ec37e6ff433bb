//! Decompresses HTTP replies within a size limit.

use std::io::Read as _;

use bytes::Bytes;
use flate2::bufread::MultiGzDecoder;
use hyper::header::{CONTENT_ENCODING, HeaderMap};

use super::limits::ReplyLimit;
use super::reading::SourceError;

/// Returns the content of a reply, and removes its encoding from `headers`.
pub(super) fn decode(headers: &mut HeaderMap, body: Bytes, limit: ReplyLimit) -> Result<Bytes, SourceError> {
    let is_gzip = headers.remove(CONTENT_ENCODING).is_some_and(|name| name.as_bytes().eq_ignore_ascii_case(b"gzip"));
    if !is_gzip || body.is_empty() {
        return Ok(body);
    }
    let mut content = Vec::new();
    match MultiGzDecoder::new(&*body).take(limit.bytes as u64 + 1).read_to_end(&mut content) {
        Ok(length) => limit.check_size(length).map(|()| content.into()),
        Err(_) => Err(SourceError::malformed("its gzip data is damaged")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gzip_reply_is_accepted_only_if_complete_and_within_the_limit() {
        let limit = super::super::limits::STATE;
        let content = vec![b'x'; limit.bytes];
        let mut packed = Vec::new();
        flate2::read::GzEncoder::new(&content[..], flate2::Compression::fast()).read_to_end(&mut packed).unwrap();
        let read = |body: &[u8]| {
            let mut headers = HeaderMap::from_iter([(CONTENT_ENCODING, "GZip".parse().unwrap())]);
            decode(&mut headers, Bytes::copy_from_slice(body), limit)
        };
        assert_eq!(read(&packed).unwrap(), content[..]);
        assert!(read(&packed.repeat(2)).unwrap_err().message.contains("larger than 1"));
        for damaged in [&packed[..packed.len() - 1], &content[..]] {
            assert!(read(damaged).unwrap_err().message.contains("damaged"));
        }
    }
}
