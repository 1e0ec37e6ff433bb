//! A replicated lock service with an HTTP interface. The leader alone runs the job that expires locks.
//!
//! ```text
//! cargo build --example lock_service && cd target/debug/examples
//! #              id  directory  HTTP            peers           consoles        `init`, or a node to join
//! ./lock_service 1   locks-1    127.0.0.1:8001  127.0.0.1:7001  127.0.0.1:7101  init
//! ./lock_service 1   locks-1    127.0.0.1:8001  127.0.0.1:7001  127.0.0.1:7101 &
//! ./lock_service 2   locks-2    127.0.0.1:8002  127.0.0.1:7002  127.0.0.1:7102  127.0.0.1:7001 &
//!
//! curl -X PUT    127.0.0.1:8001/members/2/127.0.0.1:7002
//! curl -X PUT    127.0.0.1:8002/locks/backup/worker-a/30    # hold `backup` for 30 seconds
//! curl           127.0.0.1:8001/locks/backup
//! curl -X DELETE 127.0.0.1:8001/locks/backup/worker-a
//! raft-tui attach 127.0.0.1:7101
//! curl -X DELETE 127.0.0.1:8001/members/2
//! ```
//!
//! `init` creates the cluster and exits. Run it once, by hand: if the service did this itself, a
//! first node that had lost its disk would grant locks in a second, empty cluster.
//!
//! The HTTP port has no authentication, so keep it on a loopback address.
#![allow(clippy::print_stdout, reason = "an example shows what it does")]

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::time::Duration;

use http_body_util::Full;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use raft_tui::machine::{ApplyContext, Bytes, Frozen, StateDigest, StateMachine};
use raft_tui::{ErrorKind, Server, ServerHandle, ServerStatus, SubmitError};
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;

type Error = Box<dyn std::error::Error + Send + Sync>;

#[derive(Clone, Serialize, Deserialize)]
struct Lock {
    owner: String,
    /// The log index of the acquisition. It only rises, so a resource can reject a former owner.
    fencing_token: u64,
    expires: Duration,
}

impl Lock {
    fn digest_input(&self) -> String {
        format!("{} {} {}", self.owner, self.fencing_token, self.expires.as_micros())
    }
}

/// The replicated state. Commands are text, so that the console can show and submit them.
#[derive(Default)]
struct Locks {
    held: BTreeMap<String, Lock>,
    digest: StateDigest,
}

impl StateMachine for Locks {
    /// An empty reply means that the command was rejected.
    fn apply(&mut self, command: &[u8], context: ApplyContext) -> Bytes {
        let is_free_for = |name: &str, owner: &str| self.held.get(name).is_none_or(|lock| lock.owner == owner);
        match String::from_utf8_lossy(command).split(' ').collect::<Vec<_>>()[..] {
            ["acquire", name, owner, seconds] if is_free_for(name, owner) => {
                let Ok(seconds) = seconds.parse() else { return Bytes::new() };
                // The time comes from the log, because every node must compute the same state.
                let expires = context.time.saturating_add(Duration::from_secs(seconds));
                let lock = Lock { owner: owner.into(), fencing_token: context.index, expires };
                self.digest.insert(name, lock.digest_input());
                if let Some(renewed) = self.held.insert(name.into(), lock) {
                    self.digest.remove(name, renewed.digest_input());
                }
                self.query(name.as_bytes())
            }
            ["release", name, owner] if is_free_for(name, owner) => {
                if let Some(lock) = self.held.remove(name) {
                    self.digest.remove(name, lock.digest_input());
                }
                "released".into()
            }
            ["expire"] => {
                let mut expired = Vec::new();
                for (name, lock) in self.held.extract_if(.., |_, lock| lock.expires <= context.time) {
                    self.digest.remove(&name, lock.digest_input());
                    expired.push(name);
                }
                expired.join(" ").into()
            }
            _ => Bytes::new(),
        }
    }

    /// Returns the holder of a lock, or the number of locks if the name is empty.
    fn query(&self, name: &[u8]) -> Bytes {
        if name.is_empty() {
            return self.held.len().to_string().into();
        }
        let lock = self.held.get(&*String::from_utf8_lossy(name));
        lock.map_or_default(|lock| format!("{} {}", lock.owner, lock.fencing_token).into())
    }

    fn snapshot(&self) -> Frozen {
        let locks = self.held.clone();
        Box::new(move |file: &mut dyn Write| Ok(serde_json::to_writer(file, &locks)?))
    }

    fn restore(&mut self, file: &mut dyn Read) -> io::Result<()> {
        self.held = serde_json::from_reader(file)?;
        self.digest = StateDigest::default();
        for (name, lock) in &self.held {
            self.digest.insert(name, lock.digest_input());
        }
        Ok(())
    }

    fn digest(&self) -> u128 {
        self.digest.value()
    }
}

/// Expires locks until this node stops leading. The job acts through the log, so it does no harm if
/// a former leader runs it a moment too long.
async fn expire_locks(node: &ServerHandle) -> Result<(), Error> {
    // A new leader may not have applied the locks that its predecessor granted.
    let status = node.barrier().await?;
    println!("leading in term {}, locks held: {}", status.term, String::from_utf8_lossy(&node.read_local("").await?));
    while tokio::time::timeout(Duration::from_secs(1), node.leadership_changed(&status)).await.is_err() {
        if node.read_local("").await? != "0" {
            let expired = node.client().await?.submit("expire").await?.reply;
            if !expired.is_empty() {
                println!("expired {}", String::from_utf8_lossy(&expired));
            }
        }
    }
    Ok(())
}

/// Runs the job whenever this node leads.
async fn run_job(node: ServerHandle) -> Result<(), Error> {
    while node.wait_for(ServerStatus::is_leader).await.is_some() {
        let Err(error) = expire_locks(&node).await else { continue };
        match ErrorKind::of(&*error) {
            Some(ErrorKind::NotLeader) => {}
            // `run_until` reports why the node stopped.
            Some(ErrorKind::Stopped | ErrorKind::Removed | ErrorKind::Halted) => break,
            Some(ErrorKind::AccessDenied) => return Err(error),
            _ => {
                println!("cannot expire locks: {error}");
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        }
    }
    Ok(())
}

/// Chooses the HTTP status for a failed request. After a 504, the request may still take effect.
fn http_status(error: &Error) -> u16 {
    match ErrorKind::of(&**error) {
        _ if matches!(error.downcast_ref(), Some(SubmitError::Unknown(_))) => 504,
        Some(ErrorKind::TimedOut) => 504,
        Some(ErrorKind::InvalidInput) | None => 400,
        Some(ErrorKind::NotMember | ErrorKind::Removed) => 421,
        Some(_) => 503,
    }
}

/// Handles a request on any node, and returns the HTTP status and body.
async fn route(node: &ServerHandle, method: &str, path: &str) -> Result<(u16, Bytes), Error> {
    let client = node.client().await?;
    let or_else = |status, reply: Bytes| (if reply.is_empty() { status } else { 200 }, reply);
    Ok(match (method, &path.split('/').filter(|part| !part.is_empty()).collect::<Vec<_>>()[..]) {
        ("GET", ["locks", name]) => or_else(404, client.read((*name).to_owned()).await?),
        ("PUT", ["locks", name, owner, seconds]) if seconds.parse::<u32>().is_ok() => {
            or_else(409, client.submit(format!("acquire {name} {owner} {seconds}")).await?.reply)
        }
        ("DELETE", ["locks", name, owner]) => {
            or_else(409, client.submit(format!("release {name} {owner}")).await?.reply)
        }
        ("GET", ["leader"]) => (200, node.is_leader().to_string().into()),
        ("PUT", ["members", id, address]) => {
            client.admin().add_voter(id.parse()?, *address).await?;
            (200, "added".into())
        }
        ("DELETE", ["members", id]) => {
            client.admin().remove(id.parse()?).await?;
            (200, "removed".into())
        }
        _ => (400, "unknown request".into()),
    })
}

async fn serve_http(listener: TcpListener, node: ServerHandle) -> io::Result<()> {
    loop {
        let ((stream, _), node) = (listener.accept().await?, node.clone());
        let service = service_fn(move |request: Request<_>| {
            let node = node.clone();
            async move {
                let result = route(&node, request.method().as_str(), request.uri().path()).await;
                let (status, body) = result.unwrap_or_else(|error| (http_status(&error), error.to_string().into()));
                Response::builder().status(status).body(Full::new(body))
            }
        });
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let [id, directory, http, peer, control, join @ ..] = &arguments[..] else {
        return Err("usage: lock_service ID DIRECTORY HTTP-ADDRESS PEER-ADDRESS CONTROL-ADDRESS [init|PEER]".into());
    };
    let (id, listener) = (id.parse()?, TcpListener::bind(http).await?);
    let builder = Server::builder().id(id).data_dir(directory).listen(peer).control(control).machine(Locks::default);
    let builder = match join {
        [] => builder.peers([(id, peer)]),
        [word] if word == "init" => {
            let server = builder.peers([(id, peer)]).bootstrap_once(true).start().await?;
            return Ok(server.run_until(async {}).await?);
        }
        _ => builder.join(join),
    };
    let server = builder.start().await?;
    let node = server.handle();
    tokio::select! {
        stopped = server.run_until(async { drop(tokio::signal::ctrl_c().await) }) => match stopped {
            // Exit successfully, so that a supervisor does not restart a removed node.
            Err(error) if error.kind() == ErrorKind::Removed => {
                println!("{error}");
                Ok(())
            }
            stopped => Ok(stopped?),
        },
        Err(error) = run_job(node.clone()) => Err(error),
        Err(error) = serve_http(listener, node) => Err(error.into()),
    }
}
