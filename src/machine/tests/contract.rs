//! Tests of the `StateMachine` and `CommandSet` contracts, using the key-value store and a ledger.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::io::{self, Read};
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

use crate::machine::kv::{self, KvStore};
use crate::machine::{
    self, ApplyContext, CommandSet, Frozen, PlainText, ReplicatedState, ReplyValue, StateMachine, Translation,
};
use crate::model::grammar::Grammar;
use crate::model::{Operation, narrate};
use crate::node::{ClientOutcome, Node, NodeInput, NodeOutput};
use crate::raft::{COMMAND_BYTES_MAX, Configuration, Epoch, NodeId, Options, Raft, Recovered, TICK_US, Ticket};
use bytes::Bytes;
use proptest::prelude::*;

use crate::support::second_machine::{Ledger, assert_machine_contract, at};
use crate::support::views::applied_answer;

fn amount(amount: i64) -> Bytes {
    Bytes::copy_from_slice(&amount.to_le_bytes())
}

#[test]
fn example_ledger_sums_amounts_and_ignores_malformed_commands() {
    let mut ledger = Ledger::default();
    assert_eq!(ledger.apply(&amount(70), at(1)), 1_u64.to_le_bytes().as_slice());
    assert_eq!(ledger.apply(&amount(-30), at(2)), 2_u64.to_le_bytes().as_slice());
    assert_eq!(ledger.apply(b"nonsense, of another length", at(3)), Bytes::new());
    assert_eq!(ledger.query(b""), amount(40));
    assert_eq!(ledger.query(&1_u64.to_le_bytes()), amount(70));
}

#[test]
fn console_parses_and_prints_commands_in_the_state_machines_own_syntax() {
    let ledger = Ledger::default().commands();
    let grammar = Grammar::new(ledger);
    let submit = Operation::Submit { command: amount(-30), via: None };
    assert_eq!(grammar.parse("submit -30"), Ok(submit.clone()));
    assert_eq!(grammar.print(&submit), "submit -30");
    assert_eq!(grammar.parse("submit lots").unwrap_err().to_string(), "an amount is a whole number");
    assert!(grammar.parse("submit").unwrap_err().to_string().ends_with("for example `submit -30`"));
    assert!(grammar.help().any(|(_, meaning)| meaning.contains(": -30;")));
    // The ledger doesn't format its replies, so they are shown as raw bytes.
    let applied = applied_answer(&[2, 0xff], 3_000);
    assert_eq!(narrate::describe_answer_with(&applied, ledger), "0x02ff (entry 132 of term 7, after 3ms)");
}

#[test]
fn plain_text_commands_parse_verbatim_and_print_escaped_and_truncated() {
    let text = PlainText;
    for line in ["add 5", r"C:\new", "é", "0x02ff"] {
        let command = text.parse_command(&format!("{line} \r\n")).unwrap();
        assert_eq!((command.as_ref(), text.describe_command(&command).as_str()), (line.as_bytes(), line));
        assert_eq!(text.parse_query(line).unwrap(), command);
    }
    let long = "é".repeat(80);
    let cut = format!("{}…(+60)", "é".repeat(50));
    let shown: [(&[u8], &str); 4] =
        [(b"", "(empty)"), (b"\x1b[2J", r"\x1b[2J"), (&[0xc3, 0x28, 0], "0xc32800"), (long.as_bytes(), &cut)];
    for (bytes, line) in shown {
        assert_eq!([text.describe_command(bytes), text.describe_query(bytes), text.describe_reply(bytes)], [line; 3]);
    }
    assert_eq!(text.print_reply(long.as_bytes()), long);
    assert_eq!(text.reply_value(b"5"), ReplyValue::Bytes("5".into()));
    assert_eq!(text.mask_values("add 5"), "‹5 bytes›");
    assert_ne!(text.generate(0), text.generate(1));
}

#[test]
fn kv_and_plain_text_command_sets_are_found_by_name() {
    assert_eq!(machine::by_name("kv").name(), KvStore::default().commands().name());
    assert_eq!(machine::by_name(PlainText.name()).name(), PlainText.name());
}

#[test]
fn node_parses_and_formats_commands_unknown_to_console() {
    let console = machine::by_name("ledger");
    let node = Ledger::default().commands();
    let translated = |typed: &Bytes| Translation::from_bytes(typed).unwrap().translate(node);
    let typed = console.parse_command(" -30\n").unwrap();
    assert_eq!((translated(&typed), console.describe_command(&typed).as_str()), (Ok(amount(-30)), "-30"));
    let wrong = console.parse_command("lots").unwrap();
    assert_eq!(translated(&wrong), Err("an amount is a whole number".to_owned()));
    assert_eq!(translated(&console.generate(7)), Ok(node.generate(7)));
    let reply = Translation::Reply(amount(5)).translate(node).unwrap();
    assert_eq!(console.describe_reply(&reply), node.describe_reply(&amount(5)));
    assert_eq!(console.reply_value(&reply), node.reply_value(&amount(5)));
    // The console relies on a node to format replies. It shows an unformatted reply as raw bytes.
    assert_eq!(console.describe_reply(&[0xff]), "0xff");
}

/// A state machine that sends each command's [`ApplyContext`] to the test.
struct Recorder(Sender<ApplyContext>);

impl StateMachine for Recorder {
    fn apply(&mut self, _command: &[u8], context: ApplyContext) -> Bytes {
        self.0.send(context).unwrap();
        Bytes::new()
    }

    fn query(&self, _query: &[u8]) -> Bytes {
        Bytes::new()
    }

    fn snapshot(&self) -> Frozen {
        Box::new(|_| Ok(()))
    }

    fn restore(&mut self, _body: &mut dyn Read) -> io::Result<()> {
        Ok(())
    }

    fn digest(&self) -> u128 {
        0
    }
}

/// Starts a single-node cluster from `disk`, lets it elect itself, and submits a command at time
/// `now`. Returns the contexts of all applied commands.
fn run_once(disk: &mut Recovered, now: Duration) -> Vec<ApplyContext> {
    disk.epoch = Epoch(disk.epoch.0 + 1);
    let (sender, contexts) = channel();
    let raft = Raft::new(Options::new(NodeId(1), Configuration::first(1)), disk.clone(), 1);
    let mut node = Node::new(raft, ReplicatedState::new(Box::new(Recorder(sender))), 100);
    let command = NodeInput::Submit { ticket: Ticket(1), command: "a command".into() };
    let mut inputs = vec![NodeInput::Tick];
    let mut later = vec![command];
    let mut ticks_left = 40;
    while !inputs.is_empty() {
        let mut written = Vec::new();
        let now_us = u64::try_from(now.as_micros()).unwrap() - ticks_left * TICK_US;
        node.turn(now_us, inputs.drain(..), &mut |output| {
            if let NodeOutput::Persist(persist) = output {
                disk.hard_state = persist.hard_state.unwrap_or(disk.hard_state);
                disk.entries.extend_from_slice(&persist.entries);
                written.push(NodeInput::Persisted(persist.point));
            }
        });
        inputs = written;
        if ticks_left > 0 {
            ticks_left -= 1;
            inputs.push(NodeInput::Tick);
        } else if inputs.is_empty() {
            inputs.append(&mut later);
        }
    }
    contexts.try_iter().collect()
}

#[test]
fn apply_context_has_log_position_and_monotonic_time() {
    let seconds = Duration::from_secs;
    let mut disk = Recovered::default();
    // Each new leader appends a no-op entry, which the state machine doesn't see.
    let first = ApplyContext::new(2, 1, seconds(50));
    assert_eq!(run_once(&mut disk, seconds(50)), [first]);
    // The clock restarts with the process, so it is now behind the last command's time.
    let second = ApplyContext::new(4, 2, seconds(50));
    assert_eq!(run_once(&mut disk, seconds(7)), [first, second]);
    // This leader's clock is ahead of the previous command's timestamp, yet the new command gets
    // the same timestamp. A leader adds only the time that has elapsed since it saw the previous
    // command, which is zero here.
    let third = ApplyContext::new(6, 3, seconds(50));
    assert_eq!(run_once(&mut disk, seconds(51)), [first, second, third]);
}

#[test]
fn oversized_command_is_rejected_immediately() {
    let raft = Raft::new(Options::new(NodeId(1), Configuration::first(1)), Recovered::default(), 1);
    let mut node = Node::new(raft, ReplicatedState::new(Box::new(Ledger::default())), 100);
    let command = Bytes::from(vec![0; COMMAND_BYTES_MAX + 1]);
    let mut answers = Vec::new();
    node.turn(0, [NodeInput::Submit { ticket: Ticket(1), command }], &mut |output| {
        if let NodeOutput::Answer(ticket, outcome) = output {
            answers.push((ticket, outcome));
        }
    });
    let reason = "a command of 4194305 bytes is too long; the limit is 4194304".into();
    assert_eq!(answers, [(Ticket(1), ClientOutcome::NotApplied { reason })]);
}

#[test]
fn state_machines_satisfy_contract_with_no_commands_applied() {
    assert_machine_contract::<Ledger>(&[], &[Bytes::new()]);
    assert_machine_contract::<KvStore>(&[], &[Bytes::new()]);
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(64) })]

    #[test]
    fn example_ledger_satisfies_state_machine_contract(amounts in prop::collection::vec(any::<i64>(), 0..40)) {
        let commands: Vec<Bytes> = amounts.into_iter().map(amount).collect();
        assert_machine_contract::<Ledger>(&commands, &[Bytes::new(), amount(3), Bytes::from_static(b"?")]);
    }

    #[test]
    fn kv_store_satisfies_state_machine_contract(commands in prop::collection::vec(super::kv_commands::few_keys(), 0..40)) {
        let mut commands: Vec<Bytes> = commands.iter().map(kv::KvCommand::encode).collect();
        commands.push(Bytes::from_static(b"no command"));
        let queries = ["LIST", "LIST a 2", "GET a", "GET nowhere"].map(|line| kv::parse_query(line).unwrap());
        assert_machine_contract::<KvStore>(&commands, &queries);
    }
}
