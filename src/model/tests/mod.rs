//! Tests for the command syntax, impact estimates and event messages.

mod grammar;
mod impact;
mod narrate;
mod values;
