//! Stops a build for an unsupported system with one message. A `compile_error!` in the library would
//! come minutes later, among the errors about missing Unix interfaces.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if std::env::var_os("CARGO_CFG_UNIX").is_none() {
        println!("cargo::error=raft-tui needs Linux or macOS. On Windows, try building it in WSL 2.");
    }
}
