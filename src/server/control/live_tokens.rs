//! The tokens of a running node, which are reloaded when its token file changes.
//!
//! An invalid file adds no tokens, but still revokes the tokens whose lines were removed. If the
//! file cannot be read at all, the previous tokens stay valid, so that operators can still connect
//! and see the alarm.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use tokio::sync::watch;

use super::audit::{Audit, AuditEntry};
use super::tokens::{Holder, TokenError, Tokens};
use crate::util::text::sanitize_str;

/// The interval between reads of the token file.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// How long a modified token file must stay unchanged before it takes effect. The delay avoids
/// using a file that an editor has only partly written.
const DEBOUNCE: Duration = Duration::from_millis(200);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct TokenState {
    tokens: Tokens,
    /// A description of the problem with the token file, if any.
    alarm: Option<String>,
}

/// The currently valid tokens. Clones share the same set.
#[derive(Clone, Debug)]
pub struct LiveTokens(Arc<watch::Sender<TokenState>>);

/// A guard that stops watching the token file when dropped.
#[derive(Debug)]
pub(crate) struct TokenFileWatcher {
    _stop: mpsc::Sender<()>,
}

impl From<Tokens> for LiveTokens {
    fn from(tokens: Tokens) -> Self {
        Self(Arc::new(watch::Sender::new(TokenState { tokens, alarm: None })))
    }
}

impl LiveTokens {
    /// Calls `f` with the currently valid tokens.
    pub(crate) fn with<T>(&self, f: impl FnOnce(&Tokens) -> T) -> T {
        f(&self.0.borrow().tokens)
    }

    /// Returns an alarm message if the token file is invalid or unreadable.
    pub(crate) fn alarm(&self) -> Option<String> {
        self.0.borrow().alarm.clone()
    }

    /// Completes when the holder's line in the token file has been removed or changed.
    pub(crate) async fn revoked(&self, holder: &Holder) {
        // This cannot fail, because `self` owns the channel's sender.
        let _ = self.0.subscribe().wait_for(|now| !now.tokens.holders().contains(holder)).await;
    }

    /// Watches the token file on a separate thread, and records each change in the audit log. A
    /// pipe is not watched, because it cannot be read twice.
    pub(crate) fn watch_file(&self, path: PathBuf, audit: Audit) -> io::Result<TokenFileWatcher> {
        let (stop, stopped) = mpsc::channel();
        let wait = move |time| stopped.recv_timeout(time) == Err(mpsc::RecvTimeoutError::Timeout);
        let this = self.clone();
        if path.is_file() {
            std::thread::Builder::new().name("tokens".into()).spawn(move || {
                while wait(POLL_INTERVAL) {
                    let read = this.read(&path);
                    if read != *this.0.borrow() && wait(DEBOUNCE) && read == this.read(&path) {
                        this.replace(&read, &audit);
                    }
                }
            })?;
        }
        Ok(TokenFileWatcher { _stop: stop })
    }

    fn read(&self, path: &Path) -> TokenState {
        let unusable = |error: TokenError| TokenState {
            tokens: self.with(Tokens::clone).retain_present(path),
            alarm: Some(sanitize_str(&format!("no new token is accepted until this is corrected: {error}"))),
        };
        Tokens::read(path).map_or_else(unusable, |tokens| TokenState { tokens, alarm: None })
    }

    fn replace(&self, new: &TokenState, audit: &Audit) {
        let old = self.0.send_replace(new.clone());
        let record = |action: String, result: &str| {
            let result = result.to_owned();
            audit.record(AuditEntry {
                actor: "node".to_owned(),
                address: String::new(),
                access: String::new(),
                session: 0,
                action,
                result,
            });
        };
        for (tokens_in, not_in, result) in [(&old.tokens, &new.tokens, "revoked"), (&new.tokens, &old.tokens, "added")]
        {
            for holder in tokens_in.holders().iter().filter(|holder| !not_in.holders().contains(holder)) {
                record(format!("{} token of {}", holder.access, holder.name), result);
            }
        }
        if new.alarm != old.alarm {
            record("read the token file".to_owned(), new.alarm.as_deref().unwrap_or("it is valid again"));
        }
    }
}
