//! Tests of the `transport` module.

mod clock;
mod copied_dirs;
mod faults;
mod fuzz_faults;
mod handshake;
mod invalid_traffic;
mod mesh;
mod renewal;
mod simulated_network;
mod tcp;
mod tls;
