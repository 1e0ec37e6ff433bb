//! Exports a recording as an HTML replay, a Markdown report, a screen capture or a script.
//!
//! An export contains only data that the recording console was allowed to see.

pub mod command;
pub mod html;
mod lanes;
pub mod markdown;
mod postmortem;
pub mod script;
pub mod story;
