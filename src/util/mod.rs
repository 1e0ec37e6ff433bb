//! Small helpers that know nothing about Raft. Every other module may use them.

#[cfg(feature = "console")]
pub(crate) mod archive;
#[cfg(feature = "console")]
pub(crate) mod clock_time;
pub mod codec;
pub mod durable;
pub mod facts;
pub mod input;
pub mod labels;
pub mod mutants;
pub mod output;
pub mod process;
pub(crate) mod queue_map;
pub mod random;
#[cfg_attr(not(feature = "console"), allow(dead_code, reason = "the library only has addresses to print"))]
pub(crate) mod redact;
pub mod secrets;
pub mod settings;
pub mod signals;
pub mod sweep;
pub mod sync;
#[cfg(feature = "console")]
pub(crate) mod terminal_safe;
#[cfg(test)]
mod tests;
pub mod text;
pub mod time;
pub mod units;
pub(crate) mod url;
