//! Finds out which user of this machine has opened a connection, for a port that has no tokens.
//!
//! Linux lists every TCP socket with its owner in `/proc`. A netlink query would be cheaper, but the
//! systemd unit forbids netlink. Reading the list takes milliseconds, so all handshakes that wait
//! share one reading. None uses a reading from before its connection, since ports are reused.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Instant;

use tokio::sync::Mutex;

/// A reading can skip a socket if another one closes meanwhile.
const READINGS_MAX: usize = 3;

/// Who has opened a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Caller {
    /// The node's own user, or root.
    Trusted,
    /// Another user, or someone who has already closed the connection.
    Other,
    Unknown,
}

/// Admits only the node's own user and root to one listener.
#[derive(Debug)]
pub struct LocalUsers {
    pub(super) own_user: u32,
    /// The directory with the lists `tcp` and `tcp6`.
    lists: PathBuf,
    latest: Mutex<Option<Reading>>,
    alarm: OnceLock<String>,
}

#[derive(Debug)]
struct Reading {
    began: Instant,
    sockets: io::Result<Sockets>,
}

/// The owner of each socket, by its local and its remote address. A closed socket has none.
type Sockets = HashMap<(SocketAddr, SocketAddr), Option<u32>>;

impl LocalUsers {
    pub(crate) fn of_this_machine() -> Self {
        Self::new(rustix::process::geteuid().as_raw(), "/proc/self/net".into())
    }

    fn new(own_user: u32, lists: PathBuf) -> Self {
        Self { own_user, lists, latest: Mutex::default(), alarm: OnceLock::new() }
    }

    /// Returns the text of an alarm if an unknown user has been admitted.
    pub(super) fn alarm(&self) -> Option<String> {
        self.alarm.get().cloned()
    }

    /// Identifies who has connected to `listener` from the address `from`.
    pub(super) async fn identify(&self, listener: SocketAddr, from: SocketAddr) -> Caller {
        // A connection within this process has no port.
        if from.port() == 0 {
            return Caller::Trusted;
        }

        let mut reason = String::new();
        for _ in 0..READINGS_MAX {
            let asked = Instant::now();
            let mut latest = self.latest.lock().await;
            let reading = match latest.take() {
                Some(reading) if reading.began > asked => reading,
                _ => self.read(listener.port()).await,
            };
            let reading = latest.insert(reading);
            match &reading.sockets {
                Ok(sockets) => match self.look_up(sockets, canonical(listener), canonical(from)) {
                    Caller::Unknown => reason = format!("its socket is not listed in {}", self.lists.display()),
                    caller => return caller,
                },
                Err(error) => reason = format!("{} cannot be read: {error}", self.lists.display()),
            }
        }

        let text = format!(
            "it cannot tell which user has connected, because {reason}. It therefore admits every user of its \
             machine as an operator: give it a --token-file"
        );
        if self.alarm.set(text.clone()).is_ok() {
            tracing::warn!("{text}");
        }
        Caller::Unknown
    }

    fn look_up(&self, sockets: &Sockets, listener: SocketAddr, from: SocketAddr) -> Caller {
        match sockets.get(&(from, listener)) {
            Some(Some(user)) if [0, self.own_user].contains(user) => Caller::Trusted,
            Some(_) => Caller::Other,
            // Our end exists, so the other is in another network namespace.
            None if sockets.contains_key(&(listener, from)) => Caller::Unknown,
            // The list has our listener but neither end, so the caller has reset the connection.
            None if sockets.keys().any(|(local, _)| *local == listener) => Caller::Other,
            None => Caller::Unknown,
        }
    }

    async fn read(&self, port: u16) -> Reading {
        let began = Instant::now();
        let lists = self.lists.clone();
        let sockets = tokio::task::spawn_blocking(move || read_sockets(&lists, port)).await;
        Reading { began, sockets: sockets.unwrap_or_else(|error| Err(error.into())) }
    }
}

/// Returns the sockets that have `port` at one end.
fn read_sockets(lists: &Path, port: u16) -> io::Result<Sockets> {
    let mut text = std::fs::read_to_string(lists.join("tcp"))?;
    // An IPv6 socket can connect to an IPv4 port too.
    match std::fs::read_to_string(lists.join("tcp6")) {
        Ok(more) => text += &more,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }

    let port = format!(":{port:04X} ");
    Ok(text.lines().filter(|line| line.contains(&port)).filter_map(parse_socket).collect())
}

fn parse_socket(line: &str) -> Option<((SocketAddr, SocketAddr), Option<u32>)> {
    let fields: Vec<_> = line.split_ascii_whitespace().collect();
    let [_, local, remote, _, _, _, _, user, _, inode, ..] = fields[..] else { return None };
    // A socket that its process has closed has no inode, and is listed as root's.
    let owner = if inode == "0" { None } else { Some(user.parse().ok()?) };
    Some(((parse_address(local)?, parse_address(remote)?), owner))
}

/// Parses an address such as `0100007F:1BBD`. Each group of eight digits is in the machine's byte order.
fn parse_address(text: &str) -> Option<SocketAddr> {
    let (host, port) = text.split_once(':')?;
    let number = u128::from_str_radix(host, 16).ok()?.to_be_bytes();
    let mut bytes = [0; 16];
    for (group, digits) in bytes.as_chunks_mut::<4>().0.iter_mut().zip(number.as_chunks::<4>().0) {
        *group = u32::from_be_bytes(*digits).to_ne_bytes();
    }
    let ip = match bytes {
        [.., a, b, c, d] if host.len() == 8 => IpAddr::V4(Ipv4Addr::new(a, b, c, d)),
        _ => Ipv6Addr::from(bytes).to_canonical(),
    };
    Some(SocketAddr::new(ip, u16::from_str_radix(port, 16).ok()?))
}

fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    async fn connection(host: &str) -> (TcpListener, TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port should be free");
        let client =
            TcpStream::connect((host, listener.local_addr().expect("the listener should have an address").port()))
                .await
                .expect("the client should connect");
        let (accepted, _) = listener.accept().await.expect("the connection should arrive");
        (listener, client, accepted)
    }

    #[tokio::test]
    async fn own_user_is_trusted_until_it_closes_or_resets_the_connection() {
        let users = LocalUsers::of_this_machine();
        for is_reset in [false, true] {
            let (listener, client, accepted) = connection("127.0.0.1").await;
            let (listener, from) = (listener.local_addr().unwrap(), accepted.peer_addr().unwrap());
            assert_eq!(users.identify(listener, from).await, Caller::Trusted);
            if is_reset {
                client.set_zero_linger().unwrap();
            }
            drop(client);
            // A child that another test is starting holds a copy of the socket for a moment.
            let _ = accepted.peek(&mut [0]).await;
            assert_eq!(users.identify(listener, from).await, Caller::Other, "reset: {is_reset}");
        }
        assert_eq!(users.alarm(), None);
    }

    #[cfg(target_endian = "little")]
    #[tokio::test]
    async fn only_root_and_the_own_user_are_trusted_on_either_list() {
        let lists = tempfile::tempdir().unwrap();
        let users = LocalUsers::new(1000, lists.path().to_owned());
        let [listener, from] = ["127.0.0.1:7101", "127.0.0.1:40000"].map(|address| address.parse().unwrap());
        for (list, host) in [("tcp", "0100007F"), ("tcp6", "0000000000000000FFFF00000100007F")] {
            for (user, inode, expected) in
                [(1000, 7, Caller::Trusted), (0, 7, Caller::Trusted), (1001, 7, Caller::Other), (0, 0, Caller::Other)]
            {
                let line =
                    format!("1: {host}:9C40 {host}:1BBD 01 00000000:00000000 00:00000000 00000000 {user} 0 {inode} 1");
                std::fs::write(lists.path().join("tcp"), "").unwrap();
                std::fs::write(lists.path().join(list), line).unwrap();
                assert_eq!(users.identify(listener, from).await, expected, "{list}, user {user}, inode {inode}");
            }
        }
        assert_eq!(users.alarm(), None);
    }

    #[tokio::test]
    async fn missing_or_empty_list_raises_an_alarm() {
        let [listener, from] = ["127.0.0.1:7101", "127.0.0.1:40000"].map(|address| address.parse().unwrap());
        for (exists, reason) in [(false, "cannot be read"), (true, "is not listed")] {
            let lists = tempfile::tempdir().unwrap();
            if exists {
                std::fs::write(lists.path().join("tcp"), "").unwrap();
            }
            let users = LocalUsers::new(1000, lists.path().to_owned());
            assert_eq!(users.identify(listener, from).await, Caller::Unknown);
            assert!(users.alarm().unwrap().contains(reason));
        }
    }
}
