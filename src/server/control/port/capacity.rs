//! Limits the authenticated connections of a control port.
//!
//! Clients and consoles are counted separately, so that no number of clients locks out an operator.

use std::collections::BTreeMap;

use crate::server::control::protocol::{CONSOLES_MAX, Purpose, Rejection};

/// The maximum number of clients that are connected to one node.
pub(super) const CLIENTS_MAX: usize = 4_096;

/// The open files that clients must leave for the store, the peers, the consoles, the monitoring
/// port and all handshakes.
const RESERVED_FILES: u64 = 512;

#[derive(Default)]
pub(super) struct Capacity {
    /// The process's limit on open files, if it has one.
    open_files: Option<u64>,
    connected: BTreeMap<Purpose, usize>,
}

impl Capacity {
    pub(super) fn new(open_files: Option<u64>) -> Self {
        Self { open_files, ..Self::default() }
    }

    /// Under a very low limit on open files, clients get an eighth of them rather than none.
    fn clients_max(&self) -> usize {
        let Some(files) = self.open_files else { return CLIENTS_MAX };
        let available = files.saturating_sub(RESERVED_FILES).max(files / 8);
        available.min(CLIENTS_MAX as u64) as usize
    }

    fn client_rejection(&self) -> Rejection {
        let limit = self.clients_max();
        match self.open_files {
            Some(files) if limit < CLIENTS_MAX => Rejection::TooFewFiles { limit, files },
            _ => Rejection::TooManyClients { limit },
        }
    }

    fn count(&self, purpose: Purpose) -> usize {
        self.connected.get(&purpose).copied().unwrap_or(0)
    }

    /// Fails if there is no room for another connection with this purpose.
    pub(super) fn check(&self, purpose: Purpose) -> Result<(), Rejection> {
        if purpose != Purpose::Client {
            return if self.count(purpose) < CONSOLES_MAX { Ok(()) } else { Err(Rejection::Full) };
        }
        if self.count(purpose) < self.clients_max() {
            return Ok(());
        }

        Err(self.client_rejection())
    }

    pub(super) fn add(&mut self, purpose: Purpose) {
        *self.connected.entry(purpose).or_default() += 1;
    }

    pub(super) fn remove(&mut self, purpose: Purpose) {
        *self.connected.entry(purpose).or_default() -= 1;
    }

    pub(super) fn consoles(&self) -> usize {
        self.count(Purpose::Console)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(capacity: &mut Capacity, purpose: Purpose) -> Rejection {
        loop {
            if let Err(rejection) = capacity.check(purpose) {
                return rejection;
            }
            capacity.add(purpose);
        }
    }

    #[test]
    fn clients_leave_files_for_the_node() {
        for (files, rejection) in [
            (None, Rejection::TooManyClients { limit: 4_096 }),
            (Some(65_536), Rejection::TooManyClients { limit: 4_096 }),
            (Some(1_024), Rejection::TooFewFiles { limit: 512, files: 1_024 }),
            (Some(256), Rejection::TooFewFiles { limit: 32, files: 256 }),
        ] {
            assert_eq!(fill(&mut Capacity::new(files), Purpose::Client), rejection);
        }
    }

    #[test]
    fn clients_do_not_lock_out_a_console() {
        let mut capacity = Capacity::new(None);
        fill(&mut capacity, Purpose::Client);
        assert_eq!(capacity.check(Purpose::Console), Ok(()));

        capacity.remove(Purpose::Client);
        assert_eq!(capacity.check(Purpose::Client), Ok(()));
    }
}
