//! Scenes demonstrate a live cluster to an audience, one step at a time.
//!
//! Each step shows a caption and runs operations, and may first ask the audience to predict the
//! result. A result is shown only after the cluster has reported it.

mod aliases;
pub mod catalog;
pub mod file;
pub mod rehearsal;
pub mod show;

pub use file::Scene;
pub use show::Show;
