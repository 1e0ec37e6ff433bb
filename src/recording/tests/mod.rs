//! Tests for recordings and their conversion from traces.

mod recordings;
mod saving;
mod traces;
