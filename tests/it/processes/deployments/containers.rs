//! Runs the manual's blocks for restore, recovery and shrinking under Compose and Kubernetes.

use yaml_rust2::YamlLoader;

use super::pasting::{BACKUP_PAGE, Block, EXAMPLE_MARK, Managed, blocks_after};
use super::{Deployment, KUBERNETES, PAGE, Variables, compose_variables, image, localized, map_port, pod_variables};
use crate::support::command::ChildGuard;
use crate::support::lan::OPERATOR;
use crate::support::require::{Need, require};
use crate::support::shell::Shell;

const POD: &str = include_str!("../../../../deploy/maintenance-pod.yaml");

/// The blocks of one platform.
struct Blocks {
    restore: Block,
    recover: Block,
    grow: Block,
    shrink: Block,
    go_back: Block,
}

impl Blocks {
    /// `platform` ends the headings in the page on backups. `start` starts all nodes.
    fn read(platform: &str, shrinking: &str, start: &'static str) -> Self {
        let block = |text: &str| Block { host: OPERATOR, text: localized(text), start };
        let recovery = blocks_after(BACKUP_PAGE, &format!("Recover {platform}"));
        let shrink = blocks_after(PAGE, shrinking).into_iter().find(|text| text.contains("member remove"));
        Self {
            restore: block(&blocks_after(BACKUP_PAGE, &format!("Restore {platform}"))[0]),
            recover: block(&recovery[0]),
            grow: block(&recovery[1]),
            shrink: block(&shrink.expect("the page should have a block for shrinking")),
            go_back: block(&blocks_after(BACKUP_PAGE, &format!("Go back {platform}"))[0]),
        }
    }

    /// Returns the block that undoes the restore or recovery with this mark. Kubernetes needs none.
    fn undoing(&self, mark: &str) -> Block {
        Block { text: self.go_back.text.replace(EXAMPLE_MARK, mark), ..self.go_back.clone() }
    }
}

/// Starts the nodes for the first time. The script `bootstrap` allows them to found a cluster.
fn found(prepare: fn(&Shell, u64) -> Variables, bootstrap: &str) -> Option<Managed> {
    let mut managed = Managed::new(Deployment::new(&image().0, |_| Variables::new())?, prepare);
    managed.cluster.shell.write("deploy/kubernetes.yaml", KUBERNETES);
    managed.cluster.shell.write("deploy/maintenance-pod.yaml", POD);
    managed.cluster.shell.ok(&format!(
        "mkdir secret data; cp -p pki/tokens pki/*.pem pki/n*.key secret/; ls secret > kube/secret
         for host in raft?; do ln -s ../$host/volume data/$host; done
         {bootstrap}"
    ));
    managed.run_only(&[1, 2, 3]);
    Some(managed)
}

fn prepare_container(shell: &Shell, host: u64) -> Variables {
    shell.ok(&format!("install -m 440 secret/* raft{host}/etc/"));
    compose_variables(host, &shell.read(".env"))
}

fn prepare_pod(shell: &Shell, host: u64) -> Variables {
    shell.ok(&format!("cd secret; install -m 440 $(cat ../kube/secret) ../raft{host}/etc/"));
    let mut variables = pod_variables(host, |name, key| object(shell, name).remove(key));
    variables.extend(object(shell, "env"));
    variables
}

/// Returns the keys and values of an object that the stand-in for `kubectl` keeps.
fn object(shell: &Shell, name: &str) -> Variables {
    let text = std::fs::read_to_string(shell.path("kube").join(name)).unwrap_or_default();
    text.lines().filter_map(|line| line.split_once('=')).map(|(key, value)| (key.into(), value.into())).collect()
}

struct Platform {
    /// Forwarded ports, which must close before their namespace is removed.
    _mappings: Vec<ChildGuard>,
    managed: Managed,
    blocks: Blocks,
}

fn compose() -> Option<Platform> {
    if !require(&[Need::Program("socat")]) {
        return None;
    }
    let managed = found(prepare_container, "echo RAFT_BOOTSTRAP=true > .env")?;
    let mappings = (1..=3).map(|host| map_port(&managed.cluster, host)).collect();
    let mut blocks = Blocks::read("with Compose", "Containers", "docker compose up -d");
    blocks.recover.start = "docker compose up -d raft1";
    Some(Platform { _mappings: mappings, managed, blocks })
}

fn kubernetes() -> Option<Platform> {
    let managed = found(prepare_pod, "echo enabled=true > kube/raft-bootstrap")?;
    let blocks = Blocks::read("on Kubernetes", "Growing and shrinking", "kubectl scale statefulset raft --replicas 3");
    Some(Platform { _mappings: Vec::new(), managed, blocks })
}

/// Recovers the cluster, grows it, restores it twice, and shrinks it.
fn follow_the_manual(Platform { managed, blocks, .. }: &mut Platform) {
    managed.write_around_a_backup();
    // The second node loses its volume. The third keeps its data, and must not come back with it.
    managed.run_only(&[1]);
    managed.cluster.lose_disk(2);
    managed.paste(&blocks.recover);
    managed.assert_keys(1, &["saved", "unsaved"]);
    managed.assert_refuses(&blocks.recover);
    managed.paste(&blocks.grow);
    managed.assert_voters(1, &["n1", "n4", "n5"]);
    managed.run_only(&[2, 3]);
    managed.assert_keys(2, &["saved", "unsaved"]);

    managed.paste(&blocks.restore);
    managed.assert_voters(1, &["n1", "n2", "n3"]);
    managed.ask(1, "submit SET later 1");
    managed.assert_refuses(&blocks.restore);
    // The nodes start from the shipped files again, as after the deployment was created again.
    managed.run_only(&[]);
    managed.cluster.shell.ok("rm -f kube/env");
    managed.run_only(&[1, 2, 3]);
    managed.assert_keys(1, &["later", "saved"]);

    managed.paste(&blocks.restore.replacing("name=prod", "name=second"));
    managed.assert_keys(1, &["saved"]);
    managed.assert_refuses(&blocks.restore);

    managed.assert_voters(1, &["n1", "n2", "n3"]);
    managed.paste(&blocks.shrink);
    assert!(managed.cluster.running.keys().eq(&[1, 2]));
    managed.assert_voters(1, &["n1", "n2"]);
    managed.assert_keys(1, &["saved"]);

    // Bootstrapping was left on at first. Now lost volumes must not found a cluster.
    managed.run_only(&[]);
    managed.cluster.lose_disk(1);
    managed.run_only(&[1]);
    managed.cluster.assert_refuses_to_start(1);
}

/// Undoes a restore, and then one of a cluster with changed ids. `newer_dir` matches the
/// directory in which the first node keeps what it had after the first restore.
fn go_back(Platform { managed, blocks, .. }: &mut Platform, newer_dir: &str) {
    managed.write_around_a_backup();
    managed.run_only(&[]);
    // As if two old nodes had been started beside the newer cluster.
    managed.cluster.shell.ok("touch raft{1,2}/volume/data/superseded");
    let restore = blocks.restore.replacing("name=prod", "name=second");
    managed.paste(&restore);
    managed.ask(1, "submit SET later 1");
    managed.assert_voters(1, &["n1", "n2", "n3"]);

    let undo = blocks.undoing(&managed.restore_mark("second"));
    managed.paste(&undo);
    managed.assert_voters(1, &["n1", "n2", "n3"]);
    managed.assert_keys(1, &["saved", "unsaved"]);
    managed.assert_keeps_later_write(newer_dir);
    managed.assert_already_undone(&undo);
    managed.assert_refuses(&restore);

    // The old cluster has ids and peers that the shipped files do not give it.
    managed.paste(&blocks.recover);
    managed.paste(&blocks.grow);
    managed.assert_voters(1, &["n1", "n4", "n5"]);
    managed.paste(&blocks.restore);
    managed.assert_keys(1, &["saved"]);
    managed.paste(&blocks.undoing(&managed.restore_mark("prod")));
    managed.assert_voters(1, &["n1", "n4", "n5"]);
    managed.assert_keys(1, &["saved", "unsaved"]);
}

/// Undoes a recovery after which only two of the old directories are left.
fn go_back_without_one_disk(Platform { managed, blocks, .. }: &mut Platform) {
    managed.write_around_a_backup();
    managed.run_only(&[1]);
    managed.cluster.lose_disk(2);
    managed.paste(&blocks.recover);
    managed.paste(&blocks.grow);
    managed.ask(1, "submit SET later 1");
    managed.run_only(&[]);

    let undo = blocks.undoing("recovered-prod");
    managed.assert_survives_interruptions(&undo, "test -z \"$(ls wanted)\"");
    managed.paste(&undo);
    assert_eq!(managed.exit_code(2), Some(76));
    managed.assert_keys(3, &["saved", "unsaved"]);
}

fn interrupt_the_blocks(Platform { managed, blocks, .. }: &mut Platform) {
    managed.write_around_a_backup();
    managed.run_only(&[]);
    // No node starts before the end.
    let invariant = "test -z \"$(ls wanted)\"";
    managed.assert_survives_interruptions(&blocks.restore, invariant);
    managed.assert_survives_interruptions(&blocks.recover, invariant);
    managed.cluster.shell.ok("truncate -s -1 monday.backup; touch wanted/{1,2,3}");
    managed.assert_fails_without_a_change(&blocks.restore, 65);
}

#[test]
#[ignore = "needs root, iproute2 and socat"]
fn compose_cluster_is_recovered_restored_and_shrunk() {
    let Some(mut platform) = compose() else { return };
    follow_the_manual(&mut platform);
}

#[test]
#[ignore = "needs root and iproute2"]
fn stateful_set_is_recovered_restored_and_shrunk() {
    let Some(mut platform) = kubernetes() else { return };
    follow_the_manual(&mut platform);
}

#[test]
#[ignore = "needs root, iproute2 and socat"]
fn compose_cluster_goes_back_after_a_restore() {
    let Some(mut platform) = compose() else { return };
    go_back(&mut platform, "raft1/volume/data.before-undoing-*");
}

#[test]
#[ignore = "needs root and iproute2"]
fn stateful_set_goes_back_after_a_restore() {
    let Some(mut platform) = kubernetes() else { return };
    go_back(&mut platform, "raft1/volume/restored-second-*");
}

#[test]
#[ignore = "needs root, iproute2 and socat"]
fn compose_cluster_goes_back_after_a_recovery_despite_interruptions() {
    let Some(mut platform) = compose() else { return };
    go_back_without_one_disk(&mut platform);
}

#[test]
#[ignore = "needs root and iproute2"]
fn stateful_set_goes_back_after_a_recovery_despite_interruptions() {
    let Some(mut platform) = kubernetes() else { return };
    go_back_without_one_disk(&mut platform);
}

#[test]
#[ignore = "needs root, iproute2 and socat"]
fn interrupted_compose_blocks_finish_when_pasted_again() {
    let Some(mut platform) = compose() else { return };
    interrupt_the_blocks(&mut platform);
}

#[test]
#[ignore = "needs root and iproute2"]
fn interrupted_kubernetes_blocks_finish_when_pasted_again() {
    let Some(mut platform) = kubernetes() else { return };
    interrupt_the_blocks(&mut platform);
}

#[test]
#[ignore = "needs root and iproute2"]
fn kubernetes_blocks_end_with_a_step_if_a_node_is_dead() {
    let Some(Platform { managed, blocks, .. }) = &mut kubernetes() else { return };
    managed.write_around_a_backup();
    managed.run_only(&[]);
    managed.paste_with_a_dead_node(&blocks.recover);
    managed.paste_with_a_dead_node(&blocks.restore);
    managed.run_only(&[1, 2, 3]);
    managed.assert_keys(1, &["saved"]);
}

#[test]
#[ignore = "needs root and iproute2"]
fn pods_that_have_lost_their_config_map_do_not_serve_the_old_data() {
    let Some(Platform { managed, blocks, .. }) = &mut kubernetes() else { return };
    managed.write_around_a_backup();
    managed.paste(&blocks.restore);
    managed.run_only(&[]);

    managed.cluster.shell.ok("rm -f kube/env; rm kube/raft-data");
    managed.run_only(&[1, 2, 3]);
    for host in 1..=3 {
        assert_eq!(managed.exit_code(host), Some(76));
    }
}

#[test]
fn maintenance_pod_uses_the_volume_as_a_node_does() {
    let pod = &YamlLoader::load_from_str(POD).unwrap()[0];
    let node = &YamlLoader::load_from_str(KUBERNETES).unwrap()[2]["spec"]["template"];
    assert_eq!(pod["spec"]["securityContext"], node["spec"]["securityContext"]);
    let [ours, theirs] = [pod, node].map(|pod| &pod["spec"]["containers"][0]);
    for field in ["image", "securityContext", "resources"] {
        assert_eq!(ours[field], theirs[field], "{field}");
    }
    for mount in ours["volumeMounts"].as_vec().unwrap() {
        assert!(theirs["volumeMounts"].as_vec().unwrap().contains(mount), "{mount:?}");
    }
    assert!(pod["metadata"]["labels"].is_badvalue(), "the Service must not select the pod");
}

#[test]
fn command_of_the_maintenance_pod_runs_until_its_input_ends() {
    let container = &YamlLoader::load_from_str(POD).unwrap()[0]["spec"]["containers"][0];
    assert_eq!(container["stdin"].as_bool(), Some(true));
    let command = super::text(&container["args"][0]);
    // The program can answer the second line only if it has waited for it.
    let script = format!(
        "mkfifo in out; raft-tui {command} < in > out & exec 3> in 4< out
         for _ in 1 2; do echo '{{}}' >&3; read -r _ <&4; done; exec 3>&-; wait; ls -A"
    );
    assert_eq!(Shell::new().ok(&script), "in\nout\n");
}
