//! Replicates a custom state machine on three in-process nodes: `cargo run --example counter`.
#![allow(clippy::print_stdout, reason = "an example shows what it does")]

use std::io::{self, Read, Write};
use std::time::Duration;

use raft_tui::Cluster;
use raft_tui::machine::{ApplyContext, Bytes, Frozen, StateMachine};

/// A running total. Each command is a decimal number to add. Commands and queries return the sum.
#[derive(Default)]
struct Counter(i64);

impl StateMachine for Counter {
    fn apply(&mut self, command: &[u8], _context: ApplyContext) -> Bytes {
        match str::from_utf8(command).map(str::parse::<i64>) {
            Ok(Ok(number)) => self.0 = self.0.wrapping_add(number),
            // Invalid commands must produce the same reply on every node.
            _ => return "not a number".into(),
        }
        self.0.to_string().into()
    }

    fn query(&self, _query: &[u8]) -> Bytes {
        self.0.to_string().into()
    }

    fn snapshot(&self) -> Frozen {
        let sum = self.0;
        Box::new(move |file: &mut dyn Write| file.write_all(&sum.to_le_bytes()))
    }

    fn restore(&mut self, file: &mut dyn Read) -> io::Result<()> {
        let mut sum = [0; 8];
        file.read_exact(&mut sum)?;
        self.0 = i64::from_le_bytes(sum);
        Ok(())
    }

    fn digest(&self) -> u128 {
        u128::from(self.0.cast_unsigned())
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let cluster = Cluster::builder().nodes(3).in_memory().machine(Counter::default).start().await?;
    let client = cluster.client();
    for number in ["20", "22"] {
        let applied = client.submit(number).await?;
        println!("{number} is entry {} of the log, the sum is now {:?}", applied.index, applied.reply);
    }

    let leader = cluster.wait_for_leader(Duration::from_secs(10)).await?;
    cluster.crash(leader).await?;
    println!("node {leader} led and has crashed");
    println!("the others still know the sum: {:?}", client.read("").await?);

    cluster.restart(leader).await?;
    cluster.wait_for_convergence(Duration::from_secs(10)).await?;
    println!("node {leader} is back and has caught up");
    Ok(cluster.shut_down().await?)
}
