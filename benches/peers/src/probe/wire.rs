//! The probe's wire format: a four-byte length followed by bincode.
//!
//! Requests are batches of commands, and responses are cumulative counts. Pending frames are sent
//! in one write. There are no handshakes, checksums or limits, because the probe runs only on
//! loopback.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedReadHalf;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

const READ_BYTES: usize = 256 << 10;

/// The sending half of a connection.
pub(super) type Outgoing = UnboundedSender<Bytes>;

/// The receiving half of a connection.
pub(super) struct Incoming {
    reader: BufReader<OwnedReadHalf>,
    body: Vec<u8>,
}

impl Incoming {
    pub(super) async fn next<T: DeserializeOwned>(&mut self) -> anyhow::Result<T> {
        let length = self.reader.read_u32().await?;
        self.body.resize(length as usize, 0);
        self.reader.read_exact(&mut self.body).await?;
        Ok(bincode::deserialize(&self.body)?)
    }
}

pub(super) fn frame(value: &impl Serialize) -> anyhow::Result<Bytes> {
    let length = u32::try_from(bincode::serialized_size(value)?)?;
    let mut bytes = Vec::with_capacity(4 + length as usize);
    bytes.extend(length.to_be_bytes());
    bincode::serialize_into(&mut bytes, value)?;
    Ok(bytes.into())
}

/// Splits a connection, and spawns a writer task that runs until an error or until all senders
/// drop.
pub(super) fn split(stream: TcpStream) -> anyhow::Result<(Incoming, Outgoing)> {
    stream.set_nodelay(true)?;
    let (reader, mut writer) = stream.into_split();
    let (outgoing, mut waiting) = unbounded_channel::<Bytes>();
    tokio::spawn(async move {
        let mut frames = Vec::new();
        while waiting.recv_many(&mut frames, usize::MAX).await > 0 {
            match frames.as_slice() {
                [one] => writer.write_all(one).await?,
                several => writer.write_all(&several.concat()).await?,
            }
            frames.clear();
        }
        anyhow::Ok(())
    });
    Ok((Incoming { reader: BufReader::with_capacity(READ_BYTES, reader), body: Vec::new() }, outgoing))
}
