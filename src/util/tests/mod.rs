//! Tests of the `util` module.

mod codec;
mod durable;
mod input;
mod secrets;
mod text;
mod time;
mod units;
