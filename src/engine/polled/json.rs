//! JSON over HTTP, as NATS, Vault, Nomad and Consul serve it.
//!
//! A reply can include the server's configuration. Only the needed fields are therefore parsed, and
//! error messages never quote a reply.

use std::time::Duration;

use serde::de::DeserializeOwned;

use super::http::{Channel, Protocol, Reply};
use super::limits::{self, ReplyLimit};
use super::reading::SourceError;
use crate::engine::EngineOptions;
use crate::util::time::{Span as _, parse_go_duration};

/// The timeout of an ordinary call.
pub(in crate::engine) const TIMEOUT: Duration = Duration::from_millis(1_500);

pub(in crate::engine) fn channel(options: &EngineOptions, address: &str) -> Channel {
    Channel::new(options, address, Protocol::Http1, "; it may be frozen or overloaded")
}

/// Parses a reply within the limits of an ordinary call.
pub(crate) fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, SourceError> {
    parse_within(body, limits::STATE)
}

fn parse_within<T: DeserializeOwned>(body: &[u8], limit: ReplyLimit) -> Result<T, SourceError> {
    limit.check_json(body)?;
    serde_json::from_slice(body)
        .map_err(|_| SourceError::malformed("it is not the expected JSON; check the scheme and the port"))
}

impl Reply {
    /// Parses the body of a successful reply to an ordinary call.
    pub(in crate::engine) fn json<T: DeserializeOwned>(&self) -> Result<T, SourceError> {
        self.json_within(limits::STATE)
    }

    pub(in crate::engine) fn json_within<T: DeserializeOwned>(&self, limit: ReplyLimit) -> Result<T, SourceError> {
        if self.status.as_u16() == 400 && self.body.starts_with(b"Client sent an HTTP request to an HTTPS") {
            return Err(SourceError::new(
                crate::model::ConnectFailure::Tls,
                "it requires TLS: add +tls to the scheme, or use https:// in a variable",
            ));
        }
        parse_within(self.content()?, limit)
    }
}

/// Parses a duration as Go prints it (`1m2.5s`, `552µs`) into microseconds.
pub(crate) fn go_duration(text: &str) -> Option<u64> {
    // Cap the result at a year. Larger values come from zero timestamps, and would overflow later
    // sums.
    Some(parse_go_duration(text)?.micros().min(32_000_000_000_000))
}

#[cfg(test)]
mod tests {
    #[test]
    fn go_duration_strings_parse_to_microseconds_or_none_if_invalid() {
        let read = ["0", "552µs", "1m2.5s", "never", "", "5"].map(super::go_duration);
        assert_eq!(read, [Some(0), Some(552), Some(62_500_000), None, None, None]);
        assert_eq!(super::go_duration("2562047h47m16.854775807s"), Some(32_000_000_000_000));
    }
}
