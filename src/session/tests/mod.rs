//! Tests sessions with in-process and scripted nodes.

mod arming;
mod attach;
mod membership;
mod safety;
