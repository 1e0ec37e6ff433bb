//! A node that says to consoles what a test tells it to, over loopback.

use raft_tui::server::control::protocol::{
    Admission, Challenge, ControlReply, ControlRequest, FRAME_BYTES_MAX, FollowDetail, FromConsole, FromNode,
    HELLO_BYTES_MAX, Hello, Member, NodeState, Proof, VERSIONS, Welcome,
};
use std::net::SocketAddr;
use std::sync::Arc;

use raft_tui::model::{Access, RefusalCode, RunState, Surroundings};
use raft_tui::raft::{Epoch, NodeId};
use raft_tui::server::control::client::{Connection, ConnectionSpec, NodeSnapshot};
use raft_tui::transport::frame::{FrameReader, FrameWriter, frames};
use raft_tui::transport::net::{Listener, Net as _, Tcp};

use super::views;
use super::wait::with_timeout;

pub struct Scripted {
    pub door: Box<dyn Listener>,
}

impl Scripted {
    pub async fn new() -> Self {
        Self { door: Tcp.listen("127.0.0.1:0").await.expect("a port") }
    }

    pub fn address(&self) -> SocketAddr {
        self.door.address()
    }

    pub fn spec(&self) -> ConnectionSpec {
        spec(self.address().to_string())
    }

    /// Takes the next console in as far as its first words.
    pub async fn greeted(&mut self) -> (Talk, Hello) {
        let (wire, _) = with_timeout(self.door.accept()).await.expect("somebody comes");
        let (mut reader, writer) = frames(wire, HELLO_BYTES_MAX);
        let hello = with_timeout(reader.next()).await.expect("a frame").expect("a hello");
        (Talk { reader, writer }, hello)
    }

    /// Takes the next console in.
    pub async fn accept(&mut self, welcome: &Welcome) -> Talk {
        self.accept_as(VERSIONS.1, welcome).await
    }

    /// The same as a node of a program that speaks at most this version.
    pub async fn accept_as(&mut self, version: u16, welcome: &Welcome) -> Talk {
        let (mut talk, _) = self.greeted().await;
        let challenge = Challenge::Prove { version, nonce: [7; 32], proof_wanted: false };
        talk.writer.send(&challenge).await.expect("it listens");
        let _: Proof = with_timeout(talk.reader.next()).await.expect("a frame").expect("a proof");
        talk.let_in(welcome).await;
        talk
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
        detail: FollowDetail::Everything { every_ms: 50 },
    }
}

/// What node n1 of a cluster of one says of itself in its incarnation `epoch`.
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
    }
}

pub fn picture(epoch: u64, now_us: u64) -> NodeState {
    let mut own = views::report(1);
    own.status.epoch = Epoch(epoch);
    NodeState {
        data_bytes: None,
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
        surroundings: Surroundings::default(),
        sent: Vec::new(),
        tail: [].into(),
    }
}

/// A console that was let in.
pub struct Talk {
    pub reader: FrameReader,
    pub writer: FrameWriter,
}

impl Talk {
    pub async fn let_in(&mut self, welcome: &Welcome) {
        self.reader.set_max_bytes(FRAME_BYTES_MAX);
        self.writer.set_max_bytes(FRAME_BYTES_MAX);
        self.writer.send(&Admission::Welcome(Box::new(welcome.clone()))).await.expect("it listens");
    }

    pub async fn say(&mut self, said: FromNode) {
        self.writer.send(&said).await.expect("it listens");
    }

    /// The next that the console says but that it is there, and what was before it: that is answered.
    pub async fn next(&mut self) -> FromConsole {
        loop {
            match with_timeout(self.reader.next()).await.expect("a frame").expect("it goes on") {
                FromConsole::Alive { echo } => self.say(FromNode::Alive { echo }).await,
                FromConsole::Ask { id, request: ControlRequest::Journal, .. } => {
                    let reply = ControlReply::Refused { code: RefusalCode::Unsupported, why: "no journal".into() };
                    self.say(FromNode::Answered { id, reply }).await;
                }
                said => return said,
            }
        }
    }

    /// All that the console says until it says that it is there for the second time.
    pub async fn until_alive(&mut self) -> Vec<FromConsole> {
        let (mut said, mut alive) = (Vec::new(), 0);
        while alive < 2 {
            match with_timeout(self.reader.next()).await.expect("a frame").expect("it goes on") {
                FromConsole::Alive { .. } => alive += 1,
                other => said.push(other),
            }
        }
        said
    }

    /// The number of the next request.
    pub async fn asked(&mut self) -> u64 {
        loop {
            if let FromConsole::Ask { id, .. } = self.next().await {
                return id;
            }
        }
    }
}

/// Waits until a line has heard something.
pub async fn heard(line: &Connection, what: impl FnMut(&NodeSnapshot) -> bool) -> NodeSnapshot {
    let mut heard = line.heard();
    let heard = with_timeout(heard.wait_for(what)).await.expect("the line lives");
    heard.clone()
}
