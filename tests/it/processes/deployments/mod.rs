//! Tests the deployment files in `deploy/`. Each file's command line runs with the file's
//! environment variables, in a network namespace. A shared hosts file replaces DNS.

mod containers;
mod moving_pods;
mod pasting;
mod systemd;

use std::collections::BTreeMap;
use std::os::unix::net::UnixDatagram;
use std::process::Command;

use yaml_rust2::{Yaml, YamlLoader};

use crate::support::command::{ChildGuard, CommandOutput, finish};
use crate::support::lan::{Lan, OPERATOR, address};
use crate::support::require::{Need, require};
use crate::support::shell::Shell;
use crate::support::wait::{TIMEOUT, retry, until};

const PAGE: &str = include_str!("../../../../docs/operating/deploying.md");
const MAINTENANCE: &str = include_str!("../../../../docs/guide/maintenance.md");
const UNIT: &str = include_str!("../../../../deploy/raft-tui.service");
const DOCKERFILE: &str = include_str!("../../../../deploy/Dockerfile");
const COMPOSE: &str = include_str!("../../../../deploy/compose.yaml");
const KUBERNETES: &str = include_str!("../../../../deploy/kubernetes.yaml");

const BOOTSTRAP: &str = "RAFT_TUI_NODE_BOOTSTRAP_ONCE";

type Variables = BTreeMap<String, String>;

/// Rewrites the absolute paths in `text` to point into a simulated host's directory. That directory
/// is also the host's home directory.
fn localized(text: &str) -> String {
    text.replace("/usr/bin/", "")
        .replace("/etc/raft-tui", "etc")
        .replace("\"/var/lib/raft-tui", "\"~/volume")
        .replace("/var/lib/raft-tui", "volume")
}

/// Returns the shell commands of one step in the deployment guide, counting from 1.
fn step(number: usize) -> String {
    localized(
        PAGE.split("```sh\n")
            .nth(number)
            .and_then(|rest| rest.split("```").next())
            .expect("the guide should have this step"),
    )
}

fn text(value: &Yaml) -> String {
    value.as_str().unwrap_or_else(|| panic!("{value:?} is not a string")).to_owned()
}

/// Returns the command line and environment that the Dockerfile defines.
fn image() -> (String, Variables) {
    let lines = |word: &'static str| DOCKERFILE.lines().filter_map(move |line| line.strip_prefix(word));
    let words = lines("ENTRYPOINT ")
        .chain(lines("CMD "))
        .flat_map(|list| serde_json::from_str::<Vec<String>>(list).expect("the JSON should parse"));
    let variables =
        lines("ENV ").filter_map(|line| line.split_once('=')).map(|(name, value)| (name.into(), value.into()));
    (words.collect::<Vec<_>>().join(" "), variables.collect())
}

/// Returns the environment of a Compose service. `dotenv` is the content of `.env`.
fn compose_variables(host: u64, dotenv: &str) -> Variables {
    let compose = YamlLoader::load_from_str(COMPOSE).expect("the YAML should parse");
    let environment = &compose[0]["services"][&*format!("raft{host}")]["environment"];
    let given: BTreeMap<_, _> = dotenv.lines().filter_map(|line| line.split_once('=')).collect();
    let mut all = image().1;
    for (name, value) in [&environment["<<"], environment].into_iter().filter_map(Yaml::as_hash).flatten() {
        let Some(mut value) = value.as_str() else { continue };
        if let Some((variable, default)) = value.trim_start_matches("${").trim_end_matches('}').split_once(":-") {
            value = given.get(variable).copied().filter(|given| !given.is_empty()).unwrap_or(default);
        }
        all.insert(text(name), value.to_owned());
    }
    all
}

/// Returns the environment of a node's pod. `config_map` looks up a config map's name and key.
fn pod_variables(host: u64, config_map: impl Fn(&str, &str) -> Option<String>) -> Variables {
    pod_variables_at(KUBERNETES, host, &address(host), config_map)
}

fn pod_variables_at(
    manifest: &str,
    host: u64,
    ip: &str,
    config_map: impl Fn(&str, &str) -> Option<String>,
) -> Variables {
    let documents = YamlLoader::load_from_str(manifest).expect("the YAML should parse");
    let container = &documents[2]["spec"]["template"]["spec"]["containers"][0];
    let mut all = image().1;
    for variable in container["env"].as_vec().expect("the field should be an array") {
        let value = match (variable["value"].as_str(), variable["valueFrom"]["fieldRef"]["fieldPath"].as_str()) {
            (Some(value), _) => {
                all.iter().fold(value.to_owned(), |value, (name, to)| value.replace(&format!("$({name})"), to))
            }
            (_, Some("metadata.name")) => format!("raft-{}", host - 1),
            (_, Some("status.podIP")) => ip.to_owned(),
            _ => {
                let source = &variable["valueFrom"]["configMapKeyRef"];
                let Some(value) = config_map(&text(&source["name"]), &text(&source["key"])) else { continue };
                value
            }
        };
        all.insert(text(&variable["name"]), value);
    }
    all
}

struct Deployment {
    running: BTreeMap<u64, ChildGuard>,
    lan: Lan,
    shell: Shell,
    command_line: String,
    variables: BTreeMap<u64, Variables>,
}

impl Deployment {
    fn new(command_line: &str, variables: impl Fn(u64) -> Variables) -> Option<Self> {
        if !require(&[Need::Program("mount")]) {
            return None;
        }
        let lan = Lan::without_nodes(3)?;
        let shell = Shell::new();
        let variables = (1..=3).map(|host| (host, variables(host))).collect();
        let names = |host: u64| format!("{} raft{host} raft-{1}.raft raft-{1}.raft.default\n", address(host), host - 1);
        shell.write("hosts", (1..=3).map(names).collect::<String>());
        shell.ok(&format!("mkdir -p raft{{1,2,3}}/{{etc,volume}}\n{}", step(1)));
        Some(Self { running: BTreeMap::new(), lan, shell, command_line: localized(command_line), variables })
    }

    fn on(&self, host: u64, script: &str) -> Command {
        let enter = if host == OPERATOR { String::new() } else { format!("cd raft{host}; HOME=$PWD") };
        // `ip netns exec` creates a mount namespace, so the bind mount only affects this command.
        let mut command =
            self.shell.command(&format!("exec ip netns exec {} bash -ec \"$0\"", self.lan.namespace(host)));
        command.arg(format!("mount --bind hosts /etc/hosts; {enter}\n{script}"));
        command.envs(self.variables.get(&host).into_iter().flatten().map(|(name, value)| (name, localized(value))));
        command
    }

    fn start(&mut self, host: u64) {
        let child = self.on(host, &format!("exec {} > log 2>&1", self.command_line)).spawn();
        self.running.insert(host, ChildGuard(child.expect("the process should start")));
    }

    /// Repeats a script until it succeeds.
    fn eventually(&self, host: u64, script: &str) -> CommandOutput {
        retry(|| {
            let output = finish(&mut self.on(host, script));
            if output.code == 0 {
                return Ok(output);
            }
            Err(format!("{script}: {}\n{}", output.text, self.shell.run("tail -n 6 raft?/log").stdout))
        })
    }

    fn mount_secrets(&self) {
        self.shell.ok("for host in raft?; do install -m 440 pki/tokens pki/*.pem pki/n*.key $host/etc/; done");
    }

    /// Waits until three nodes have applied the same entries.
    fn assert_healthy(&self, console: u64) {
        retry(|| {
            let status = self.eventually(console, "raft-tui status -o json").json();
            let nodes = status["nodes"].as_array().expect("the status should list nodes");
            let applied: Vec<_> =
                nodes.iter().filter_map(|node| node["applied"].as_u64()).filter(|index| *index > 0).collect();
            if applied.len() == 3 && applied.iter().all(|index| *index == applied[0]) { Ok(()) } else { Err(status) }
        });
    }

    fn lose_disk(&mut self, host: u64) {
        self.running.remove(&host);
        self.shell.ok(&format!("rm -r raft{host}/volume/*"));
    }

    fn assert_refuses_to_start(&mut self, host: u64) {
        let child = &mut self.running.get_mut(&host).expect("the node should be running").0;
        assert_eq!(
            until("an exit", || child.try_wait().expect("the process status should be available")).code(),
            Some(76)
        );
        assert_eq!(self.shell.ok(&format!("find raft{host}/volume -type f")), "");
    }

    /// Takes the cluster through a crash, an address change, one lost disk, and then two lost
    /// disks. Host 2 rejoins as node 4, using the environment variables in `new_id`.
    fn assert_survives_failures(&mut self, console: u64, new_id: &[(&str, &str)], peer_address: &str) {
        let write = |this: &Self, key: &str| {
            this.eventually(console, &format!("raft-tui submit SET {key} kept"));
            this.assert_healthy(console);
        };
        write(self, "first");
        self.variables
            .values_mut()
            .filter_map(|all| all.get_mut(BOOTSTRAP))
            .for_each(|value| "false".clone_into(value));
        self.running.remove(&1);
        self.start(1);
        write(self, "killed");

        self.running.remove(&3);
        let old = address(3);
        let new = address(33);
        self.eventually(3, &format!("ip addr flush dev eth0; ip addr add {new}/24 dev eth0"));
        self.shell.write("hosts", self.shell.read("hosts").replace(&old, &new));
        for value in self.variables.entry(3).or_default().values_mut() {
            *value = value.replace(&old, &new);
        }
        self.start(3);
        write(self, "moved");

        self.lose_disk(2);
        self.start(2);
        self.assert_refuses_to_start(2);
        self.shell.ok("raft-tui certs --out pki --add 4; install -m 440 pki/n4.* raft2/etc/");
        self.variables
            .entry(2)
            .or_default()
            .extend(new_id.iter().map(|(name, value)| ((*name).into(), (*value).into())));
        self.start(2);
        self.eventually(2, "grep 'member add n4' log");
        self.eventually(console, &format!("raft-tui ctl member replace n2 n4 {peer_address} --arm 'lost disk'"));
        self.eventually(console, "raft-tui ctl wait converged");
        let status = self.eventually(console, "raft-tui status");
        assert!(
            !["is expected", "claims to be", "different store"].iter().any(|alarm| status.contains_all(&[alarm])),
            "{status:?}"
        );
        for host in [1, 2] {
            self.running.remove(&host);
            self.start(host);
        }
        write(self, "replaced");
        assert_eq!(self.eventually(console, "raft-tui read first --level local --via n4").text, "kept");

        // Stop the only intact member, and wipe the other two. Those two are a majority of their
        // peer list, but must not form a new cluster.
        self.running.remove(&2);
        for host in [1, 3] {
            self.lose_disk(host);
        }
        for host in [1, 3] {
            self.start(host);
        }
        for host in [1, 3] {
            self.assert_refuses_to_start(host);
        }
        self.start(2);
    }
}

#[test]
#[ignore = "needs root and iproute2"]
fn documented_steps_deploy_working_systemd_cluster() {
    let setting = |name: &str| UNIT.lines().find_map(|line| line.strip_prefix(name)).expect(name);
    assert!(setting("RestartPreventExitStatus=").contains("76"));
    let variables = |host| Variables::from_iter((host == 1).then(|| ("NOTIFY_SOCKET".into(), "../notify".into())));
    let Some(mut cluster) = Deployment::new(setting("ExecStart="), variables) else { return };
    let systemd = UnixDatagram::bind(cluster.shell.path("notify")).expect("the address should be free");
    systemd.set_read_timeout(Some(TIMEOUT)).expect("the socket option should be set");
    let notification = || {
        let mut bytes = [0; 512];
        systemd
            .recv(&mut bytes)
            .map(|length| String::from_utf8_lossy(&bytes[..length]).into_owned())
            .expect("the node should notify systemd")
    };
    let hosts = r#"ssh() (cd "${1#*@}"; eval "$2"); chown() { :; }; systemctl() { touch enabled; }"#;
    cluster.shell.ok(&format!("{hosts}\n{}{}ls raft{{1,2,3}}/enabled", step(2), step(3)));
    (1..=3).for_each(|host| cluster.start(host));
    assert!(notification().starts_with("READY=1\n"));
    let connected = finish(&mut cluster.on(OPERATOR, &format!("{hosts}\n{}", step(4))));
    assert!(connected.code == 0 && connected.contains_all(&["raft3:7001"]), "{connected:?}");

    cluster.shell.ok(&format!("kill {}", cluster.running[&1].0.id()));
    assert_eq!(notification(), "STOPPING=1");
    assert!(
        cluster
            .running
            .remove(&1)
            .expect("the node should be running")
            .0
            .wait()
            .expect("the process should exit")
            .success()
    );
    assert!(cluster.shell.read("raft1/log").contains(" INFO "));
    cluster.start(1);
    cluster.assert_survives_failures(OPERATOR, &[("RAFT_TUI_NODE_ID", "4"), (BOOTSTRAP, "true")], "raft2:7001");
}

/// Forwards the port that Compose publishes for a service.
fn map_port(cluster: &Deployment, host: u64) -> ChildGuard {
    let compose = YamlLoader::load_from_str(COMPOSE).expect("the YAML should parse");
    let mapping = text(&compose[0]["services"][&*format!("raft{host}")]["ports"][0]);
    let [ip, outer, inner] = mapping.split(':').collect::<Vec<_>>()[..] else { panic!("{mapping}") };
    let forward = format!(
        "exec socat -T 30 TCP4-LISTEN:{outer},bind={ip},fork TCP4:raft{host}:{inner},connect-timeout=2 2>/dev/null"
    );
    ChildGuard(cluster.on(OPERATOR, &forward).spawn().expect("the process should start"))
}

#[test]
#[ignore = "needs root, iproute2 and socat, long"]
fn compose_cluster_works_through_mapped_ports() {
    if !require(&[Need::Program("socat")]) {
        return;
    }
    let variables = |host| compose_variables(host, "RAFT_BOOTSTRAP=true");
    let Some(mut cluster) = Deployment::new(&image().0, variables) else { return };
    cluster.mount_secrets();
    let _mappings = [1, 2, 3].map(|host| {
        cluster.start(host);
        map_port(&cluster, host)
    });
    cluster
        .shell
        .ok("raft-tui context set compose --endpoints 127.0.0.1:7101 --token-file pki/tokens --tls-ca pki/ca.pem");
    cluster.eventually(OPERATOR, "raft-tui member list | grep 'running.*127.0.0.1:7103'");
    let compose = YamlLoader::load_from_str(COMPOSE).expect("the YAML should parse");
    let test = compose[0]["x-node"]["healthcheck"]["test"].as_vec().expect("the field should be an array");
    let health_check = test[1..].iter().map(text).collect::<Vec<_>>().join(" ");
    for host in 1..=3 {
        cluster.eventually(host, "raft-tui status | grep '3 of 3 nodes up'");
        cluster.eventually(host, &health_check);
    }
    cluster.running.remove(&1);
    assert_ne!(finish(&mut cluster.on(1, &health_check)).code, 0);
    cluster.eventually(3, &health_check);
    // Inside a container, the address that n1 advertises leads to that container's own node.
    cluster.eventually(3, "raft-tui status -o json | grep 'n3 responds at its address'");
    cluster.start(1);
    cluster.assert_survives_failures(OPERATOR, &[("RAFT_TUI_NODE_ID", "4"), (BOOTSTRAP, "true")], "raft2:7001");
}

#[test]
#[ignore = "needs root, iproute2, curl and jq, long"]
fn stateful_set_takes_ids_from_pod_names_and_probes_need_no_token() {
    if !require(&[Need::Program("curl"), Need::Program("jq")]) {
        return;
    }
    let documents = YamlLoader::load_from_str(KUBERNETES).expect("the YAML should parse");
    let container = &documents[2]["spec"]["template"]["spec"]["containers"][0];
    let variables = |host| pod_variables(host, |name, _| (name == "raft-bootstrap").then(|| "true".to_owned()));
    let Some(mut cluster) = Deployment::new(&image().0, variables) else { return };
    cluster.mount_secrets();
    (1..=3).for_each(|host| cluster.start(host));
    // Waits until the Kubernetes probe `name` returns `status`. curl prints any body before the
    // status code, so the comparison also checks that the body is empty.
    let probe = |cluster: &Deployment, name: &str, status: u16| {
        let get = &container[name]["httpGet"];
        let url = format!(
            "{}://raft2:{}{}",
            text(&get["scheme"]),
            get["port"].as_i64().expect("the field should be a number"),
            text(&get["path"])
        );
        cluster.eventually(OPERATOR, &format!("test \"$(curl -sk -w '%{{http_code}}' {url})\" = {status}"));
    };
    probe(&cluster, "startupProbe", 200);
    probe(&cluster, "readinessProbe", 200);
    assert_rollout_waits_for_a_stopped_pod(&mut cluster);
    cluster.assert_survives_failures(1, &[("RAFT_TUI_NODE_ID_MAP", "raft-1=4")], "raft-1.raft:7001");
    probe(&cluster, "readinessProbe", 503);
    probe(&cluster, "livenessProbe", 200);
}

/// Asserts that the manual's rollout stops at a pod that does not come back. `kubectl` is replaced with a
/// stub that only prints what it would delete.
fn assert_rollout_waits_for_a_stopped_pod(cluster: &mut Deployment) {
    let script_with = |page: &'static str, text: &str| {
        let mut scripts = page.split("```").filter_map(|block| block.strip_prefix("bash\n"));
        scripts.find(|script| script.contains(text)).expect("the manual should have this script")
    };
    cluster.shell.write("raft3/restart-cluster", script_with(MAINTENANCE, "Usage: restart-cluster"));
    cluster.shell.write("raft3/restart-member", script_with(PAGE, "kubectl delete pod"));
    let script = r#"kubectl() { echo "$*"; }; export -f kubectl; bash restart-cluster 3 bash restart-member"#;
    let healthy = cluster.eventually(3, &format!("WAIT=20s; export WAIT; {script}"));
    assert!(healthy.contains_all(&["delete pod raft-0 ", "delete pod raft-1 ", "delete pod raft-2 "]), "{healthy:?}");

    cluster.running.remove(&1);
    cluster.eventually(3, "raft-tui status | grep '2 of 3 nodes up'");
    let degraded = finish(&mut cluster.on(3, &format!("WAIT=3s; export WAIT; {script}")));
    assert!(degraded.code != 0 && !degraded.contains_all(&["delete pod raft-1"]), "{degraded:?}");
    assert!(!degraded.contains_all(&["delete pod raft-2"]), "{degraded:?}");
    cluster.start(1);
}

#[test]
fn kubernetes_manifest_uses_on_delete_update_strategy() {
    let documents = YamlLoader::load_from_str(KUBERNETES).unwrap();
    assert_eq!(text(&documents[2]["spec"]["updateStrategy"]["type"]), "OnDelete");
}

#[test]
fn manifests_follow_the_sizing_rule() {
    assert!(PAGE.contains("3 times the state, plus 200 bytes per key and 512 MiB"));
    let needed_bytes = 3 * (100 << 20) + 200 * 1_000_000 + (512 << 20);
    let kubernetes = YamlLoader::load_from_str(KUBERNETES).unwrap();
    let compose = YamlLoader::load_from_str(COMPOSE).unwrap();
    let resources = &kubernetes[2]["spec"]["template"]["spec"]["containers"][0]["resources"];
    for amount in [&resources["requests"]["memory"], &resources["limits"]["memory"], &compose[0]["x-node"]["mem_limit"]]
    {
        let gibibytes: u64 = text(amount).trim_end_matches(['G', 'i', 'g']).parse().unwrap();
        assert!(gibibytes << 30 >= needed_bytes, "{amount:?}");
    }
}
