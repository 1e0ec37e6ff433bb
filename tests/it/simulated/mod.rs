//! Virtual time: whole clusters of real nodes, simulated disks, network, clocks and clients.

mod drills;
mod scenes;
