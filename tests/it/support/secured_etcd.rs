//! Runs a real etcd cluster that requires client certificates and passwords.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use raft_tui::engine::polled::tls::ClientTls;
use raft_tui::engine::secret::Secret;
use raft_tui::engine::{Credentials, EngineOptions};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use serde_json::json;

use super::command::CommandOutput;
use super::etcd::{CLIENT_PORT, Etcd};
use super::require::{Need, require};
use super::shell::Shell;
use super::wait::retry;

pub const ARMED: &str = "--access operator --arm test";

pub fn write_private(path: &Path, content: &str) -> String {
    fs::write(path, content)
        .and_then(|()| fs::set_permissions(path, fs::Permissions::from_mode(0o600)))
        .expect("the file should be writable");
    path.display().to_string()
}

/// Creates a CA, and a certificate for `hosts` with the common name `watcher`. Returns the paths of
/// the CA, certificate and key files.
pub fn certificates(directory: &Path, name: &str, hosts: Vec<String>) -> [String; 3] {
    let [ca_key, key] = [(); 2].map(|()| KeyPair::generate().expect("the key should be generated"));
    let mut ca = CertificateParams::default();
    ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    ca.distinguished_name.push(DnType::CommonName, name);
    let ca_pem = ca.self_signed(&ca_key).expect("the certificate should be signed").pem();
    let mut leaf = CertificateParams::new(hosts).expect("the host names should be valid");
    leaf.distinguished_name.push(DnType::CommonName, "watcher");
    let leaf_pem = leaf.signed_by(&key, &Issuer::new(ca, ca_key)).expect("the certificate should be signed").pem();
    [("ca", ca_pem), ("crt", leaf_pem), ("key", key.serialize_pem())]
        .map(|(extension, pem)| write_private(&directory.join(format!("{name}.{extension}")), &pem))
}

/// Turns authentication on, with the users `root` and `watcher`.
pub fn enable_auth(etcd: &Etcd) {
    for user in ["root", "watcher"] {
        etcd.post(0, "/v3/auth/user/add", &json!({"name": user, "password": format!("secret-of-{user}")}));
    }
    etcd.post(0, "/v3/auth/role/add", &json!({"name": "root"}));
    etcd.post(0, "/v3/auth/user/grant", &json!({"user": "root", "role": "root"}));
    etcd.post(0, "/v3/auth/enable", &json!({}));
}

pub struct SecuredEtcd {
    pub etcd: Etcd,
    /// The shell for running commands. Its directory holds the certificates and the password file.
    pub shell: Shell,
    /// The addresses that are passed to `--endpoints`. Initially, all three members are listed.
    pub endpoints: Vec<String>,
}

impl SecuredEtcd {
    /// Starts three members and makes the first one the leader. Returns `None` if the test is
    /// skipped.
    pub fn start(flags: &[&str]) -> Option<Self> {
        let etcd = require(&[Need::Program("etcdctl")]).then(Etcd::new)??;
        let shell = Shell::new();
        let [ca, cert, key] = certificates(&shell.path(""), "etcd", (0..4).map(|member| etcd.host(member)).collect());
        write_private(&shell.path("root's password"), "secret-of-root\n");
        let cert = format!("--cert-file={cert}");
        let key = format!("--key-file={key}");
        let secure = ["--trusted-ca-file", &ca, &cert, &key, "--client-cert-auth", "--bcrypt-cost=4", "--pre-vote"];
        let etcd = etcd.start_members(&[&secure, flags].concat());
        enable_auth(&etcd);
        let cluster = Self { endpoints: (0..3).map(|member| etcd.address(member, CLIENT_PORT)).collect(), etcd, shell };
        cluster.make_leader(0);
        Some(cluster)
    }

    pub fn options(&self) -> EngineOptions {
        let [ca, cert, key] = ["etcd.ca", "etcd.crt", "etcd.key"].map(|name| self.shell.path(name));
        EngineOptions {
            addresses: self.endpoints.clone(),
            tls: Some(ClientTls::load(&ca, Some((&cert, &key))).expect("the certificates should load")),
            credentials: Some(Credentials {
                user: "root".into(),
                password: Secret::new("secret-of-root".into()),
                password_file: None,
            }),
            ..EngineOptions::default()
        }
    }

    pub fn etcdctl_line(&self, member: usize, arguments: &str) -> String {
        let address = self.etcd.address(member, CLIENT_PORT);
        format!(
            "etcdctl --endpoints https://{address} --cacert etcd.ca --cert etcd.crt --key etcd.key --user root:secret-of-root {arguments}"
        )
    }

    /// Repeats a script until it exits with `code` and prints all `parts`.
    pub fn until(&self, script: &str, code: i32, parts: &[&str]) -> CommandOutput {
        retry(|| {
            let output = self.shell.run(script);
            if output.code == code && output.contains_all(parts) {
                Ok(output)
            } else {
                Err(format!("{script}: {} {}", output.code, output.text))
            }
        })
    }

    pub fn etcdctl(&self, member: usize, arguments: &str) -> CommandOutput {
        self.until(&self.etcdctl_line(member, arguments), 0, &[])
    }

    pub fn line(&self, arguments: &str) -> String {
        format!(
            "raft-tui {arguments} --endpoints etcd+tls://{} --tls-ca etcd.ca --tls-cert etcd.crt --tls-key etcd.key \
             --user root --password-file \"root's password\"",
            self.endpoints.join(",")
        )
    }

    /// Repeats a `raft-tui` subcommand until it exits with `code` and prints all `parts`.
    pub fn expect(&self, arguments: &str, code: i32, parts: &[&str]) -> CommandOutput {
        self.until(&self.line(arguments), code, parts)
    }

    pub fn make_leader(&self, member: usize) {
        retry(|| {
            let (leader, _) = self.etcd.leader();
            let id = self.etcd.raft_status(member).ok_or("no status")?["id"].take();
            if leader == member {
                Ok(())
            } else {
                Err(self.shell.run(&self.etcdctl_line(leader, &format!("move-leader {id}"))).text)
            }
        });
    }

    /// Restores a new cluster with one member for each snapshot in `files`.
    pub fn restore(&mut self, files: &[&str]) {
        let members = 0..files.len();
        let peers: Vec<_> =
            members.clone().map(|member| format!("{}={}", Etcd::name(member), self.etcd.peer_url(member))).collect();
        for (member, file) in files.iter().enumerate() {
            self.etcd.kill(member);
            let name = Etcd::name(member);
            let url = self.etcd.peer_url(member);
            let peers = peers.join(",");
            let directory = self.etcd.directory.path().join(&name);
            fs::remove_dir_all(&directory).expect("the member should have a data directory");
            self.shell.ok(&format!(
                "etcdctl snapshot restore {file} --name {name} --initial-cluster {peers} --initial-advertise-peer-urls {url} --data-dir {}",
                directory.display()
            ));
        }
        members.clone().for_each(|member| self.etcd.restart(member));
        members.for_each(|member| drop(self.etcdctl(member, "get key")));
    }
}
