//! Connects through a SOCKS5 proxy (RFC 1928 and 1929) or an HTTP proxy's CONNECT method.
//!
//! The handshakes are written out because the step that fails decides who is blamed. `ssh -D`
//! reports a refusing target by closing the connection after the greeting, whereas a connection
//! that closes before the greeting is a broken tunnel.

use std::net::IpAddr;
use std::str::FromStr;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{fmt, io};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::time::timeout;

use super::attempts::Attempts;
use super::{DialError, ROUTE_TIMEOUT, bare_host, port};
use crate::engine::secret::{self, Origin, Protection, Secret};
use crate::model::ConnectFailure;
use crate::transport::address::{self, Purpose};
use crate::transport::net::{Net as _, Tcp, Wire};
use crate::util::url::Url;

const SOCKS: u8 = 5;
const NO_LOGIN: u8 = 0;
const PASSWORD_LOGIN: u8 = 2;
const CONNECT: u8 = 1;
const IPV4: u8 = 1;
const DOMAIN: u8 = 3;
const IPV6: u8 = 4;

const HTTP_HEAD_BYTES_MAX: u64 = 16 << 10;
/// The standard's status is 407. wstunnel sends 401, and so does tinyproxy for a wrong password.
const ASKS_FOR_LOGIN: [u16; 2] = [401, 407];
const BAD_LOGIN: &str = "it requires a valid user and password";

/// A proxy's URL. `Display` omits the password.
pub struct Proxy {
    scheme: &'static str,
    pub(super) address: String,
    /// The user name, percent-encoded as in the URL.
    user: Option<String>,
    password: Option<Secret<Vec<u8>>>,
    /// Whether an HTTP proxy has asked for a login. Until then the port may be one that expects TLS.
    wants_login: AtomicBool,
    /// The setting that names the proxy, unless that is `--proxy`.
    source: Option<String>,
    pub(super) attempts: Attempts,
    pub(super) extra_time: OnceLock<Duration>,
}

impl FromStr for Proxy {
    type Err = &'static str;

    fn from_str(url: &str) -> Result<Self, Self::Err> {
        const USAGE: &str = "write socks5://[USER:PASSWORD@]HOST:PORT or http://[USER:PASSWORD@]HOST:PORT";
        let url = Url::split(url.trim());
        let (scheme, default_port) = match &*url.scheme.ok_or(USAGE)?.to_ascii_lowercase() {
            "socks5" | "socks5h" => ("socks5", 1080),
            "http" => ("http", 80),
            "https" => return Err("TLS to the proxy itself is not supported: use its http:// or socks5:// port"),
            _ => return Err(USAGE),
        };
        let login = url.login.unwrap_or_default();
        let host = url.address.trim_end_matches('/');
        let address = if port(host).is_some() { host.to_owned() } else { format!("{host}:{default_port}") };
        address::check(&address, Purpose::Connect).map_err(|_| USAGE)?;
        let (user, password) = login.split_once(':').map_or((login, None), |(user, password)| (user, Some(password)));
        Ok(Self {
            scheme,
            address,
            user: (!login.is_empty()).then(|| user.to_owned()),
            password: password.map(percent_decode).map(Secret::new),
            wants_login: AtomicBool::new(false),
            source: None,
            attempts: Attempts::default(),
            extra_time: OnceLock::new(),
        })
    }
}

impl fmt::Display for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let user = self.user.as_ref().map_or_default(|user| format!("{user}@"));
        write!(f, "{}://{user}{}", self.scheme, self.address)
    }
}

fn percent_decode(text: &str) -> Vec<u8> {
    let mut parts = text.split('%');
    let mut bytes = Vec::from(parts.next().unwrap_or_default());
    for part in parts {
        let decoded = part.split_at_checked(2).and_then(|(hex, rest)| Some((u8::from_str_radix(hex, 16).ok()?, rest)));
        let (byte, rest) = decoded.unwrap_or((b'%', part));
        bytes.push(byte);
        bytes.extend(rest.bytes());
    }
    bytes
}

fn with_length(field: &[u8]) -> io::Result<Vec<u8>> {
    let length =
        u8::try_from(field.len()).map_err(|_| io::Error::other("SOCKS5 limits names and passwords to 255 bytes"))?;
    Ok([&[length], field].concat())
}

impl Proxy {
    /// Sets the password, unless the URL had one.
    #[must_use]
    pub fn or_password(self, password: Option<String>) -> Self {
        Self { password: self.password.or_else(|| password.map(String::into_bytes).map(Secret::new)), ..self }
    }

    pub(super) fn set_by(self, source: &str) -> Self {
        Self { source: Some(source.to_owned()), ..self }
    }

    pub(super) fn source(&self) -> Option<&str> {
        self.source.as_deref()
    }

    pub(crate) const fn has_password(&self) -> bool {
        self.password.is_some()
    }

    /// Names the proxy in a message.
    pub(super) fn describe(&self) -> String {
        match &self.source {
            Some(source) => format!("the proxy {self} in {source}"),
            None => format!("the proxy {self}"),
        }
    }

    pub(super) fn is_socks(&self) -> bool {
        self.scheme == "socks5"
    }

    fn login(&self) -> Option<[Vec<u8>; 2]> {
        let clearance = secret::clearance(Origin::Given, Protection::Plain)?;
        let password = self.password.as_ref().map(|password| password.reveal(clearance).clone());
        Some([percent_decode(self.user.as_ref()?), password.unwrap_or_default()])
    }

    pub(super) async fn connect(&self, target: &str) -> Result<Wire, DialError> {
        let tunnel = async {
            if self.is_socks() {
                socks_connect(self.open().await?, target).await
            } else {
                self.http_connect(target).await
            }
        };
        tunnel.await.map_err(|error| {
            let cause = match error.kind() {
                io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => "it closed the connection".to_owned(),
                _ => DialError::from(error).message,
            };
            DialError::route(format!("{} failed: {cause}", self.describe()))
        })?
    }

    /// Performs the steps that do not involve the target.
    async fn open(&self) -> io::Result<Wire> {
        let time_limit = ROUTE_TIMEOUT + self.extra_time.get().copied().unwrap_or_default();
        timeout(time_limit, self.greet()).await.map_err(|_| io::Error::other("no answer in time"))?
    }

    async fn greet(&self) -> io::Result<Wire> {
        let mut wire = Tcp.dial(&self.address).await?;
        if !self.is_socks() {
            return Ok(wire);
        }
        let methods: &[u8] =
            if self.user.is_some() { &[SOCKS, 2, NO_LOGIN, PASSWORD_LOGIN] } else { &[SOCKS, 1, NO_LOGIN] };
        wire.write_all(methods).await?;
        match (wire.read_u16().await?.to_be_bytes(), self.login()) {
            ([SOCKS, NO_LOGIN], _) => Ok(wire),
            ([SOCKS, PASSWORD_LOGIN], Some([user, password])) => {
                wire.write_all(&[vec![1], with_length(&user)?, with_length(&password)?].concat()).await?;
                let [_, status] = wire.read_u16().await?.to_be_bytes();
                if status == 0 { Ok(wire) } else { Err(io::Error::other(BAD_LOGIN)) }
            }
            ([SOCKS, _], _) => Err(io::Error::other(BAD_LOGIN)),
            _ => Err(io::Error::other("it is not a SOCKS5 proxy")),
        }
    }

    /// The outer error is the proxy's, and the inner error is the target's.
    async fn http_connect(&self, target: &str) -> io::Result<Result<Wire, DialError>> {
        // A member may advertise any text as its address.
        address::check(target, Purpose::Connect).map_err(io::Error::other)?;

        let sends_login = self.wants_login.load(Ordering::Relaxed);
        let (mut status, mut wire) = self.request_tunnel(target, sends_login).await?;
        if ASKS_FOR_LOGIN.contains(&status) && !sends_login && self.user.is_some() {
            self.wants_login.store(true, Ordering::Relaxed);
            (status, wire) = self.request_tunnel(target, true).await?;
        }

        match status {
            200..300 => Ok(Ok(wire)),
            _ if ASKS_FOR_LOGIN.contains(&status) => Err(io::Error::other(BAD_LOGIN)),
            status @ (500 | 502 | 503) => {
                Ok(Err(DialError::refused(format!("the proxy cannot connect to it: HTTP status {status}"))))
            }
            504 => Ok(Err(unreachable_host())),
            status => {
                Err(io::Error::other(format!("it does not allow CONNECT to this address (HTTP status {status})")))
            }
        }
    }

    /// Sends CONNECT on a new connection, and returns the status of the reply with that connection.
    async fn request_tunnel(&self, target: &str, sends_login: bool) -> io::Result<(u16, Wire)> {
        let mut request = format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n");
        if sends_login && let Some(login) = self.login() {
            request.extend(["Proxy-Authorization: Basic ", &STANDARD.encode(login.join(&b':')), "\r\n"]);
        }
        let mut wire = self.open().await?;
        wire.write_all((request + "\r\n").as_bytes()).await?;

        let mut reader = BufReader::new(wire).take(HTTP_HEAD_BYTES_MAX);
        let mut head = String::new();
        while !head.ends_with("\n\r\n") && !head.ends_with("\n\n") {
            if reader.read_line(&mut head).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        let status = head.strip_prefix("HTTP/").and_then(|head| head.split_whitespace().nth(1)?.parse().ok());
        Ok((status.ok_or_else(|| io::Error::other("it is not an HTTP proxy"))?, Box::new(reader.into_inner())))
    }
}

fn unreachable_host() -> DialError {
    DialError { failure: ConnectFailure::Timeout, message: "the proxy cannot reach its host".into() }
}

/// The outer error is the proxy's, and the inner error is the target's.
async fn socks_connect(mut wire: Wire, target: &str) -> io::Result<Result<Wire, DialError>> {
    let (kind, host) = match bare_host(target).parse() {
        Ok(IpAddr::V4(ip)) => (IPV4, ip.octets().to_vec()),
        Ok(IpAddr::V6(ip)) => (IPV6, ip.octets().to_vec()),
        Err(_) => (DOMAIN, with_length(bare_host(target).as_bytes())?),
    };
    wire.write_all(&[&[SOCKS, CONNECT, 0, kind], &host[..], &port(target).unwrap_or(0).to_be_bytes()].concat()).await?;
    let Ok([_, status, _, kind]) = wire.read_u32().await.map(u32::to_be_bytes) else {
        return Ok(Err(DialError::refused("connection refused, or the proxy cannot resolve or reach it")));
    };
    match status {
        0 => {}
        1 => return Ok(Err(DialError::refused("the proxy cannot connect to it"))),
        5 => return Ok(Err(DialError::refused("connection refused"))),
        3 | 4 | 6 => return Ok(Err(unreachable_host())),
        _ => return Err(io::Error::other(format!("it does not allow this connection (SOCKS reply {status})"))),
    }
    let bound_host_bytes = match kind {
        IPV4 => 4,
        IPV6 => 16,
        _ => usize::from(wire.read_u8().await?),
    };
    wire.read_exact(&mut vec![0; bound_host_bytes + 2]).await?;
    Ok(Ok(wire))
}
