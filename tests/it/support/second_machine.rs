//! An append-only ledger for testing with a state machine other than the key-value store, and a
//! contract check for any state machine.

use std::io::{self, Read, Write};
use std::time::Duration;

use bytes::Bytes;
use raft_tui::machine::{ApplyContext, CommandSet, Frozen, StateMachine};
use xxhash_rust::xxh3::xxh3_128;

/// An append-only ledger. A command is an amount (i64, little endian), and its reply is the line
/// number (u64). Querying a line number returns the balance after that line (i64), and an empty
/// query returns the current balance. Any other request gets an empty reply.
#[derive(Default)]
pub struct Ledger {
    lines: Vec<i64>,
    digest: u128,
}

impl Ledger {
    fn post(&mut self, amount: i64) {
        let mut before = self.digest.to_le_bytes().to_vec();
        before.extend_from_slice(&amount.to_le_bytes());
        self.digest = xxh3_128(&before);
        self.lines.push(amount);
    }
}

impl StateMachine for Ledger {
    fn apply(&mut self, command: &[u8], _context: ApplyContext) -> Bytes {
        let Ok(amount) = command.try_into() else { return Bytes::new() };
        self.post(i64::from_le_bytes(amount));
        Bytes::copy_from_slice(&(self.lines.len() as u64).to_le_bytes())
    }

    fn query(&self, query: &[u8]) -> Bytes {
        let upto = match query.try_into().map(u64::from_le_bytes) {
            Ok(line) => usize::try_from(line).unwrap_or(usize::MAX),
            Err(_) if query.is_empty() => usize::MAX,
            Err(_) => return Bytes::new(),
        };
        let balance = self.lines.iter().take(upto).fold(0_i64, |sum, amount| sum.wrapping_add(*amount));
        Bytes::copy_from_slice(&balance.to_le_bytes())
    }

    fn snapshot(&self) -> Frozen {
        let lines = self.lines.clone();
        Box::new(move |body: &mut dyn Write| lines.iter().try_for_each(|amount| body.write_all(&amount.to_le_bytes())))
    }

    fn restore(&mut self, body: &mut dyn Read) -> io::Result<()> {
        let mut bytes = Vec::new();
        body.read_to_end(&mut bytes)?;
        let (amounts, rest) = bytes.as_chunks::<8>();
        if !rest.is_empty() {
            return Err(io::ErrorKind::InvalidData.into());
        }
        *self = Self::default();
        for amount in amounts {
            self.post(i64::from_le_bytes(*amount));
        }
        Ok(())
    }

    fn digest(&self) -> u128 {
        self.digest
    }

    fn commands(&self) -> &'static dyn CommandSet {
        &LedgerCommands
    }
}

/// Parses and formats ledger amounts as decimal numbers. The other methods of `CommandSet` keep
/// their plain-text defaults.
struct LedgerCommands;

impl CommandSet for LedgerCommands {
    fn name(&self) -> &'static str {
        "ledger"
    }

    fn parse_command(&self, text: &str) -> Result<Bytes, String> {
        let amount: i64 = text.trim().parse().map_err(|_| "an amount is a whole number".to_owned())?;
        Ok(Bytes::copy_from_slice(&amount.to_le_bytes()))
    }

    fn describe_command(&self, command: &[u8]) -> String {
        command
            .try_into()
            .map_or_else(|_| "(not an amount)".to_owned(), |amount| i64::from_le_bytes(amount).to_string())
    }

    fn generate(&self, number: u64) -> Bytes {
        Bytes::copy_from_slice(&number.to_le_bytes())
    }

    fn command_examples(&self) -> &'static [&'static str] {
        &["-30"]
    }
}

/// Returns the context for applying the command at `index`. The term is 1, and the time is `index`
/// seconds.
pub fn at(index: u64) -> ApplyContext {
    ApplyContext::new(index, 1, Duration::from_secs(index))
}

/// Takes a snapshot of `machine` and returns its body.
pub fn body_of(machine: &impl StateMachine) -> Vec<u8> {
    let mut body = Vec::new();
    machine.snapshot()(&mut body).expect("the snapshot should serialize");
    body
}

/// Asserts that `M` satisfies the [`StateMachine`] contract for these commands and queries.
pub fn assert_machine_contract<M: StateMachine + Default>(commands: &[Bytes], queries: &[Bytes]) {
    let answers = |machine: &M| queries.iter().map(|query| machine.query(query)).collect::<Vec<_>>();
    // `watched` is queried and snapshotted at every step, `plain` only applies commands, and
    // `rebuilt` is restored from a snapshot halfway through.
    let mut watched = M::default();
    let mut plain = M::default();
    let half = commands.len() / 2;
    let mut rebuilt = M::default();
    let mut at_half = None;
    assert_eq!(watched.digest(), plain.digest(), "empty machines are equal");
    for (number, command) in commands.iter().enumerate() {
        if number == half {
            let frozen = watched.snapshot();
            at_half = Some((frozen, watched.digest(), answers(&watched)));
            rebuilt.restore(&mut body_of(&watched).as_slice()).expect("the snapshot should restore");
            assert_eq!(rebuilt.digest(), watched.digest(), "restored is equal");
        }
        let index = number as u64 + 1;
        let reply = watched.apply(command, at(index));
        assert_eq!(reply, plain.apply(command, at(index)), "equal replies to command {number}");
        if number >= half {
            assert_eq!(reply, rebuilt.apply(command, at(index)), "a rebuilt machine replies alike to command {number}");
        }
        let before = watched.digest();
        assert_eq!(answers(&watched), answers(&watched), "queries answer alike");
        drop(watched.snapshot());
        assert_eq!(watched.digest(), before, "queries and snapshots change nothing");
        assert_eq!(watched.digest(), plain.digest(), "equal digests after command {number}");
    }
    assert_eq!(answers(&watched), answers(&plain));
    assert_eq!(body_of(&watched), body_of(&plain), "equal states have equal snapshots");
    if !commands.is_empty() {
        assert_eq!((rebuilt.digest(), answers(&rebuilt)), (watched.digest(), answers(&watched)));
    }
    if let Some((frozen, digest, answered)) = at_half {
        // The snapshot taken halfway must not include later commands. Restoring it must replace the
        // machine's existing state.
        let mut body = Vec::new();
        frozen(&mut body).expect("the snapshot should serialize");
        plain.restore(&mut body.as_slice()).expect("the snapshot should restore");
        assert_eq!((plain.digest(), answers(&plain)), (digest, answered), "a snapshot should ignore later commands");
    }
}
