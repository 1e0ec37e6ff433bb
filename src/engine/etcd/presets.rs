//! Connection presets for the etcd clusters that Kubernetes distributions run.
//!
//! A preset connects to the local member. If that member is down, the preset reads the member's
//! files to find the others.

use std::fs::{self, File};
use std::path::Path;
use std::time::Duration;

use serde::Deserialize;

use super::bolt;
use crate::engine::Preset;
use crate::model::cluster_view::MEMBERS_MAX;
use crate::transport::address::{self, Purpose};
use crate::util::url::Url;

const ENDPOINT: &str = "etcd+tls://127.0.0.1:2379";

/// The loopback port on which etcd serves metrics under kubeadm and k3s. This port responds even if
/// the cluster has lost its majority.
const METRICS_PORT: u16 = 2381;

pub(super) const KUBEADM: Preset = Preset {
    name: "kubeadm",
    endpoint: ENDPOINT,
    tls_dir: "/etc/kubernetes/pki/etcd",
    tls_files: ["ca.crt", "healthcheck-client.crt", "healthcheck-client.key"],
    http_port: None,
    metrics_port: Some(METRICS_PORT),
    election_timeout: None,
    fallback_addresses: || {
        client_addresses(Path::new("/var/lib/etcd/member/snap/db"), Path::new("/etc/kubernetes/manifests/etcd.yaml"))
    },
    // The files of the static pod also have its previous run, and need no API server.
    logs_command: "raft-tui logs /var/log/pods/kube-system_etcd-*",
};

pub(super) const K3S: Preset = Preset {
    name: "k3s",
    endpoint: ENDPOINT,
    tls_dir: "/var/lib/rancher/k3s/server/tls/etcd",
    tls_files: ["server-ca.crt", "client.crt", "client.key"],
    http_port: Some(2382),
    metrics_port: Some(METRICS_PORT),
    // The election timeout is normally read from etcd's command line. k3s embeds etcd as a library,
    // so the value is hard-coded here.
    election_timeout: Some(Duration::from_secs(5)),
    fallback_addresses: || rancher_addresses(Path::new("/var/lib/rancher/k3s/server/db/etcd")),
    logs_command: "journalctl -u k3s -n 20000 | raft-tui logs",
};

/// RKE2 configures etcd with the code of k3s, but runs it as a static pod.
pub(super) const RKE2: Preset = Preset {
    name: "rke2",
    tls_dir: "/var/lib/rancher/rke2/server/tls/etcd",
    fallback_addresses: || rancher_addresses(Path::new("/var/lib/rancher/rke2/server/db/etcd")),
    logs_command: KUBEADM.logs_command,
    ..K3S
};

fn rancher_addresses(data_dir: &Path) -> Vec<String> {
    client_addresses(&data_dir.join("member/snap/db"), &data_dir.join("config"))
}

#[derive(Deserialize)]
struct StoredMember {
    #[serde(rename = "peerURLs")]
    peer_urls: Vec<String>,
}

fn from_database(database: &Path) -> Vec<String> {
    let stored = File::open(database).and_then(|file| bolt::values(&file, "members")).unwrap_or_default();
    stored
        .iter()
        .filter_map(|json| serde_json::from_slice::<StoredMember>(json).ok())
        .flat_map(|member| member.peer_urls)
        .collect()
}

/// Extracts the initial members' peer URLs from `settings`. A pod manifest lists them as
/// `--initial-cluster=NAME=URL,…`, and an etcd configuration file as `initial-cluster: NAME=URL,…`.
fn from_settings(settings: &str) -> Vec<String> {
    let list = settings.lines().find_map(|line| {
        line.trim_start_matches([' ', '\t', '-', '"', '\'']).strip_prefix("initial-cluster")?.strip_prefix(['=', ':'])
    });
    list.unwrap_or_default().split(',').filter_map(|member| Some(member.split_once('=')?.1.to_owned())).collect()
}

/// Returns each member's host with the default client port. The members are read from `database`.
/// The `settings` file is only a fallback, because it lists just the initial members.
fn client_addresses(database: &Path, settings: &Path) -> Vec<String> {
    let mut peer_urls = from_database(database);
    if peer_urls.is_empty() {
        peer_urls = from_settings(&fs::read_to_string(settings).unwrap_or_default());
    }
    let urls = peer_urls.iter().map(|url| Url::split(url)).filter(|url| url.scheme.is_some());
    let hosts = urls.filter_map(|url| Some(url.rest.rsplit_once(':')?.0));
    let addresses = hosts.map(|host| format!("{host}:{}", super::ENGINE.default_port));
    addresses.filter(|address| address::check(address, Purpose::Connect).is_ok()).take(MEMBERS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_addresses_fall_back_to_initial_cluster_if_database_is_invalid() {
        let members = "a=https://10.0.0.1:2380,b=https://[fd00::2]:2380";
        for text in [
            format!("    - --initial-cluster-state=existing\r\n    - \"--initial-cluster={members}\"\r\n"),
            format!("initial-cluster: {members}\n"),
        ] {
            let file = tempfile::NamedTempFile::new().unwrap();
            fs::write(&file, text).unwrap();
            assert_eq!(client_addresses(file.path(), file.path()), ["10.0.0.1:2379", "[fd00::2]:2379"]);
        }
    }
}
