//! Bytes ↔ values: the only file that names bincode. Bytes ↔ text: base64, for formats that are text.
//! The hash of several byte strings. What is wrong with a line of JSON, in words.
//!
//! One format everywhere: little endian, variable-length integers, no trailing bytes, a limit on every call. It does not
//! describe itself, so everything that is stored or sent has its own version in front.
//!
//! Kept true: decoding never allocates more than its limit and never panics on any input.
//! Not here: checksums and frames (`storage/`, `transport/`).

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

/// Replaces `bytes` by `head` and the value, with one allocation at most.
pub fn encode_behind<T: Serialize>(head: &[u8], value: &T, bytes: &mut Vec<u8>) -> Result<(), CodecError> {
    let size = options().serialized_size(value).map_err(CodecError::Encode)?;
    bytes.clear();
    bytes.reserve_exact(head.len() + size as usize);
    bytes.extend_from_slice(head);
    // The limit was checked with the size.
    options().with_no_limit().serialize_into(bytes, value).map_err(CodecError::Encode)
}

/// For `serialize_with`: by itself, serde writes a slice byte by byte.
pub(crate) fn byte_string<S: serde::Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(bytes)
}

/// The xxh3-128 of these bytes, one part after the other.
#[must_use]
#[inline]
pub fn hash_of_parts(parts: &[&[u8]]) -> u128 {
    // Setting up a streaming hasher costs more than hashing a few hundred bytes.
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
    // bincode ignores its limit when it reads from a slice.
    let is_too_long = bytes.len() as u64 > LIMIT_BYTES;
    let decoded = if is_too_long { Err(bincode::ErrorKind::SizeLimit.into()) } else { options().deserialize(bytes) };
    decoded.map_err(|source| CodecError::Decode { bytes: bytes.len(), source })
}

/// Decodes a value from the start of `bytes`, and advances `bytes` past it.
pub fn decode_next<T: DeserializeOwned>(bytes: &mut &[u8]) -> Result<T, CodecError> {
    let length = bytes.len();
    options().deserialize_from(bytes).map_err(|source| CodecError::Decode { bytes: length, source })
}

/// Largest integer up to which a double holds every one. In JSON, larger ones are written as text.
pub const EXACT_MAX: u64 = 1 << 53;

/// Why a line is no JSON object, in words for people: a parser's are for programmers.
#[must_use]
pub fn no_object(error: &serde_json::Error) -> String {
    match error.classify() {
        // It was read to its end, and is a list or a number.
        serde_json::error::Category::Data => "not a JSON object".to_owned(),
        _ => format!("invalid JSON at column {}", error.column()),
    }
}

/// Encodes bytes as base64 with padding (RFC 4648, section 4).
#[must_use]
pub fn base64(bytes: &[u8]) -> String {
    STANDARD.encode(bytes)
}

/// Decodes base64 with padding; `None` for anything else.
#[must_use]
pub fn from_base64(text: &str) -> Option<Vec<u8>> {
    STANDARD.decode(text).ok()
}
