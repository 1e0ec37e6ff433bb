//! In-memory input and output streams for running commands in tests.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, ReadBuf};
use tokio::sync::mpsc;

/// An output that can be read while it is written to.
#[derive(Clone, Debug, Default)]
pub(super) struct SharedOutput(Arc<Mutex<Vec<u8>>>);

impl SharedOutput {
    pub(super) fn text(&self) -> String {
        String::from_utf8(self.0.lock().expect("the lock should not be poisoned").clone())
            .expect("the output should be UTF-8")
    }

    pub(super) fn lines(&self) -> Vec<String> {
        self.text().lines().map(str::to_owned).collect()
    }
}

impl io::Write for SharedOutput {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().expect("the lock should not be poisoned").extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// An input that yields the lines sent on a channel, and ends when the sender is dropped.
pub(super) struct ChannelInput {
    sent: mpsc::UnboundedReceiver<String>,
    ready: VecDeque<u8>,
}

impl ChannelInput {
    pub(super) fn new() -> (mpsc::UnboundedSender<String>, Self) {
        let (sender, sent) = mpsc::unbounded_channel();
        (sender, Self { sent, ready: VecDeque::new() })
    }
}

impl AsyncRead for ChannelInput {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        while self.ready.is_empty() {
            match self.sent.poll_recv(cx) {
                Poll::Ready(Some(line)) => self.ready.extend(format!("{line}\n").into_bytes()),
                Poll::Ready(None) => return Poll::Ready(Ok(())),
                Poll::Pending => return Poll::Pending,
            }
        }
        while buf.remaining() > 0 {
            let Some(byte) = self.ready.pop_front() else { break };
            buf.put_slice(&[byte]);
        }
        Poll::Ready(Ok(()))
    }
}
