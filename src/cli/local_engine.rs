//! `--engine`: a new cluster of another Raft implementation, for the dashboard or a drill.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};

use super::contexts::TargetError;
use crate::engine::etcd::local::EtcdServer;
use crate::engine::local::{self, LocalServer, LocalSpec};
use crate::engine::nats::local::NatsServer;
use crate::session::{Guard, Session};

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum LocalEngine {
    Etcd,
    Nats,
}

#[derive(Clone, Debug, Args)]
pub struct LocalEngineArguments {
    /// Start real servers of this kind instead of raft-tui's own nodes
    #[arg(long, value_enum, value_name = "NAME", conflicts_with = "processes")]
    pub engine: Option<LocalEngine>,

    /// The server's executable [default: the one on the PATH]
    #[arg(long, value_name = "FILE", requires = "engine")]
    pub program: Option<PathBuf>,
}

impl LocalEngineArguments {
    /// Starts the cluster, and also returns its endpoints.
    pub(super) fn start(
        &self,
        nodes: u64,
        election_timeout: Option<Duration>,
        seed: u64,
    ) -> anyhow::Result<(Session, Guard, Vec<String>)> {
        let (server, scheme): (&dyn LocalServer, _) = match self.engine {
            Some(LocalEngine::Nats) => (&NatsServer, "nats"),
            Some(LocalEngine::Etcd) | None => (&EtcdServer, "etcd"),
        };
        let spec = LocalSpec {
            program: self.program.clone().unwrap_or_else(|| server.program().into()),
            nodes,
            election_timeout,
            seed,
        };
        server.check(&spec).map_err(TargetError::Setting)?;
        let (session, guard, addresses) = local::start(server, spec)?;
        Ok((session, guard, addresses.iter().map(|address| format!("{scheme}://{address}")).collect()))
    }
}
