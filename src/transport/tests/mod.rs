//! Tests of the `transport` module.

mod clock;
mod faults;
mod fuzz_faults;
mod handshake;
mod mesh;
mod renewal;
mod tcp;
mod tls;
