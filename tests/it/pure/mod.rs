//! No threads, no disk, no clock.

mod tidy;
