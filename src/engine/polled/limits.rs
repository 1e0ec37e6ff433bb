//! The limits on the replies of other engines, which `docs/reference/limits.md` lists.
//!
//! A limit on bytes alone does not bound memory: `{}` has two bytes, and takes a hundred or more
//! once it is parsed. So the parts of a reply are counted before it is parsed.

use tokio::sync::{Semaphore, SemaphorePermit};

use super::reading::SourceError;
use crate::model::cluster_view::MEMBERS_MAX;
use crate::util::units::exact_size;

/// The limits for one kind of call.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReplyLimit {
    /// The size, before and after decompression.
    pub(crate) bytes: usize,
    /// The number of JSON objects and arrays.
    containers: usize,
    /// The number of JSON values of any type.
    values: usize,
}

/// For the state of one member, or a list of members. Real replies have up to 50 kB.
pub(crate) const STATE: ReplyLimit = ReplyLimit { bytes: 1 << 20, containers: 5_000, values: 50_000 };

/// For metrics, users' data, and lists of names or connections. Such a reply must be parsed into a
/// type, and not into a tree of JSON values.
pub(crate) const DATA: ReplyLimit = ReplyLimit { bytes: 8 << 20, containers: 20_000, values: 200_000 };

/// For telemetry, in which a task group of Nomad takes about 1 kB and 14 objects.
pub(crate) const TELEMETRY: ReplyLimit = ReplyLimit { bytes: 32 << 20, containers: 300_000, values: 1_000_000 };

/// For lists of Raft groups, which must be parsed into a type too. A group takes about 1.3 kB.
pub(crate) const GROUPS: ReplyLimit = ReplyLimit { bytes: 64 << 20, containers: 500_000, values: 5_000_000 };

const STRING_BYTES_MAX: usize = 64 << 10;

/// Waits until a reply may grow beyond the size of [`STATE`]. Only a few do at a time, so that
/// memory does not grow with the number of members.
pub(super) async fn turn_for_large_reply() -> SemaphorePermit<'static> {
    static TURNS: Semaphore = Semaphore::const_new(4);
    TURNS.acquire().await.expect("the semaphore is never closed")
}

/// Fails if a reply has more than `max` of `things`, which is a plural noun.
pub(crate) fn check_count(count: usize, max: usize, things: &str) -> Result<(), SourceError> {
    if count > max {
        Err(SourceError::malformed(format!("it has more than {max} {things}")).persistent())
    } else {
        Ok(())
    }
}

pub(crate) fn check_member_count(count: usize) -> Result<(), SourceError> {
    check_count(count, MEMBERS_MAX, "members")
}

impl ReplyLimit {
    pub(crate) fn check_size(self, bytes: usize) -> Result<(), SourceError> {
        if bytes > self.bytes { Err(self.too_large()) } else { Ok(()) }
    }

    /// The error for a reply that has too many bytes.
    pub(crate) fn too_large(self) -> SourceError {
        SourceError::malformed(format!("it is larger than {}", exact_size(self.bytes as u64))).persistent()
    }

    /// Counts the parts of a JSON document, without validating it.
    pub(crate) fn check_json(self, body: &[u8]) -> Result<(), SourceError> {
        let mut containers = 0;
        let mut commas = 0;
        let mut at = 0;
        while let Some(byte) = body.get(at) {
            at += 1;
            match byte {
                b'{' | b'[' => {
                    containers += 1;
                    check_count(containers, self.containers, "objects and arrays")?;
                }
                b',' => {
                    commas += 1;
                    check_count(commas, self.values, "values")?;
                }
                b'"' => {
                    let start = at;
                    while at < body.len() && body[at] != b'"' {
                        at += if body[at] == b'\\' { 2 } else { 1 };
                    }
                    check_count(at - start, STRING_BYTES_MAX, "bytes in one string")?;
                    at += 1;
                }
                _ => {}
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_is_counted_outside_of_strings() {
        let limit = ReplyLimit { bytes: 0, containers: 2, values: 2 };
        let long = format!("\"{}\"", "x".repeat(STRING_BYTES_MAX + 1));
        for (json, problem) in [
            (r#"[{"a": "[{[,,,\"{{,,"}, "\\", 1]"#, None),
            (r#"["unfinished\"#, None),
            (r#"["\\", {}, []]"#, Some("more than 2 objects")),
            ("[1, 2, 3, 4]", Some("more than 2 values")),
            (&long, Some("one string")),
        ] {
            let message = limit.check_json(json.as_bytes()).err().map(|error| error.message);
            assert_eq!(message.is_some(), problem.is_some(), "{json:.50}");
            assert!(message.unwrap_or_default().contains(problem.unwrap_or_default()), "{json:.50}");
        }
    }
}
