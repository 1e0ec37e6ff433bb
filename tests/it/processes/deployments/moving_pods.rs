//! Replaces the pods of the `StatefulSet`, which gives them new IP addresses, under a running client.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::Stdio;

use super::{Deployment, KUBERNETES, Variables, image, pod_variables_at};
use crate::support::command::ChildGuard;
use crate::support::lan::{OPERATOR, address};
use crate::support::wait::retry;

const ACCESS: &str = "--token-file admin.token --tls-ca pki/ca.pem";
const NAMES: &str = "--endpoints raft-0.raft:7101,raft-1.raft:7101,raft-2.raft:7101";

struct Pods {
    cluster: Deployment,
    manifest: String,
    /// Returns the IP address with this number.
    ip: fn(u64) -> String,
    /// The prefix length and the flags of such an address.
    network: &'static str,
}

impl Pods {
    /// Starts the pod of `host` at the address with this number.
    fn start(&mut self, host: u64, number: u64) {
        let ip = (self.ip)(number);
        self.cluster.eventually(
            host,
            &format!("ip addr flush dev eth0 scope global; ip addr add {ip}{} dev eth0", self.network),
        );
        let bootstrap = |name: &str, _: &str| (name == "raft-bootstrap").then(|| "true".to_owned());
        self.cluster.variables.insert(host, pod_variables_at(&self.manifest, host, &ip, bootstrap));
        self.cluster.start(host);
    }

    /// Makes the name of each pod resolve to the address with the number `first + host`.
    fn resolve(&self, first: u64) {
        let line = |host: u64| format!("{} raft-{1}.raft raft-{1}.raft.default\n", (self.ip)(first + host), host - 1);
        self.cluster.shell.write("hosts", (1..=3).map(line).collect::<String>());
    }

    fn replace_under_a_client(mut self) {
        self.cluster.mount_secrets();
        self.cluster.eventually(OPERATOR, &format!("ip addr replace {}{} dev eth0", (self.ip)(OPERATOR), self.network));
        self.resolve(0);
        (1..=3).for_each(|host| self.start(host, host));
        self.cluster.eventually(OPERATOR, &format!("raft-tui check --expect 3 {NAMES} {ACCESS}"));
        let mut command = self.cluster.on(OPERATOR, &format!("exec raft-tui client {NAMES} {ACCESS}"));
        let mut client =
            ChildGuard(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("the client should start"));
        let mut input = client.0.stdin.take().expect("the input should be a pipe");
        let mut output = BufReader::new(client.0.stdout.take().expect("the output should be a pipe")).lines();
        let mut write = || {
            retry(|| {
                writeln!(input, r#"{{"op":1,"f":"incr","k":"x","a":1}}"#).expect("the client should run");
                let answer = output.next().expect("the client should run").expect("the answer should be text");
                if answer.contains(r#""e":"ok""#) { Ok(()) } else { Err(answer) }
            });
        };
        write();

        // DNS keeps the first addresses, so in the end no name leads to a pod.
        for host in 1..=3 {
            self.cluster.running.remove(&host);
            self.start(host, 30 + host);
            let ip = (self.ip)(30 + host);
            let advertised = if ip.contains(':') { format!("[{ip}]:7101") } else { format!("{ip}:7101") };
            let other = host % 3 + 1;
            self.cluster.eventually(other, &format!("raft-tui member list | grep running | grep -F '{advertised}'"));
            self.cluster.eventually(host, "raft-tui check --expect 3");
            write();
        }
        assert_eq!(self.cluster.shell.run("grep -h -e --peers raft?/log").stdout, "");

        // All pods are replaced at once, and only their names lead to them.
        self.cluster.running.clear();
        self.resolve(40);
        (1..=3).for_each(|host| self.start(host, 40 + host));
        write();
    }
}

#[test]
#[ignore = "needs root and iproute2"]
fn client_follows_pods_whose_names_are_stale() {
    let Some(cluster) = Deployment::new(&image().0, |_| Variables::new()) else { return };
    Pods { cluster, manifest: KUBERNETES.to_owned(), ip: address, network: "/24" }.replace_under_a_client();
}

#[test]
#[ignore = "needs root and iproute2"]
fn client_follows_pods_with_ipv6_addresses() {
    let Some(cluster) = Deployment::new(&image().0, |_| Variables::new()) else { return };
    let manifest = KUBERNETES.replace("# - {", "- {");
    Pods { cluster, manifest, ip: |number| format!("fd00::{number}"), network: "/64 nodad" }.replace_under_a_client();
}
