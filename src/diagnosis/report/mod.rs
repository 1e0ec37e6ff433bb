//! Formats cluster state as JSON documents and as a text table for the command line.
//!
//! Every JSON line and document includes `VERSION`. No text contains terminal control characters.

pub mod coverage;
pub mod finding;
pub mod forecast;
pub mod status;
pub mod table;
pub mod why;

use serde::{Serialize, Serializer};

use crate::util::codec::EXACT_MAX;
use crate::util::time::Span;

/// The value of the `version` field in all JSON output. Adding a field does not increase the
/// version.
pub(crate) const VERSION: u32 = 2;

/// An integer that is serialized as a string if a double cannot represent it exactly.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Number(pub u64);

impl Number {
    pub(crate) fn micros(span: impl Span) -> Self {
        Self(span.micros())
    }
}

impl Serialize for Number {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.0 > EXACT_MAX { serializer.collect_str(&self.0) } else { serializer.serialize_u64(self.0) }
    }
}
