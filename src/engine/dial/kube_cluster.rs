//! Ties the calls of `kubectl` to one Kubernetes cluster.
//!
//! Every call names its context, because the current one may change at any time. The name alone is
//! not enough: installers give all clusters the same name, such as `default`. So the context must
//! also keep its API server.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::Value;
use tokio::process::{Child, ChildStdin};

use super::{DialError, kubectl};
use crate::util::redact::without_login;
use crate::util::sync::lock;
use crate::util::text::safe;

/// How long `kubectl` may take to read its configuration again.
const RECHECK_TIMEOUT: Duration = Duration::from_secs(15);

/// Tells whether a file has been written or replaced.
#[derive(Debug, PartialEq)]
struct FileVersion {
    inode: u64,
    changed_seconds: i64,
    changed_nanoseconds: i64,
}

/// A context of `kubectl`. Clones share their state.
#[derive(Clone, Debug)]
pub struct KubeCluster {
    /// `None` if the kubeconfig has no current context, as inside a pod.
    context: Option<String>,
    server: Option<String>,
    /// How long `kubectl` may take, including its credential plugin.
    pub(super) limit: Duration,
    /// The kubeconfig in which the context was last seen to have this server.
    checked: Arc<Mutex<Vec<FileVersion>>>,
}

impl PartialEq for KubeCluster {
    fn eq(&self, other: &Self) -> bool {
        self.context == other.context && self.server == other.server
    }
}

impl KubeCluster {
    /// Looks up a context, by default the current one. It blocks for at most `limit`, and does not
    /// connect to the cluster.
    pub fn find(context: Option<&str>, limit: Duration) -> Result<Self, DialError> {
        kubectl::block_on(Self::read(context, limit))
    }

    async fn read(wanted: Option<&str>, limit: Duration) -> Result<Self, DialError> {
        let checked = Arc::new(Mutex::new(kubeconfig_versions()));
        let config =
            kubectl::read_json("config view", kubectl::spawn(&["config", "view", "-o", "json"])?, limit).await?;
        let current = config["current-context"].as_str().filter(|name| !name.is_empty());
        let Some(name) = wanted.or(current) else { return Ok(Self { context: None, server: None, limit, checked }) };
        let Some(context) = entry(&config["contexts"], name) else {
            return Err(DialError::route(format!(
                "kubectl has no context `{}`: check KUBECONFIG, and see `kubectl config get-contexts`",
                safe(name)
            )));
        };
        let cluster = context["context"]["cluster"].as_str().and_then(|name| entry(&config["clusters"], name));
        let server = cluster.and_then(|cluster| cluster["cluster"]["server"].as_str());
        Ok(Self { context: Some(name.to_owned()), server: server.map(without_login), limit, checked })
    }

    #[must_use]
    pub fn context(&self) -> Option<&str> {
        self.context.as_deref()
    }

    /// Returns the URL of the API server.
    #[must_use]
    pub fn server(&self) -> Option<&str> {
        self.server.as_deref()
    }

    /// Starts `kubectl` for this cluster. Fails if its context has come to mean another one.
    pub(super) async fn spawn(&self, arguments: &[&str]) -> Result<(Child, Option<ChildStdin>), DialError> {
        let versions = kubeconfig_versions();
        if *lock(&self.checked) != versions {
            let now = Self::read(self.context(), RECHECK_TIMEOUT.max(self.limit)).await?;
            if now != *self {
                return Err(DialError::route(format!(
                    "the kubeconfig has changed, so kubectl would use {now} instead of {self}"
                )));
            }
            *lock(&self.checked) = versions;
        }
        let flag = self.context.as_ref().map(|name| format!("--context={name}"));
        let mut arguments = arguments.to_vec();
        if let Some(flag) = &flag {
            arguments.insert(1, flag);
        }
        kubectl::spawn(&arguments)
    }
}

impl std::fmt::Display for KubeCluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match (&self.context, &self.server) {
            (Some(context), Some(server)) => write!(f, "the Kubernetes context {} ({})", safe(context), safe(server)),
            (Some(context), None) => write!(f, "the Kubernetes context {}", safe(context)),
            (None, _) => f.write_str("the default cluster of kubectl"),
        }
    }
}

fn entry<'a>(list: &'a Value, name: &str) -> Option<&'a Value> {
    list.as_array()?.iter().find(|entry| entry["name"] == name)
}

fn kubeconfig_versions() -> Vec<FileVersion> {
    let files: Vec<PathBuf> = match std::env::var_os("KUBECONFIG").filter(|list| !list.is_empty()) {
        Some(list) => std::env::split_paths(&list).collect(),
        None => vec![Path::new(&std::env::var_os("HOME").unwrap_or_default()).join(".kube/config")],
    };
    let existing = files.iter().filter_map(|file| file.metadata().ok());
    existing
        .map(|file| FileVersion {
            inode: file.ino(),
            changed_seconds: file.ctime(),
            changed_nanoseconds: file.ctime_nsec(),
        })
        .collect()
}
