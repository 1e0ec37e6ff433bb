//! Allocates a peer port and a control port on the loopback interface for each node process.
//!
//! No two nodes share a port. A node that joined through a membership change always keeps its
//! ports, because its addresses are recorded in the Raft log.

use std::io;
use std::net::TcpListener;

use super::data_dir::Ports;
use crate::raft::NodeId;
use crate::session::ClusterError;

fn allocation_error(source: io::Error) -> ClusterError {
    ClusterError::Io { doing: "taking ports of", path: "127.0.0.1".into(), source }
}

impl Ports {
    /// Finds unused ports for the given number of nodes.
    fn free(nodes: u64) -> io::Result<Self> {
        let listeners = (0..nodes * 2).map(|_| TcpListener::bind("127.0.0.1:0"));
        // Keep all listeners open at once, so that their ports are distinct.
        let listeners: Vec<_> = listeners.collect::<Result<_, _>>()?;
        let ports = listeners.iter().map(|listener| listener.local_addr().map(|address| address.port()));
        let mut ports: Vec<_> = ports.collect::<Result<_, _>>()?;
        let control = ports.split_off(nodes as usize);
        Ok(Self { bootstrapped: false, peer: ports, control })
    }

    /// Returns whether all the ports are currently unused.
    pub(super) fn are_free(&self) -> bool {
        let listeners: Vec<_> =
            self.peer.iter().chain(&self.control).map(|port| TcpListener::bind(("127.0.0.1", *port))).collect();
        listeners.iter().all(Result::is_ok)
    }

    /// Allocates new ports for the initial nodes.
    pub(super) fn reallocate_initial(&mut self, nodes: u64) -> Result<(), ClusterError> {
        let new = Self::free(nodes).map_err(allocation_error)?;
        for (ports, new) in [(&mut self.peer, new.peer), (&mut self.control, new.control)] {
            let first = ports.len().min(new.len());
            ports.splice(..first, new);
        }
        Ok(())
    }

    /// Allocates any missing ports for the nodes with IDs up to `node`.
    pub(super) fn allocate_up_to(&mut self, node: NodeId) -> Result<(), ClusterError> {
        let more = Self::free(node.0.saturating_sub(self.peer.len() as u64)).map_err(allocation_error)?;
        self.peer.extend(more.peer);
        self.control.extend(more.control);
        Ok(())
    }

    /// Returns the address on which a node listens for peers.
    pub(super) fn peer_address(&self, node: NodeId) -> String {
        format!("127.0.0.1:{}", self.peer[(node.0 - 1) as usize])
    }

    /// Returns the address on which a node listens for consoles.
    pub(super) fn control_address(&self, node: NodeId) -> String {
        format!("127.0.0.1:{}", self.control[(node.0 - 1) as usize])
    }
}
