//! A minimal NATS client that sends one request at a time.

use std::io;

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};

use crate::engine::EngineOptions;
use crate::engine::polled::reading::SourceError;
use crate::engine::polled::tls::{ClientTls, OtherNames};
use crate::engine::polled::{json, limits};
use crate::engine::secret;
use crate::transport::address::host;
use crate::transport::net::Wire;
use crate::util::random;

/// The maximum size of a protocol line or a reply.
const BYTES_MAX: usize = limits::STATE.bytes;

pub(super) struct Connection {
    wire: BufReader<Wire>,
    inbox: String,
    requests: u64,
    /// What a broken connection means during the login, if the server asked for a certificate.
    rejection: Option<&'static str>,
}

fn parse(text: &[u8]) -> io::Result<Value> {
    json::parse(text).map_err(|error| io::Error::other(error.message))
}

impl Connection {
    /// Connects to the client port at `address`, and logs in.
    ///
    /// The server at the `monitoring` address has named that port, but behind a tunnel or a mapped
    /// port another program may have it. So the greeting must carry one of `server_ids`.
    pub(super) async fn open(
        options: &EngineOptions,
        monitoring: &str,
        address: &str,
        server_ids: &[String],
    ) -> io::Result<Self> {
        let mut this = Self {
            wire: BufReader::new(options.dialer.connect(address).await?),
            inbox: format!("{}.{:x}", options.client_port.inbox_prefix.as_deref().unwrap_or("_INBOX"), random::id()),
            requests: 0,
            rejection: None,
        };
        let port = &options.client_port;
        let tls = options.tls.as_ref().or(port.tls.as_ref());
        if port.tls_first {
            this = this.secure(tls, options, address).await?;
        }
        let info = parse(this.line().await?.strip_prefix("INFO ").unwrap_or_default().as_bytes())?;
        if !server_ids.iter().any(|id| info["server_id"] == **id) {
            return Err(io::Error::other(format!(
                "it is not a server of the cluster at {monitoring}, so no login was sent; a tunnel must also forward this port"
            )));
        }
        let upgrades = !port.tls_first && (options.tls.is_some() || port.requires_tls || info["tls_required"] == true);
        if upgrades {
            if info["tls_required"] != true && info["tls_available"] != true {
                return Err(io::Error::other(
                    "the client port does not use TLS: leave out the TLS settings and variables",
                ));
            }
            this = this.secure(tls, options, address).await?;
        }
        let clearance = options.clearance(monitoring, tls.filter(|_| port.tls_first || upgrades));
        let clearance = clearance.ok_or_else(|| io::Error::other(secret::withheld("login")))?;
        let login = options.credentials.as_ref();
        let mut connect = json!({"verbose": false, "headers": true, "no_responders": true, "name": "raft-tui",
            "user": login.map(|it| &it.user), "pass": login.map(|it| it.password.reveal(clearance)),
            "auth_token": options.token.as_ref().map(|token| token.reveal(clearance))});
        if let Some((key, nonce)) = port.key.as_ref().zip(info["nonce"].as_str()) {
            super::login::sign(key, clearance, nonce, &mut connect)?;
        }
        this.send(format!("CONNECT {connect}\r\nSUB {}.* 1\r\nPING\r\n", this.inbox).as_bytes()).await?;
        let rejection = this.rejection;
        let explain = |error: io::Error| {
            rejection.filter(|_| error.kind() != io::ErrorKind::Other).map_or(error, io::Error::other)
        };
        while this.line().await.map_err(explain)? != "PONG" {}
        Ok(this)
    }

    async fn secure(self, tls: Option<&ClientTls>, options: &EngineOptions, address: &str) -> io::Result<Self> {
        let tls = tls.ok_or_else(|| io::Error::other("the client port requires TLS: pass --tls-ca"))?;
        let other_names = OtherNames { exact: options.dialer.pod_names(address), role_domain: None };
        let secured = tls.connect(self.wire.into_inner(), host(address), other_names, b"nats").await;
        let secured = secured.map_err(|SourceError { message, .. }| io::Error::other(message))?;
        Ok(Self { wire: BufReader::new(secured.wire), rejection: secured.if_closed, ..self })
    }

    async fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.wire.write_all(bytes).await?;
        self.wire.flush().await
    }

    async fn line(&mut self) -> io::Result<String> {
        let mut line = String::new();
        (&mut self.wire).take(BYTES_MAX as u64).read_line(&mut line).await?;
        match line.strip_suffix("\r\n") {
            None => Err(io::Error::other("the server closed the connection")),
            Some(line) if let Some(message) = line.strip_prefix("-ERR ") => {
                Err(io::Error::other(format!("{message}; check --creds, --user and --password-file, or --token-file")))
            }
            Some("PING") => self.send(b"PONG\r\n").await.map(|()| String::new()),
            Some(line) => Ok(line.to_owned()),
        }
    }

    /// Sends a request and returns its JSON reply, or `None` if `subject` has no subscriber. Each
    /// line in `headers` must end with CRLF.
    pub(super) async fn request(&mut self, subject: &str, headers: &str, body: &[u8]) -> io::Result<Option<Value>> {
        if subject.contains(char::is_whitespace) {
            return Err(io::Error::other("the name is not a valid subject"));
        }
        self.requests += 1;
        let inbox = format!("{}.{}", self.inbox, self.requests);
        // Use `PUB` if there are no headers. The server ignores system account requests that have
        // an empty header block.
        let head = if headers.is_empty() {
            format!("PUB {subject} {inbox} {}\r\n", body.len())
        } else {
            let headers = format!("NATS/1.0\r\n{headers}\r\n");
            format!("HPUB {subject} {inbox} {} {}\r\n{headers}", headers.len(), headers.len() + body.len())
        };
        self.send(&[head.as_bytes(), body, b"\r\n"].concat()).await?;
        loop {
            let line = self.line().await?;
            let (to, start, end) = match line.split_whitespace().collect::<Vec<_>>()[..] {
                ["MSG", to, .., end] => (to, "0", end),
                ["HMSG", to, .., start, end] => (to, start, end),
                _ => continue,
            };
            let bounds =
                start.parse().ok().zip(end.parse().ok()).filter(|(start, end)| start <= end && *end <= BYTES_MAX);
            let (start, end): (usize, usize) =
                bounds.ok_or_else(|| io::Error::other("the reply is malformed or too large"))?;
            let mut message = vec![0; end + 2];
            self.wire.read_exact(&mut message).await?;
            // Skip replies to earlier requests. During a partition, one request can get replies
            // from two leaders.
            if to == inbox {
                return Ok(if message.starts_with(b"NATS/1.0 503") {
                    None
                } else {
                    Some(parse(&message[start..end])?)
                });
            }
        }
    }
}
