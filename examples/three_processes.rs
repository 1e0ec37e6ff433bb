//! Replicates a custom state machine, a registry of unique names, across three processes over TCP.
//!
//! Run each node in its own terminal. Pass `--bootstrap` on the first start only:
//!
//! ```text
//! cargo run --example three_processes -- 1 --bootstrap        and the same for 2 and 3
//! cargo run --example three_processes -- take alice           a client, in a fourth one
//! raft-tui attach 127.0.0.1:7211                              watch them; kill one and start it again
//! ```
#![allow(clippy::print_stdout, reason = "an example shows what it does")]

use std::collections::BTreeSet;
use std::io::{self, BufRead as _, BufReader, Read, Write};

use raft_tui::machine::{ApplyContext, Bytes, CommandSet, Frozen, StateMachine};
use raft_tui::{Client, Server};

/// A set of names. A command claims a name, and a query looks one up.
#[derive(Default)]
struct Registry {
    names: BTreeSet<String>,
    digest: u128,
}

impl Registry {
    fn take(&mut self, name: &str) -> bool {
        let is_new = self.names.insert(name.to_owned());
        if is_new {
            // Summing the hashes makes the digest independent of insertion order.
            let hash = name.bytes().fold(7_u128, |hash, byte| hash.wrapping_mul(1_000_003) ^ u128::from(byte));
            self.digest = self.digest.wrapping_add(hash);
        }
        is_new
    }
}

impl StateMachine for Registry {
    fn apply(&mut self, command: &[u8], _context: ApplyContext) -> Bytes {
        match str::from_utf8(command) {
            Ok(name) if !name.contains('\n') => if self.take(name) { "yours" } else { "taken" }.into(),
            _ => "not a name".into(),
        }
    }

    fn query(&self, query: &[u8]) -> Bytes {
        let is_taken = str::from_utf8(query).is_ok_and(|name| self.names.contains(name));
        if is_taken { "taken" } else { "free" }.into()
    }

    fn snapshot(&self) -> Frozen {
        let names = self.names.clone();
        Box::new(move |file: &mut dyn Write| names.iter().try_for_each(|name| writeln!(file, "{name}")))
    }

    fn restore(&mut self, file: &mut dyn Read) -> io::Result<()> {
        *self = Self::default();
        for name in BufReader::new(file).lines() {
            self.take(&name?);
        }
        Ok(())
    }

    fn digest(&self) -> u128 {
        self.digest
    }

    fn commands(&self) -> &'static dyn CommandSet {
        &Names
    }
}

/// The command syntax. Nodes parse commands for consoles, so `raft-tui submit alice` works and
/// `submit 'a b'` is rejected.
struct Names;

impl CommandSet for Names {
    fn name(&self) -> &'static str {
        "registry"
    }

    fn parse_command(&self, text: &str) -> Result<Bytes, String> {
        match text.split_whitespace().collect::<Vec<_>>().as_slice() {
            [name] => Ok(name.to_lowercase().into()),
            _ => Err("a name is one word, such as `submit alice`".to_owned()),
        }
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    // Node 1 listens for peers on port `base + 1` and for clients on port `base + 11`.
    let base: u16 = std::env::var("BASE_PORT").map_or(Ok(7200), |port| port.parse())?;
    let address = |port: u64| format!("127.0.0.1:{}", u64::from(base) + port);
    // Without a token file, any local user can do everything except inject faults.
    let token_file = std::env::var_os("TOKEN_FILE");
    if let [verb, name] = arguments.as_slice()
        && verb == "take"
    {
        let mut client = Client::builder((1..=3).map(|id| address(10 + id)));
        if let Some(file) = token_file {
            client = client.token_file(file);
        }
        println!("{name}: {:?}", client.connect().await?.submit(name.clone()).await?.reply);
        return Ok(());
    }
    let id = arguments.first().ok_or("which node: 1, 2 or 3?")?.parse()?;
    let mut server = Server::builder()
        .id(id)
        .peers((1..=3).map(|id| (id, address(id))))
        .control(address(10 + id))
        .data_dir(format!("three-processes-{id}"))
        .machine(Registry::default)
        .bootstrap(arguments.iter().any(|argument| argument == "--bootstrap"));
    if let Some(file) = token_file {
        server = server.token_file(file).chaos(true);
    }
    println!("node {id}: clients and consoles at {}", address(10 + id));
    Ok(server.serve().await?)
}
