//! A relay in front of an etcd member's peer port. It can block one direction of a link without
//! root privileges.
//!
//! A cut applies to the direction in which bytes flow, regardless of which member opened the
//! connection. The relay identifies the connecting member by a header in etcd's requests.

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::thread;
use std::time::Duration;

/// The blocked links, as pairs of the sender's and the receiver's advertised peer address.
pub type Cuts = Mutex<BTreeSet<(String, String)>>;

const HEADER: &str = "X-Peerurls: http://";

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Relays from `listen` to `target` until `cuts` is dropped.
pub fn start(listen: String, target: String, cuts: &Arc<Cuts>) {
    let listener = TcpListener::bind(&listen).expect("the address should be free");
    listener.set_nonblocking(true).expect("the socket option should be set");
    let cuts = Arc::downgrade(cuts);
    thread::spawn(move || {
        while cuts.strong_count() > 0 {
            let Ok((dialer, _)) = listener.accept() else {
                thread::sleep(POLL_INTERVAL);
                continue;
            };
            let listen = listen.clone();
            let target = target.clone();
            let cuts = cuts.clone();
            thread::spawn(move || serve(dialer, &listen, &target, &cuts));
        }
    });
}

fn serve(dialer: TcpStream, listen: &str, target: &str, cuts: &Weak<Cuts>) -> Option<()> {
    let member = TcpStream::connect(target).ok()?;
    for stream in [&dialer, &member] {
        stream.set_nodelay(true).ok()?;
    }
    let reader = member.try_clone().ok()?;
    let writer = dialer.try_clone().ok()?;
    let dialer_url = OnceLock::new();
    let is_cut = |from: &str, to: &str| {
        cuts.upgrade().is_some_and(|cuts| {
            cuts.lock().expect("the mutex should not be poisoned").contains(&(from.into(), to.into()))
        })
    };
    thread::scope(|scope| {
        scope.spawn(|| {
            pump(reader, writer, |_| dialer_url.get().is_some_and(|dialer_url: &String| is_cut(listen, dialer_url)));
        });
        pump(dialer, member, |bytes| {
            // `HEADER` identifies the member that dialed. Health probes omit it, so keep looking
            // until a request includes it.
            if dialer_url.get().is_none()
                && let Some(url) = String::from_utf8_lossy(bytes).lines().find_map(|line| line.strip_prefix(HEADER))
            {
                dialer_url.get_or_init(|| url.to_owned());
            }
            dialer_url.get().is_some_and(|dialer_url| is_cut(dialer_url, listen))
        });
    });
    Some(())
}

/// Copies bytes between two streams, and pauses while `is_held` returns true.
fn pump(mut from: TcpStream, mut to: TcpStream, is_held: impl Fn(&[u8]) -> bool) {
    let mut bytes = vec![0; 16 << 10];
    while let Ok(length @ 1..) = from.read(&mut bytes) {
        while is_held(&bytes[..length]) {
            thread::sleep(POLL_INTERVAL);
        }
        if to.write_all(&bytes[..length]).is_err() {
            break;
        }
    }
    let _ = (to.shutdown(Shutdown::Both), from.shutdown(Shutdown::Both));
}
