//! Virtual time: whole clusters of real nodes, simulated disks, network, clocks and clients.

mod board;
mod control_turmoil;
mod drills;
mod exact;
mod scenes;
mod session;
