//! Prepares messages for the version that a connection uses, and reads them back.
//!
//! Starting at version 11, a message that has facts (`util/facts.rs`) is wrapped in [`WithFacts`]. All
//! others, among them every write and its result, are sent as they are. A state has its facts in a part.

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::protocol::{AlarmText, ControlRequest, FromConsole, FromNode, NodeState};
use super::version10;
use crate::util::codec::{self, CodecError};
use crate::util::facts::{Carrier, Facts, HasFacts};

/// An encoded message, and its facts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WithFacts {
    message: Bytes,
    facts: Facts,
}

impl WithFacts {
    /// Returns `None` if the message has no facts.
    fn of(message: &mut (impl HasFacts + Serialize)) -> Option<Self> {
        let facts = Facts::of(message);
        if facts.is_empty() {
            return None;
        }

        // If the message is too large to encode, sending it reports that.
        Some(Self { message: codec::encode(message).ok()?.into(), facts })
    }

    fn open<T: HasFacts + DeserializeOwned>(&self) -> Result<T, CodecError> {
        let mut message = codec::decode(&self.message)?;
        self.facts.restore(&mut message);
        Ok(message)
    }
}

impl FromNode {
    #[must_use]
    pub fn for_wire(mut self, version: u16) -> Self {
        if version == version10::VERSION {
            version10::write_message(&mut self);
            return self;
        }
        WithFacts::of(&mut self).map_or(self, Self::WithFacts)
    }

    /// Undoes [`Self::for_wire`].
    pub fn received(mut self, version: u16) -> Result<Self, CodecError> {
        if version == version10::VERSION {
            version10::read_message(&mut self);
        }
        if let Self::WithFacts(wrapped) = &self { wrapped.open() } else { Ok(self) }
    }
}

impl FromConsole {
    #[must_use]
    pub fn for_wire(mut self, version: u16) -> Self {
        if version == version10::VERSION {
            return self;
        }
        WithFacts::of(&mut self).map_or(self, Self::WithFacts)
    }

    /// Undoes [`Self::for_wire`].
    pub fn received(mut self, version: u16) -> Result<Self, CodecError> {
        if version == version10::VERSION {
            version10::read_request(&mut self);
        }
        if let Self::WithFacts(wrapped) = &self { wrapped.open() } else { Ok(self) }
    }
}

impl NodeState {
    /// Fills in [`Self::facts`]. Call this once the state is complete.
    pub fn save_facts(&mut self) {
        self.facts = Facts::of(self);
    }

    /// Adds the facts to a state whose parts have arrived.
    pub fn restore_facts(&mut self, version: u16) {
        if version == version10::VERSION {
            return version10::read_state(self);
        }
        self.facts.clone().restore(self);
    }
}

impl HasFacts for FromNode {
    fn carry(&mut self, carrier: &mut Carrier<'_>) {
        match self {
            Self::Event(event) => carrier.within(1, [&mut event.kind]),
            Self::Reply { reply, .. } => carrier.within(2, [reply]),
            _ => {}
        }
    }
}

impl HasFacts for FromConsole {
    fn carry(&mut self, carrier: &mut Carrier<'_>) {
        if let Self::Request { request: ControlRequest::Fault(fault), .. } = self {
            carrier.field(1, &mut fault.kind);
        }
    }
}

impl HasFacts for NodeState {
    fn carry(&mut self, carrier: &mut Carrier<'_>) {
        carrier.within(1, [&mut self.run_state]);
        carrier.within(2, &mut self.own);
        carrier.within(3, &mut self.faults);
        carrier.within(4, &mut self.alarms);
    }
}

impl HasFacts for AlarmText {
    fn carry(&mut self, carrier: &mut Carrier<'_>) {
        carrier.field(1, &mut self.facts);
    }
}
