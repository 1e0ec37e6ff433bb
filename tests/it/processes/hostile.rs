//! Three real nodes in the hands of whoever reaches their ports, while clients go on.
//!
//! Cluster time runs slowly, so that an election means that somebody brought it about, and not a busy machine.

use raft_tui::node::ClientOutcome;
use std::collections::{BTreeMap, VecDeque};
use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use raft_tui::machine::StateMachine as _;
use raft_tui::machine::kv::KvStore;
use raft_tui::model::operation::{Access, Operation};
use raft_tui::model::{PeerTraffic, grammar};
use raft_tui::raft::rng::Rng;
use raft_tui::raft::status::Status;
use raft_tui::raft::{Epoch, NodeId, Term, VERSION};
use raft_tui::server::control::protocol::{ControlReply, ControlRequest, FollowDetail, FromConsole, NodeState};
use raft_tui::transport::net::{Net as _, Tcp};
use raft_tui::transport::tcp::handshake::{HandshakeError, PeerHello, PeerRefusal};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::support::consoles::{Console, Greeting, LoginError, sample_requests, token};
use crate::support::members::{Running, three, write as submit};
use crate::support::nodes::write_secret;
use crate::support::require::{Need, require};
use crate::support::second_machine::at;
use crate::support::wait::{TIMEOUT, eventually_async, retry_async};
use crate::support::wire::{handshake_as, hello};

/// How fast cluster time runs: a leader may hear nothing for many seconds before another is elected.
const PACE: [&str; 2] = ["--pace", "1/16"];
/// Connections in all, and about how many of them at a time.
const CONNECTIONS: usize = 10_000;
const AT_A_TIME: usize = 960;
const WRITERS: u64 = 4;
/// What a node may grow by.
const GROWTH_KIB: u64 = 64 << 10;

/// Somebody on the way to a port, who writes down what callers say, and alters a bit of it when told to.
struct Middle {
    port: u16,
    recorded: Mutex<Vec<Vec<u8>>>,
    alter: AtomicBool,
    altered: AtomicU64,
}

/// What is kept of one connection.
const RECORDED_MAX: usize = 64 << 10;
/// By then a handshake is over.
const GREETING_BYTES: usize = 700;

impl Middle {
    async fn before(target: u16) -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let middle = Arc::new(Self {
            port: listener.local_addr().expect("an address").port(),
            recorded: Mutex::default(),
            alter: AtomicBool::new(false),
            altered: AtomicU64::new(0),
        });
        let carried = Arc::clone(&middle);
        tokio::spawn(async move {
            while let Ok((caller, _)) = listener.accept().await {
                let Ok(called) = TcpStream::connect(("127.0.0.1", target)).await else { continue };
                tokio::spawn(Arc::clone(&carried).carry(caller, called));
            }
        });
        middle
    }

    async fn carry(self: Arc<Self>, caller: TcpStream, called: TcpStream) {
        let (mut from_caller, mut to_caller) = caller.into_split();
        let (mut from_called, mut to_called) = called.into_split();
        let back = tokio::spawn(async move { tokio::io::copy(&mut from_called, &mut to_caller).await });
        let place = {
            let mut recorded = self.recorded.lock().expect("nobody panicked");
            recorded.push(Vec::new());
            recorded.len() - 1
        };
        let (mut buffer, mut carried) = (vec![0; 16 << 10], 0);
        while let Ok(count @ 1..) = from_caller.read(&mut buffer).await {
            if carried > GREETING_BYTES && self.alter.swap(false, Relaxed) {
                buffer[count - 1] ^= 1;
                self.altered.fetch_add(1, Relaxed);
            } else {
                let mut recorded = self.recorded.lock().expect("nobody panicked");
                if recorded[place].len() < RECORDED_MAX {
                    recorded[place].extend_from_slice(&buffer[..count]);
                }
            }
            carried += count;
            if to_called.write_all(&buffer[..count]).await.is_err() {
                break;
            }
        }
        // The called one hung up, or its end was heard: so does the caller's.
        back.abort();
    }

    /// The longest that one caller has said.
    fn longest(&self) -> Vec<u8> {
        let recorded = self.recorded.lock().expect("nobody panicked");
        recorded.iter().max_by_key(|said| said.len()).cloned().unwrap_or_default()
    }
}

/// Connects, says this, and waits until it is hung up on.
async fn knock(address: SocketAddr, said: &[u8]) {
    // A connection that the crowd kept out is tried again.
    let mut stream = retry_async(async move || {
        if let Ok(Ok(stream)) = timeout(Duration::from_secs(5), TcpStream::connect(address)).await {
            return Ok(stream);
        }
        Err(format!("{address} takes no connections"))
    })
    .await;
    let _ = stream.write_all(said).await;
    let mut heard = Vec::new();
    // A reset is as good as an end.
    let _ = timeout(TIMEOUT, stream.read_to_end(&mut heard)).await.expect("it hangs up");
}

/// All that one can do at one port without knowing a secret.
async fn pester(address: SocketAddr, recorded: Arc<Vec<Vec<u8>>>, seed: u64) -> u64 {
    let mut rng = Rng::new(seed);
    let mut knocks = 0;
    for _ in 0..20 {
        let garbage: Vec<u8> = (0..5_000).map(|_| rng.below(256) as u8).collect();
        knock(address, &garbage).await;
        knocks += 1;
    }
    for length in [1_025_u32, 1 << 20, (8 << 20) + 1, 1 << 31, u32::MAX] {
        knock(address, &[&length.to_be_bytes()[..], &[7; 2_000]].concat()).await;
        knocks += 1;
    }
    for said in recorded.iter() {
        // As it was, then broken off, then with one bit in another state.
        knock(address, said).await;
        for _ in 0..10 {
            let end = rng.below(said.len().min(400) as u64) as usize;
            let mut stream = TcpStream::connect(address).await;
            if let Ok(stream) = &mut stream {
                let _ = stream.write_all(&said[..end]).await;
            }
            let mut altered = said.clone();
            altered[rng.below(said.len().min(400) as u64) as usize] ^= 1 << rng.below(8);
            knock(address, &altered).await;
            knocks += 2;
        }
        knocks += 1;
        let stream = timeout(TIMEOUT, TcpStream::connect(address)).await.expect("in time");
        let (mut read, mut write) = stream.expect("it listens").into_split();
        let slow = async {
            for byte in said {
                if write.write_all(&[*byte]).await.is_err() {
                    return;
                }
                sleep(Duration::from_secs(1)).await;
            }
        };
        let mut heard = Vec::new();
        tokio::select! {
            _ = read.read_to_end(&mut heard) => {}
            () = slow => panic!("somebody may say a byte a second for as long as he likes"),
        }
        knocks += 1;
    }
    knocks
}

/// Many connections from many addresses of this machine; how many came through.
async fn crowd(address: SocketAddr, count: usize, recorded: Arc<Vec<Vec<u8>>>) -> usize {
    let mut there = VecDeque::new();
    let mut came = 0;
    for number in 0..count {
        let socket = TcpSocket::new_v4().expect("there is room");
        let from = Ipv4Addr::new(127, 0, 0, 2 + (number % 30) as u8);
        let bound = socket.bind((from, 0).into());
        if bound.is_ok()
            && let Ok(Ok(mut stream)) = timeout(Duration::from_secs(10), socket.connect(address)).await
        {
            came += 1;
            let said = &recorded[number % recorded.len()];
            // A third says nothing, a third half a word, a third a whole one.
            let end = [0, 30, said.len()][number % 3];
            let _ = stream.try_write(&said[..end]);
            let _ = stream.flush().await;
            there.push_back(stream);
        }
        if there.len() > AT_A_TIME / 6 {
            there.pop_front();
        }
    }
    came
}

async fn enter(port: u16, access: Access, number: u8) -> Result<Console, LoginError> {
    let wire = Tcp.dial(&format!("127.0.0.1:{port}")).await.map_err(|_| LoginError::Closed)?;
    Console::connect(wire, Greeting::new(access, Some(token(number)))).await
}

/// The same until it is let in: at the door it may have to give way to those who come after it.
async fn enter_at_last(port: u16, access: Access, number: u8) -> Console {
    retry_async(async move || {
        if let Ok(Ok(console)) = timeout(Duration::from_secs(10), enter(port, access, number)).await {
            return Ok(console);
        }
        Err(format!("nobody is let in at {port}"))
    })
    .await
}

async fn picture(port: u16) -> NodeState {
    let mut console = enter_at_last(port, Access::Viewer, 1).await;
    console.send(&FromConsole::Follow(FollowDetail::States { every_ms: 50 })).await;
    console.next_state().await
}

/// Says all that can be wished, without being allowed to do any of it but to look.
async fn wish_for_everything(port: u16) {
    for access in [Access::Operator, Access::Chaos] {
        // In a crowd the connection may close before there is an answer; let in he must not be.
        eventually_async!(
            matches!(enter(port, access, 1).await.map(|console| console.welcome), Err(LoginError::Rejected(_))),
            "{access:?} is not refused in words"
        );
    }
    let mut console = enter_at_last(port, Access::Viewer, 1).await;
    for request in sample_requests() {
        let reply = console.request(request.clone()).await;
        let may = matches!(request, ControlRequest::Read { .. } | ControlRequest::Disarm);
        assert!(may || matches!(reply, ControlReply::Refused { .. }), "{request:?} got {reply:?}");
    }
}

/// What was acknowledged, by its place in the log, and the longest time without.
#[derive(Default)]
struct Writes {
    acknowledged: BTreeMap<u64, Vec<u8>>,
    last: Option<Instant>,
    longest_gap: Duration,
}

impl Writes {
    fn note(&mut self, index: u64, command: &[u8]) {
        let now = Instant::now();
        let gap = self.last.replace(now).map_or(Duration::ZERO, |last| now - last);
        self.longest_gap = self.longest_gap.max(gap);
        assert!(self.acknowledged.insert(index, command.to_vec()).is_none(), "two writes at {index}");
    }
}

/// Writes to the leader over one connection, one after the other.
async fn write(mut console: Console, writer: u64, writes: Arc<Mutex<Writes>>, enough: Arc<AtomicBool>) {
    for number in 0_u64.. {
        if enough.load(Relaxed) {
            return;
        }
        let line = format!("submit SET k{writer}-{} v{number}", number % 25);
        let Ok(Operation::Submit { command, .. }) = grammar::parse(&line) else { panic!("{line}") };
        match console.request(ControlRequest::Submit { command: command.clone() }).await {
            ControlReply::Client(ClientOutcome::Applied { position, .. }) => {
                writes.lock().expect("nobody panicked").note(position.index.0, &command);
            }
            other => panic!("{line} got {other:?}"),
        }
        sleep(Duration::from_millis(10)).await;
    }
}

fn status(state: &NodeState) -> &Status {
    state.status().expect("its store is open")
}

/// Their pictures once all have applied the same, and at least up to `index`: pictures are some time apart. By then the
/// leader has raised the log version, which takes an entry of its own.
async fn converged(controls: &[u16], index: u64) -> Vec<NodeState> {
    retry_async(async || {
        let mut pictures = Vec::new();
        for control in controls {
            pictures.push(picture(*control).await);
        }
        let applied = pictures[0].status().map_or(0, |status| status.applied.0);
        let level = |picture: &NodeState| {
            picture.status().is_some_and(|status| {
                let raised = status.configuration.log_version() == VERSION;
                status.applied.0 == applied && status.leader.is_some() && raised
            })
        };
        if applied >= index && pictures.iter().all(level) {
            return Ok(pictures);
        }
        Err("the nodes do not come together")
    })
    .await
}

/// Three nodes that have a leader, and somebody on a way between two of them.
struct Besieged {
    _root: tempfile::TempDir,
    running: BTreeMap<u64, Running>,
    /// Where they listen to peers and to consoles.
    ports: Vec<u16>,
    controls: Vec<u16>,
    leader: NodeId,
    term: Term,
    /// Where the leader listens to consoles.
    lead: u16,
    /// Who has much to say to n1, and the way that it takes.
    talker: NodeId,
    between: Arc<Middle>,
}

impl Besieged {
    async fn start() -> Self {
        let root = tempfile::tempdir().expect("a folder");
        let tokens = root.path().join("tokens");
        let (viewer, operator) = (token(1).to_hex(), token(2).to_hex());
        write_secret(&tokens, &format!("viewer vera {viewer}\noperator otto {operator}\n"));
        let mut members = three(root.path(), &[PACE[0], PACE[1], "--token-file", tokens.to_str().expect("text")]);
        // What the others say to n1 is written down on the way.
        let mut ways = BTreeMap::new();
        for id in [2, 3] {
            let way = Middle::before(members[&1].listen).await;
            members.get_mut(&id).expect("it is one of three").peers.insert(1, way.port);
            ways.insert(id, way);
        }
        let running = members.iter().map(|(id, member)| (*id, member.start())).collect();
        let controls: Vec<_> = members.values().map(|member| member.control).collect();
        let before = converged(&controls, 0).await;
        let leader = status(&before[0]).leader.expect("there is one");
        // Followers speak with their leader only: one of the two has much to say to n1, whoever leads.
        let talker = if leader == NodeId(2) { NodeId(2) } else { NodeId(3) };
        Self {
            _root: root,
            running,
            ports: members.values().flat_map(|member| [member.listen, member.control]).collect(),
            controls,
            leader,
            term: status(&before[0]).hard_state.current_term,
            lead: members[&leader.0].control,
            talker,
            between: ways.remove(&talker.0).expect("one of both"),
        }
    }

    /// Everything that can be done from outside, all at once.
    async fn attack(&self, recorded: &Arc<Vec<Vec<u8>>>) -> Attack {
        let begun = Instant::now();
        let (mut pests, mut crowds, mut wishers) = (JoinSet::new(), JoinSet::new(), JoinSet::new());
        for (number, port) in (1..).zip(&self.ports) {
            let address = SocketAddr::from((Ipv4Addr::LOCALHOST, *port));
            pests.spawn(pester(address, Arc::clone(recorded), number));
            crowds.spawn(crowd(address, CONNECTIONS.div_ceil(self.ports.len()), Arc::clone(recorded)));
        }
        for control in &self.controls {
            wishers.spawn(wish_for_everything(*control));
        }
        // Meanwhile bits change on that way to n1, one connection after the other.
        for number in 1..=3 {
            self.between.alter.store(true, Relaxed);
            eventually_async!(self.between.altered.load(Relaxed) >= number, "{} says nothing to n1", self.talker);
            sleep(Duration::from_secs(1)).await;
        }
        let came = crowds.join_all().await.into_iter().sum();
        let flooded = begun.elapsed();
        let knocks = pests.join_all().await.into_iter().sum();
        wishers.join_all().await;
        Attack { came, flooded, knocks, lasted: begun.elapsed() }
    }

    /// The same leader in the same term, and nothing in log and state but what was acknowledged.
    async fn judge(&mut self, writes: &Writes) {
        for (id, process) in &mut self.running {
            assert!(!process.has_ended(), "n{id} has ended");
        }
        let (first, last) = (writes.acknowledged.first_key_value(), writes.acknowledged.last_key_value());
        let (first, last) = (*first.expect("one").0, *last.expect("one").0);
        assert_eq!(last - first + 1, writes.acknowledged.len() as u64, "something else is in the log");
        let mut state = KvStore::default();
        for (index, command) in &writes.acknowledged {
            state.apply(command, at(*index));
        }
        for picture in converged(&self.controls, last).await {
            let (id, status) = (picture.id, status(&picture));
            let stand = (status.leader, status.hard_state.current_term);
            assert_eq!(stand, (Some(self.leader), self.term), "there was an election");
            assert_eq!(status.applied.0, last, "something else was applied");
            assert_eq!(status.digest.0, state.digest(), "the state is not what was acknowledged");
            let traffic = picture.own.as_ref().and_then(|own| own.traffic.as_ref()).expect("it is counted");
            assert!(traffic.malformed >= 20 && traffic.turned_away >= 100, "{id} was left alone: {traffic:?}");
            let heard = |peer: &PeerTraffic| peer.bytes.is_some_and(|(received, sent)| received > 0 && sent > 0);
            assert!(traffic.peers.len() == 2 && traffic.peers.iter().all(heard), "{id}: {traffic:?}");
        }
    }

    /// Memory in KiB and open files of each.
    fn size(&self) -> BTreeMap<u64, (u64, usize)> {
        self.running.iter().map(|(id, process)| (*id, (process.resident_kib(), process.open_files()))).collect()
    }

    /// By how many KiB each has grown; none by much, and none keeps files open.
    async fn grown(&self, before: &BTreeMap<u64, (u64, usize)>) -> Vec<u64> {
        let mut grown = Vec::new();
        for (id, process) in &self.running {
            let (resident, files) = before[id];
            let more = process.resident_kib().saturating_sub(resident);
            assert!(more < GROWTH_KIB, "n{id} has grown by {more} KiB");
            grown.push(more);
            eventually_async!(process.open_files() <= files + 8, "n{id} keeps {} files open", process.open_files());
        }
        grown
    }
}

/// What an attack came to.
struct Attack {
    came: usize,
    flooded: Duration,
    knocks: u64,
    lasted: Duration,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a high limit of open files"]
async fn whoever_reaches_the_ports_brings_about_no_election_no_write_and_no_growth() {
    if !require(&[Need::OpenFiles(2_048)]) {
        return;
    }
    let room = raft_tui::util::process::raise_open_file_limit();
    let mut besieged = Besieged::start().await;
    let overheard = Middle::before(besieged.lead).await;
    let (writes, enough) = (Arc::<Mutex<Writes>>::default(), Arc::<AtomicBool>::default());
    let mut writers = JoinSet::new();
    for writer in 0..WRITERS {
        // One of them is overheard.
        let port = if writer == 0 { overheard.port } else { besieged.lead };
        let console = enter(port, Access::Operator, 2).await.expect("it is let in");
        writers.spawn(write(console, writer, Arc::clone(&writes), Arc::clone(&enough)));
    }
    let count = || writes.lock().expect("nobody panicked").acknowledged.len();
    let begun = Instant::now();
    while count() < 100 || besieged.between.longest().len() < 2 * GREETING_BYTES {
        assert!(begun.elapsed() < TIMEOUT && writers.try_join_next().is_none(), "the clients do not get going");
        sleep(Duration::from_millis(20)).await;
    }
    let (size, count_before) = (besieged.size(), count());
    let recorded = Arc::new(vec![besieged.between.longest(), overheard.longest()]);
    let Attack { came, flooded, knocks, lasted } = besieged.attack(&recorded).await;
    enough.store(true, Relaxed);
    // Every write is acknowledged.
    writers.join_all().await;
    let during = count() - count_before;
    assert!(came >= CONNECTIONS * 9 / 10, "only {came} came through");
    assert!(knocks >= 200, "only {knocks} knocks");
    assert!(during >= 100, "{during} writes in {lasted:?}");
    let writes = std::mem::take(&mut *writes.lock().expect("nobody panicked"));
    besieged.judge(&writes).await;

    // Who repeats what a node said is named, until that node comes itself.
    knock(SocketAddr::from((Ipv4Addr::LOCALHOST, besieged.ports[0])), &recorded[0]).await;
    let named = format!("replayed an old handshake of {}", besieged.talker);
    eventually_async!(
        picture(besieged.controls[0]).await.alarms.iter().any(|alarm| alarm.text.contains(&named)),
        "nobody is named"
    );
    let grown = besieged.grown(&size).await;
    let _ = writeln!(
        std::io::stderr(),
        "hostile: {came} connections in {flooded:?} ({room} files), {knocks} knocks in {lasted:?}, {during} writes \
         meanwhile, longest gap {:?}, grown by {grown:?} KiB, {} leads {} throughout",
        writes.longest_gap,
        besieged.leader,
        besieged.term
    );
}

/// Greets a node by hand; how it ends.
async fn claim(port: u16, hello: PeerHello) -> HandshakeError {
    let wire = Tcp.dial(&format!("127.0.0.1:{port}")).await.expect("it listens");
    let greeted = timeout(TIMEOUT, handshake_as(wire, hello)).await.expect("it answers");
    greeted.err().expect("nobody is let in")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn who_knows_the_clusters_id_is_not_yet_one_of_its_nodes() {
    let root = tempfile::tempdir().expect("a folder");
    let members = three(root.path(), &PACE);
    let mut running: BTreeMap<u64, Running> = members.iter().map(|(id, member)| (*id, member.start())).collect();
    let controls: Vec<_> = members.values().map(|member| member.control).collect();
    let met = async |control: u16| {
        let picture = watch(control).await;
        picture.members.iter().all(|member| member.control_address.is_some())
    };
    // Each has met each: the first who came would have been believed.
    for control in &controls {
        eventually_async!(met(*control).await, "they do not meet");
    }
    let before = watch(controls[0]).await;
    let port = members[&1].listen;
    let good = PeerHello { cluster: 0x0a, store: 0xBAD, ..hello(NodeId(3), NodeId(1)) };
    for _ in 0..20 {
        let refused = |refusal: PeerRefusal| format!("{:?}", HandshakeError::RefusedThere(refusal));
        let stranger = claim(port, PeerHello { cluster: 0x0b, ..good.clone() }).await;
        assert_eq!(format!("{stranger:?}"), refused(PeerRefusal::Cluster));
        let other = claim(port, PeerHello { epoch: Epoch(u64::MAX), ..good.clone() }).await;
        assert_eq!(format!("{other:?}"), refused(PeerRefusal::Store));
        let ninth = claim(port, PeerHello { from: NodeId(9), ..good.clone() }).await;
        assert_eq!(format!("{ninth:?}"), refused(PeerRefusal::NotAMember));
        let itself = claim(port, PeerHello { from: NodeId(1), ..good.clone() }).await;
        assert_eq!(format!("{itself:?}"), refused(PeerRefusal::NotAMember));
        let elsewhere = claim(port, PeerHello { to: NodeId(2), ..good.clone() }).await;
        assert_eq!(format!("{elsewhere:?}"), refused(PeerRefusal::WrongNode { here: NodeId(1) }));
        let future = claim(port, PeerHello { versions: (7, 9), ..good.clone() }).await;
        assert!(matches!(future, HandshakeError::RefusedThere(PeerRefusal::Version { .. })), "{future:?}");
    }
    for number in 100..150 {
        claim(port, PeerHello { from: NodeId(number), ..good.clone() }).await;
    }
    // Names are theirs to choose: four strangers are told, and four troubles in each of two peers' names.
    assert!(watch(controls[0]).await.alarms.len() <= 12);
    claim(port, PeerHello { from: NodeId(9), ..good.clone() }).await;
    claim(port, PeerHello { from: NodeId(1), ..good.clone() }).await;
    let after = watch(controls[0]).await;
    assert_eq!(
        (status(&after).leader, status(&after).hard_state.current_term),
        (status(&before).leader, status(&before).hard_state.current_term)
    );
    for words in ["n9 at 127.0.0.1:", "claims to be n1, which is this node", "n3 at 127.0.0.1:"] {
        // They are told after they were answered, and pictures are some time apart.
        eventually_async!(
            watch(controls[0]).await.alarms.iter().any(|alarm| alarm.text.contains(words)),
            "nobody says `{words}`"
        );
    }
    assert!(running.values_mut().all(|process| !process.has_ended()));
    // n3 itself is still heard: with n2 gone, the two of them take a write.
    running.remove(&2);
    let left = [controls[0], controls[2]];
    tokio::task::spawn_blocking(move || submit(&left, "k", "v")).await.expect("it is acknowledged");
}

/// What a node shows to whoever comes, where no tokens are.
async fn watch(port: u16) -> NodeState {
    retry_async(async || {
        if let Ok(wire) = Tcp.dial(&format!("127.0.0.1:{port}")).await
            && let Ok(mut console) = Console::connect(wire, Greeting::new(Access::Viewer, None)).await
        {
            console.send(&FromConsole::Follow(FollowDetail::States { every_ms: 50 })).await;
            let picture = console.next_state().await;
            if picture.status().is_some_and(|status| status.leader.is_some()) {
                return Ok(picture);
            }
        }
        Err(format!("nobody leads at {port}"))
    })
    .await
}
