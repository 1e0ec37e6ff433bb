//! A scripted node that sends consoles whatever a test specifies, over loopback TCP.

use raft_tui::model::provenance::Provenance;
use raft_tui::server::control::protocol::{
    Admission, Challenge, ControlReply, ControlRequest, FRAME_BYTES_MAX, FromConsole, FromNode, HELLO_BYTES_MAX, Hello,
    Member, NodeState, Proof, Purpose, SubscriptionLevel, VERSIONS, Welcome,
};
use std::net::SocketAddr;
use std::sync::Arc;

use raft_tui::model::{Access, NodeEnvironment, RefusalCode, RunState};
use raft_tui::raft::{Epoch, NodeId};
use raft_tui::server::control::client::{Connection, ConnectionSpec, NodeSnapshot};
use raft_tui::transport::frame::{FrameReader, FrameWriter, frames};
use raft_tui::transport::net::{Listener, Net as _, Tcp};
use raft_tui::util::facts::Facts;

use super::views;
use super::wait::with_timeout;

pub struct ScriptedNode {
    pub listener: Box<dyn Listener>,
}

impl ScriptedNode {
    pub async fn new() -> Self {
        Self { listener: Tcp.listen("127.0.0.1:0").await.expect("a loopback port should be free") }
    }

    pub fn address(&self) -> SocketAddr {
        self.listener.address()
    }

    pub fn spec(&self) -> ConnectionSpec {
        spec(self.address().to_string())
    }

    /// Accepts the next connection and reads its `Hello`.
    pub async fn accept_hello(&mut self) -> (ConsoleConnection, Hello) {
        let (wire, _) = with_timeout(self.listener.accept()).await.expect("a console should connect");
        let (mut reader, writer) = frames(wire, HELLO_BYTES_MAX);
        let hello = with_timeout(reader.next())
            .await
            .expect("the frame should be valid")
            .expect("the console should send a hello");
        (ConsoleConnection { reader, writer }, hello)
    }

    /// Accepts the next connection and completes the handshake.
    pub async fn accept(&mut self, welcome: &Welcome) -> ConsoleConnection {
        let (mut console, _) = self.accept_hello().await;
        let challenge = Challenge::Prove { version: VERSIONS.1, nonce: [7; 32], proof_wanted: false };
        console.writer.send(&challenge).await.expect("the message should be sent");
        let _: Proof = with_timeout(console.reader.next())
            .await
            .expect("the frame should be valid")
            .expect("the console should send a proof");
        let purpose = with_timeout(console.reader.next::<Purpose>()).await;
        purpose.expect("the frame should be valid").expect("the console should send its purpose");
        console.send_welcome(welcome).await;
        console
    }
}

pub fn spec(address: String) -> ConnectionSpec {
    ConnectionSpec {
        net: Arc::new(Tcp),
        address,
        access: Access::Operator,
        name: "tester".into(),
        session: 5,
        token: None,
        token_file: None,
        tls: None,
        detail: SubscriptionLevel::Everything { interval_ms: 50 },
    }
}

/// Returns the welcome message of n1, the only member of its cluster, in incarnation `epoch`.
pub fn welcome(epoch: u64) -> Welcome {
    Welcome {
        node: NodeId(1),
        cluster: 77,
        name: "here".into(),
        epoch: Epoch(epoch),
        program: "1.2.3".into(),
        machine: "kv".into(),
        access: Access::Operator,
        chaos: false,
        members: vec![Member { id: NodeId(1), peer_address: "127.0.0.1:1".into(), control_address: None }],
        insecure: false,
        provenance: Provenance::default(),
    }
}

pub fn sample_state(epoch: u64, now_us: u64) -> NodeState {
    let mut own = views::report(1);
    own.status.epoch = Epoch(epoch);
    NodeState {
        facts: Facts::default(),
        data_bytes: None,
        delays: None,
        alarm_kinds: Vec::new(),
        id: NodeId(1),
        run_state: RunState::Running,
        own: Some(own),
        now_us,
        up_us: now_us,
        links: Vec::new(),
        faults: Vec::new(),
        alarms: Vec::new(),
        members: welcome(epoch).members,
        consoles: 1,
        console_bytes: 0,
        dropped_details: 0,
        environment: NodeEnvironment::default(),
        sent: Vec::new(),
        tail: [].into(),
        data: None,
    }
}

/// The node's end of a connection to a console.
pub struct ConsoleConnection {
    pub reader: FrameReader,
    pub writer: FrameWriter,
}

impl ConsoleConnection {
    pub async fn send_welcome(&mut self, welcome: &Welcome) {
        self.reader.set_max_bytes(FRAME_BYTES_MAX);
        self.writer.set_max_bytes(FRAME_BYTES_MAX);
        let admission = Admission::Welcome(Box::new(welcome.clone()), welcome.provenance.clone());
        self.writer.send(&admission).await.expect("the message should be sent");
    }

    pub async fn send(&mut self, message: FromNode) {
        self.writer.send(&message.for_wire(VERSIONS.1)).await.expect("the message should be sent");
    }

    /// Returns the console's next message. Pings and journal requests are answered automatically
    /// and skipped.
    pub async fn next(&mut self) -> FromConsole {
        loop {
            match with_timeout(self.reader.next())
                .await
                .expect("the frame should be valid")
                .map(|message: FromConsole| message.received(VERSIONS.1).unwrap())
                .expect("the connection should stay open")
            {
                FromConsole::Alive { echo } => self.send(FromNode::Alive { echo }).await,
                FromConsole::Request { id, request: ControlRequest::Journal, .. } => {
                    let reply = ControlReply::Refused { code: RefusalCode::Unsupported, message: "no journal".into() };
                    self.send(FromNode::Reply { id, reply }).await;
                }
                message => return message,
            }
        }
    }

    /// Reads until the console has sent two `Alive` pings, and returns the other messages that it
    /// sent meanwhile.
    pub async fn until_alive(&mut self) -> Vec<FromConsole> {
        let mut messages = Vec::new();
        let mut alive = 0;
        while alive < 2 {
            match with_timeout(self.reader.next())
                .await
                .expect("the frame should be valid")
                .expect("the connection should stay open")
            {
                FromConsole::Alive { .. } => alive += 1,
                other => messages.push(other),
            }
        }
        messages
    }

    /// Waits for the console's next request, and returns its number.
    pub async fn next_request_id(&mut self) -> u64 {
        loop {
            if let FromConsole::Request { id, .. } = self.next().await {
                return id;
            }
        }
    }
}

/// Waits until the connection's snapshot of the node satisfies `condition`.
pub async fn wait_for_snapshot(connection: &Connection, condition: impl FnMut(&NodeSnapshot) -> bool) -> NodeSnapshot {
    let mut watch = connection.snapshot();
    let snapshot = with_timeout(watch.wait_for(condition)).await.expect("the connection task should be running");
    snapshot.clone()
}
