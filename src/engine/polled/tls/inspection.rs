//! Reads a server's certificate, and leaves before the handshake is complete.
//!
//! A server logs a rejected client certificate, a missing one, and any alert. So none of them is
//! sent, and the server sees what it sees of a TCP health check: a connection that ends.

use std::sync::Arc;

use rustls::ClientConnection;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::client_config;
use crate::engine::polled::certificate::{Inspector, ServerCertificate};
use crate::transport::net::Wire;

const READ_BYTES: usize = 4 << 10;

/// Returns the certificate that the server presents for `host`, without verifying it.
pub(in crate::engine::polled) async fn inspect(mut wire: Wire, host: &str) -> Option<ServerCertificate> {
    let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).ok()?;
    let inspector = Arc::new(Inspector::default());
    let config = client_config(Arc::clone(&inspector) as _);
    let mut client = ClientConnection::new(Arc::new(config), name).ok()?;

    // Whatever the client wants to send once it has the certificate is its answer, and stays unsent.
    while inspector.seen.get().is_none() {
        if exchange(&mut client, &mut wire).await.is_none() {
            break;
        }
    }

    // Closing a socket with unread data resets the connection, so first end it in the ordinary way.
    drop(wire.shutdown().await);
    inspector.seen.get().cloned()
}

/// Sends what the client has to say, and passes it the server's next bytes. Returns `None` if the
/// handshake cannot continue.
async fn exchange(client: &mut ClientConnection, wire: &mut Wire) -> Option<()> {
    let mut outgoing = Vec::new();
    while client.wants_write() {
        client.write_tls(&mut outgoing).ok()?;
    }
    wire.write_all(&outgoing).await.ok()?;

    let mut buffer = vec![0; READ_BYTES];
    let length = wire.read(&mut buffer).await.ok().filter(|length| *length > 0)?;
    let mut incoming = &buffer[..length];
    while !incoming.is_empty() {
        client.read_tls(&mut incoming).ok().filter(|length| *length > 0)?;
        client.process_new_packets().ok()?;
    }

    // A complete handshake has had its only certificate, even if that could not be parsed.
    client.is_handshaking().then_some(())
}
