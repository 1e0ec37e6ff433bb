//! The widgets and text helpers that panels share.

pub mod big_text;
pub mod context;
pub mod frame;
pub mod status_line;
pub mod text;
pub mod writer;
