//! No threads, no disk, no clock.

mod drill_advice;
mod drill_files;
mod drill_history;
mod drill_verdicts;
mod scene_files;
mod tidy;
