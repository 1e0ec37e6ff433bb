//! Tests of the `util` module.

mod codec;
mod durable;
mod secrets;
mod text;
mod time;
mod units;
