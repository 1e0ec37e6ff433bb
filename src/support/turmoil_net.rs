//! Runs the real protocols on turmoil's simulated network.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::io;
use std::time::Duration;

use raft_tui::transport::net::{BoxFuture, Listener, Net, Wire};
use turmoil::Sim;
use turmoil::net::{TcpListener, TcpStream};

/// A [`Net`] backed by turmoil's simulated network.
pub struct Simulated;

impl Net for Simulated {
    fn dial<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Wire>> {
        Box::pin(async move { Ok(Box::new(TcpStream::connect(address).await?) as Wire) })
    }

    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(async move { Ok(Box::new(SimulatedListener(TcpListener::bind(address).await?)) as Box<dyn Listener>) })
    }
}

struct SimulatedListener(TcpListener);

impl Listener for SimulatedListener {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(Wire, std::net::SocketAddr)>> {
        Box::pin(async move {
            let (stream, from) = self.0.accept().await?;
            Ok((Box::new(stream) as Wire, from))
        })
    }

    fn address(&self) -> std::net::SocketAddr {
        self.0.local_addr().expect("the listener should be bound")
    }
}

/// Runs the simulation until a condition holds, and returns the simulated time that this took.
pub fn until(sim: &mut Sim<'static>, seconds: u64, what: &str, mut holds: impl FnMut() -> bool) -> Duration {
    let started = sim.elapsed();
    while !holds() {
        sim.step().unwrap();
        assert!(sim.elapsed().saturating_sub(started) < Duration::from_secs(seconds), "{what}: not in {seconds} s");
    }
    sim.elapsed().saturating_sub(started)
}
