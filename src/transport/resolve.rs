//! Resolves host names in the background, and caches the results.
//!
//! The system resolver may take longer than any connection timeout, for example while its first
//! name server is down. A lookup therefore runs on its own thread, and its answer is kept for later
//! connection attempts. Every attempt also starts a fresh lookup, in case the host's address has
//! changed.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::sync::Mutex;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;

use crate::util::sync::lock;

/// How long to wait for a new DNS lookup before using the cached addresses.
const REFRESH_TIMEOUT: Duration = Duration::from_millis(200);
/// How long to wait for a DNS lookup if no address is cached. glibc tries up to three name servers,
/// for 5 s each.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(16);
/// The cache is emptied when it holds this many names.
const NAMES_MAX: usize = 1_024;

#[derive(Default)]
struct Lookup {
    /// The result of the last successful DNS lookup.
    addresses: Vec<SocketAddr>,
    error: Option<String>,
    is_pending: bool,
}

/// Starts a DNS lookup of `address`, unless one is already running.
fn refresh(address: &str) -> io::Result<watch::Receiver<Lookup>> {
    static NAMES: Mutex<BTreeMap<String, watch::Sender<Lookup>>> = Mutex::new(BTreeMap::new());
    let mut names = lock(&NAMES);
    if names.len() >= NAMES_MAX {
        names.clear();
    }
    let name = names.entry(address.to_owned()).or_default();
    if name.send_if_modified(|name| !std::mem::replace(&mut name.is_pending, true)) {
        let address = address.to_owned();
        let result = name.clone();
        let look_up = move || {
            let found = address.to_socket_addrs();
            result.send_modify(|name| {
                name.error = found.map(|found| name.addresses = found.collect()).err().map(|error| error.to_string());
                name.is_pending = false;
            });
        };
        let spawned = std::thread::Builder::new().name("resolver".into()).spawn(look_up);
        spawned.inspect_err(|_| name.send_modify(|name| name.is_pending = false))?;
    }
    Ok(name.subscribe())
}

/// Resolves `host:port` to a non-empty list of socket addresses.
pub(crate) async fn resolve(address: &str) -> io::Result<Vec<SocketAddr>> {
    if let Ok(literal) = address.parse() {
        return Ok(vec![literal]);
    }
    let mut name = refresh(address)?;
    let limit = if name.borrow().addresses.is_empty() { LOOKUP_TIMEOUT } else { REFRESH_TIMEOUT };
    drop(timeout(limit, name.wait_for(|name| !name.is_pending)).await);
    let name = name.borrow();
    if name.addresses.is_empty() {
        return Err(io::Error::other(name.error.as_deref().unwrap_or("the name lookup timed out")));
    }
    Ok(name.addresses.clone())
}
