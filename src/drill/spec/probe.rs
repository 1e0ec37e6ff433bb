//! The definition of a probe, which checks the user's application during a drill.

use std::fmt;
use std::time::Duration;

const NAME_BYTES_MAX: usize = 24;

/// The name of a probe. It is stored inline, so that conditions stay `Copy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProbeName([u8; NAME_BYTES_MAX]);

impl std::str::FromStr for ProbeName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let is_word = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
        if !is_word || !(1..=NAME_BYTES_MAX).contains(&text.len()) {
            return Err(format!("a probe name must be 1 to {NAME_BYTES_MAX} letters, digits, `-` or `_`"));
        }
        Ok(Self(std::array::from_fn(|at| text.as_bytes().get(at).copied().unwrap_or(0))))
    }
}

impl fmt::Display for ProbeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(String::from_utf8_lossy(&self.0).trim_end_matches('\0'))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApplicationProbe {
    pub name: ProbeName,
    /// The program and its arguments. The probe is ok if it exits with 0 in time.
    pub command: Vec<String>,
    /// The pause between two runs.
    pub interval: Duration,
    pub timeout: Duration,
}

/// Returns the command that requests `url`. curl is used because it honors the system's
/// certificates and proxy settings.
pub(crate) fn request(url: &str) -> Vec<String> {
    let flags = "curl --disable --silent --show-error --fail --globoff --output /dev/null --url";
    flags.split(' ').chain([url]).map(str::to_owned).collect()
}
