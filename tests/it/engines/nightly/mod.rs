//! Tests with the real servers and clients of Vault, Nomad and Consul, which are large downloads.

mod own_clients;
mod read_only_servers;
