//! Binary serialization, plus small helpers for base64, hashing and JSON errors.
//!
//! This is the only module that uses bincode directly. The format is always little endian with
//! variable-length integers, no trailing bytes and a size limit. It isn't self-describing, so
//! everything that is stored or sent needs its own version prefix.
//!
//! Decoding never panics and never allocates more than the limit, whatever the input.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bincode::Options;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{Xxh3Default, xxh3_128};

/// Largest value that may be encoded or decoded, in bytes.
pub const LIMIT_BYTES: u64 = 64 << 20;

/// Why a value cannot be encoded or decoded.
#[derive(Debug, thiserror::Error)]
pub enum CodecError {
    /// The value is larger than [`LIMIT_BYTES`].
    #[error("encoding: {0}")]
    Encode(#[source] bincode::Error),
    /// The bytes do not encode a value of the expected type.
    #[error("decoding {bytes} bytes: {source}")]
    Decode {
        bytes: usize,
        #[source]
        source: bincode::Error,
    },
}

fn options() -> impl Options {
    bincode::DefaultOptions::new().with_limit(LIMIT_BYTES)
}

pub fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, CodecError> {
    options().serialize(value).map_err(CodecError::Encode)
}

/// Overwrites `bytes` with `head` followed by the encoded value, allocating at most once.
pub(crate) fn encode_with_prefix<T: Serialize>(head: &[u8], value: &T, bytes: &mut Vec<u8>) -> Result<(), CodecError> {
    let size = options().serialized_size(value).map_err(CodecError::Encode)?;
    bytes.clear();
    bytes.reserve_exact(head.len() + size as usize);
    bytes.extend_from_slice(head);
    // `serialized_size` has already enforced the limit.
    options().with_no_limit().serialize_into(bytes, value).map_err(CodecError::Encode)
}

/// Serializes a slice as a byte string, for `serialize_with`. By default, serde serializes slices
/// one byte at a time.
pub(crate) fn byte_string<S: serde::Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(bytes)
}

/// Returns the xxh3-128 of the concatenation of `parts`.
#[must_use]
#[inline]
pub(crate) fn hash_of_parts(parts: &[&[u8]]) -> u128 {
    // Copy small inputs into one buffer and hash that. For a few hundred bytes, this is faster than
    // setting up a streaming hasher.
    let mut joined = [0; 512];
    if parts.iter().map(|part| part.len()).sum::<usize>() > joined.len() {
        let mut hash = Xxh3Default::new();
        for part in parts {
            hash.update(part);
        }
        return hash.digest128();
    }
    let mut end = 0;
    for part in parts {
        joined[end..end + part.len()].copy_from_slice(part);
        end += part.len();
    }
    xxh3_128(&joined[..end])
}

/// Decodes a value from all of `bytes`.
pub fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, CodecError> {
    // Check the size here, because bincode ignores its size limit when it reads from a slice.
    let is_too_long = bytes.len() as u64 > LIMIT_BYTES;
    let decoded = if is_too_long { Err(bincode::ErrorKind::SizeLimit.into()) } else { options().deserialize(bytes) };
    decoded.map_err(|source| CodecError::Decode { bytes: bytes.len(), source })
}

/// Decodes a value from the start of `bytes`, and advances `bytes` past it.
pub(crate) fn decode_next<T: DeserializeOwned>(bytes: &mut &[u8]) -> Result<T, CodecError> {
    let length = bytes.len();
    options().deserialize_from(bytes).map_err(|source| CodecError::Decode { bytes: length, source })
}

/// An `f64` represents every integer up to this value exactly. Larger integers are written to JSON
/// as strings.
pub(crate) const EXACT_MAX: u64 = 1 << 53;

/// Returns a user-friendly explanation of why a line couldn't be parsed as a JSON object.
pub(crate) fn describe_json_error(error: &serde_json::Error) -> String {
    match error.classify() {
        // The line is valid JSON of another type, such as an array or a number.
        serde_json::error::Category::Data => "not a JSON object".to_owned(),
        _ => format!("invalid JSON at column {}", error.column()),
    }
}

/// Encodes bytes as base64 with padding (RFC 4648, section 4).
#[must_use]
pub fn base64(bytes: &[u8]) -> String {
    STANDARD.encode(bytes)
}

/// Decodes base64 with padding, or returns `None` if the text is invalid.
#[must_use]
pub fn from_base64(text: &str) -> Option<Vec<u8>> {
    STANDARD.decode(text).ok()
}
