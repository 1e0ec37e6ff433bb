//! Records when bytes last moved on a connection, so that deadlines can measure progress.
//!
//! A frame can take minutes on a slow link, so the time since the last complete one says nothing about
//! the other end. Bytes are counted below TLS, whose records are too large for the same reason.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::transport::net::Wire;
use crate::util::sync::lock;

pub(super) struct Traffic {
    received_at: Mutex<Instant>,
    written_at: Mutex<Instant>,
    arrival: Notify,
}

impl Traffic {
    pub(super) fn new() -> Arc<Self> {
        let now = Instant::now();
        Arc::new(Self { received_at: Mutex::new(now), written_at: Mutex::new(now), arrival: Notify::new() })
    }

    /// Wraps a connection, so that its reads and writes are recorded here.
    pub(super) fn record(self: &Arc<Self>, wire: Wire) -> Wire {
        Box::new(Recorded { wire, traffic: Arc::clone(self) })
    }

    pub(super) fn received_at(&self) -> Instant {
        *lock(&self.received_at)
    }

    /// Returns when the operating system last accepted bytes. It does that for a dead peer too, until
    /// its buffer is full.
    pub(super) fn written_at(&self) -> Instant {
        *lock(&self.written_at)
    }

    /// Completes when bytes have been received since it last completed.
    pub(super) async fn arrival(&self) {
        self.arrival.notified().await;
    }
}

struct Recorded {
    wire: Wire,
    traffic: Arc<Traffic>,
}

impl Recorded {
    fn record_write(&self, result: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if matches!(result, Poll::Ready(Ok(1..))) {
            *lock(&self.traffic.written_at) = Instant::now();
        }
        result
    }
}

impl AsyncRead for Recorded {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = into.filled().len();
        ready!(Pin::new(&mut self.wire).poll_read(context, into))?;
        if into.filled().len() > before {
            *lock(&self.traffic.received_at) = Instant::now();
            self.traffic.arrival.notify_one();
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Recorded {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.wire).poll_write(context, bytes);
        self.record_write(result)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.wire).poll_write_vectored(context, slices);
        self.record_write(result)
    }

    fn is_write_vectored(&self) -> bool {
        self.wire.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.wire).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.wire).poll_shutdown(context)
    }
}
