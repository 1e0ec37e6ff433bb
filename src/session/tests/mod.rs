//! Tests sessions with in-process and scripted nodes.

mod attach;
mod membership;
mod safety;
