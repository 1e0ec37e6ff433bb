//! Frames on a wire: a length, a checksum, a value.
//!
//! ```text
//! | length, 4 bytes, big endian | xxh3-64 of the value, 8 bytes, little endian | value (codec.rs) |
//! ```
//!
//! The length covers checksum and value. It is checked before anything is allocated, the checksum before anything is
//! decoded. The checksum starts from a seed: 0 in a handshake; after it nodes use another for each connection, so that
//! frames recorded on one are invalid on every other. Nodes and consoles use the same frames.
//!
//! Kept true: a frame longer than the limit is refused by its length alone; bytes that were altered are never decoded.
//! Not here: what values mean, when a connection is given up (`tcp/`, `model/`).

use std::io;
use std::pin::Pin;

use bytes::{Bytes, BytesMut};
use futures_util::{SinkExt, StreamExt as _};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{ReadHalf, WriteHalf};
use tokio_serde::{Deserializer, Serializer};
use tokio_util::codec::{FramedRead, FramedWrite, LengthDelimitedCodec};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::net::Wire;
use super::tls::speaks_no_tls;
use crate::util::codec::{self, CodecError};
use crate::util::mutants::mutant;

const CHECKSUM_BYTES: usize = 8;

/// Bytes that are buffered before they are written without a flush.
const GATHERED_BYTES: usize = 256 << 10;

/// Room for one read, once long frames are allowed: a batch of entries should not take many.
const READ_BYTES: usize = 64 << 10;

/// Why a frame cannot be read or written. The connection cannot be used any more.
#[derive(Debug, thiserror::Error)]
pub enum FrameError {
    /// The connection failed, or the frame is longer than allowed.
    #[error("{0}")]
    Wire(#[source] io::Error),
    /// The other side speaks TLS, this one does not.
    #[error("the other side uses TLS")]
    Tls,
    /// This side speaks TLS, the other one does not.
    #[error("the other side does not use TLS")]
    NoTls,
    /// The checksum is wrong: the bytes were altered on their way, or are not a frame of this program.
    #[error("a frame of {bytes} bytes has a wrong checksum")]
    Altered {
        /// Its length without the length field.
        bytes: usize,
    },
    /// The bytes are not the expected value.
    #[error("cannot decode a frame: {0}")]
    Value(#[from] CodecError),
    /// The value does not fit into a frame.
    #[error("a value of {bytes} bytes does not fit into a frame of {max}")]
    TooLong {
        bytes: usize,
        /// The longest that is allowed.
        max: usize,
    },
}

impl From<io::Error> for FrameError {
    fn from(error: io::Error) -> Self {
        if speaks_no_tls(&error) { Self::NoTls } else { Self::Wire(error) }
    }
}

/// Whether these are the first bytes of a record of TLS. As the length of a frame they would be more than 300 MB.
const fn is_tls(bytes: &[u8]) -> bool {
    matches!(bytes, [0x14..=0x17, 0x03, 0x00..=0x04, ..])
}

/// Encodes a value with its checksum in front.
struct Checked {
    seed: u64,
}

impl<T: Serialize> Serializer<T> for Checked {
    type Error = FrameError;

    fn serialize(self: Pin<&mut Self>, value: &T) -> Result<Bytes, FrameError> {
        let mut frame = Vec::new();
        codec::encode_behind(&[0; CHECKSUM_BYTES], value, &mut frame)?;
        let (checksum, value) = frame.split_at_mut(CHECKSUM_BYTES);
        checksum.copy_from_slice(&xxh3_64_with_seed(value, self.seed).to_le_bytes());
        Ok(frame.into())
    }
}

impl<T: DeserializeOwned> Deserializer<T> for Checked {
    type Error = FrameError;

    fn deserialize(self: Pin<&mut Self>, frame: &BytesMut) -> Result<T, FrameError> {
        let altered = FrameError::Altered { bytes: frame.len() };
        let Some((checksum, value)) = frame.split_first_chunk::<CHECKSUM_BYTES>() else { return Err(altered) };
        if u64::from_le_bytes(*checksum) != xxh3_64_with_seed(value, self.seed) {
            return Err(altered);
        }
        Ok(codec::decode(value)?)
    }
}

fn lengths(max_bytes: usize) -> LengthDelimitedCodec {
    LengthDelimitedCodec::builder()
        .length_field_length(4)
        .big_endian()
        .max_frame_length(mutant!("unbounded_frames", max_bytes, usize::MAX))
        .new_codec()
}

/// Both halves of a wire, for frames of at most `max_bytes`.
#[must_use]
pub fn frames(wire: Wire, max_bytes: usize) -> (FrameReader, FrameWriter) {
    let (read, write) = tokio::io::split(wire);
    let mut written = FramedWrite::new(write, lengths(max_bytes));
    written.set_backpressure_boundary(GATHERED_BYTES);
    (
        FrameReader { frames: FramedRead::new(read, lengths(max_bytes)), seed: 0, bytes: 0 },
        FrameWriter { frames: written, max_bytes, seed: 0, bytes: 0 },
    )
}

pub struct FrameReader {
    frames: FramedRead<ReadHalf<Wire>, LengthDelimitedCodec>,
    seed: u64,
    bytes: u64,
}

impl FrameReader {
    /// The next value; `None` when the other side has closed the connection between two frames. Cancel safe.
    pub async fn next<T: DeserializeOwned>(&mut self) -> Result<Option<T>, FrameError> {
        let frame = match self.frames.next().await {
            Some(Err(_)) if self.bytes == 0 && is_tls(self.frames.read_buffer()) => return Err(FrameError::Tls),
            Some(frame) => frame?,
            None => return Ok(None),
        };
        self.bytes += frame.len() as u64 + 4;
        Pin::new(&mut Checked { seed: self.seed }).deserialize(&frame).map(Some)
    }

    /// Whether a part of a frame has been received.
    #[must_use]
    pub fn is_midway(&self) -> bool {
        !self.frames.read_buffer().is_empty()
    }

    /// Changes the longest frame that is allowed.
    pub fn set_max_bytes(&mut self, max_bytes: usize) {
        self.frames.decoder_mut().set_max_frame_length(max_bytes);
        self.frames.read_buffer_mut().reserve(max_bytes.min(READ_BYTES));
    }

    /// Changes the seed of the checksums.
    pub fn set_seed(&mut self, seed: u64) {
        self.seed = seed;
    }

    /// Bytes received so far.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }
}

pub struct FrameWriter {
    frames: FramedWrite<WriteHalf<Wire>, LengthDelimitedCodec>,
    max_bytes: usize,
    seed: u64,
    bytes: u64,
}

impl FrameWriter {
    /// Buffers a value for the next [`flush`](Self::flush); waits only when the buffer is full.
    pub async fn feed<T: Serialize>(&mut self, value: &T) -> Result<(), FrameError> {
        let frame = Pin::new(&mut Checked { seed: self.seed }).serialize(value)?;
        self.feed_frame(frame).await
    }

    /// The same with one bit of the value turned, as a bad network does it.
    pub(super) async fn feed_damaged<T: Serialize>(&mut self, value: &T) -> Result<(), FrameError> {
        let frame = Pin::new(&mut Checked { seed: self.seed }).serialize(value)?;
        let mut frame = BytesMut::from(frame);
        if let Some(last) = frame.last_mut() {
            *last ^= 1;
        }
        self.feed_frame(frame.freeze()).await
    }

    async fn feed_frame(&mut self, frame: Bytes) -> Result<(), FrameError> {
        if frame.len() > self.max_bytes {
            return Err(FrameError::TooLong { bytes: frame.len(), max: self.max_bytes });
        }
        self.bytes += frame.len() as u64 + 4;
        self.frames.feed(frame).await?;
        Ok(())
    }

    /// Writes all that is buffered, in as few writes as possible.
    pub async fn flush(&mut self) -> Result<(), FrameError> {
        SinkExt::<Bytes>::flush(&mut self.frames).await?;
        Ok(())
    }

    /// [`feed`](Self::feed), then [`flush`](Self::flush).
    pub async fn send<T: Serialize>(&mut self, value: &T) -> Result<(), FrameError> {
        self.feed(value).await?;
        self.flush().await
    }

    /// Changes the longest frame that is allowed.
    pub fn set_max_bytes(&mut self, max_bytes: usize) {
        self.max_bytes = max_bytes;
        self.frames.encoder_mut().set_max_frame_length(max_bytes);
    }

    /// Changes the seed of the checksums.
    pub fn set_seed(&mut self, seed: u64) {
        self.seed = seed;
    }

    /// Bytes sent so far.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }
}
