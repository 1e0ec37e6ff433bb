//! Loopback ports for nodes that start later, restart, or stay down.
//!
//! A port from `bind(":0")` is not enough: while its node is down, the kernel can assign it to
//! another test. These ports are below the ephemeral range, and each is returned only once.

use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;
use std::sync::Mutex;
use std::time::Duration;

use tokio::net::{TcpSocket, TcpStream};

const PORTS: Range<u16> = 12_000..22_000;
const BLOCK_SIZE: u16 = 250;

/// A range of ports that belongs to this process.
struct Block {
    unused: Range<u16>,
    /// Listens on the block's first port, so that other test processes choose other blocks.
    _lock: TcpListener,
}

impl Block {
    fn claim() -> Self {
        let claim = |first| {
            let lock = TcpListener::bind((Ipv4Addr::LOCALHOST, first)).ok()?;
            Some(Self { unused: first + 1..first + BLOCK_SIZE, _lock: lock })
        };
        PORTS.step_by(BLOCK_SIZE.into()).find_map(claim).expect("a block of ports should be free")
    }
}

/// Does not listen, because a child that is being spawned could keep the listener open briefly.
fn is_free(port: u16) -> bool {
    let socket = TcpSocket::new_v4().expect("the socket should be created");
    socket.set_reuseaddr(true).and_then(|()| socket.bind((Ipv4Addr::LOCALHOST, port).into())).is_ok()
}

/// Returns `count` consecutive free ports that no other test uses.
pub fn free_ports(count: usize) -> Vec<u16> {
    static BLOCKS: Mutex<Vec<Block>> = Mutex::new(Vec::new());
    let mut blocks = BLOCKS.lock().expect("no allocation should have failed");
    loop {
        let Some(block) = blocks.last_mut().filter(|block| block.unused.len() >= count) else {
            blocks.push(Block::claim());
            continue;
        };
        let ports: Vec<_> = block.unused.by_ref().take(count).collect();
        if ports.iter().copied().all(is_free) {
            return ports;
        }
    }
}

pub fn free_port() -> u16 {
    free_ports(1)[0]
}

/// Waits for the next connection. An error, such as a shortage of file descriptors, is printed and
/// does not close the port.
pub async fn accept(listener: &tokio::net::TcpListener) -> TcpStream {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => return stream,
            Err(error) => println!("cannot accept a connection: {error}"),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}
