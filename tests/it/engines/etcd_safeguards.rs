//! Tests maintenance operations on etcd while members fail or addresses lead to the wrong member.
//! The clusters use TLS and passwords.

use raft_tui::engine::etcd::operate::{EtcdError, EtcdOperation, EtcdOperator, EtcdPlan, StepResult};
use raft_tui::engine::plan::{Concern, Concerns};
use rustix::process::Signal;
use tokio::net::{TcpListener, TcpStream};

use crate::support::etcd::{CLIENT_PORT, Etcd, METRICS_PORT};
use crate::support::http;
use crate::support::secured_etcd::{ARMED, SecuredEtcd};
use crate::support::wait::{retry_async, until, until_async};

/// etcd flags that set a long election timeout. An unplanned election would abort the operation
/// under test.
const CALM: &[&str] = &["--election-timeout=4000"];

/// Returns the number of mutating calls that a member has handled.
fn changes(etcd: &Etcd, member: usize) -> u64 {
    let methods = ["MoveLeader", "MemberAdd", "MemberPromote", "MemberRemove", "Compact", "Defragment", "Alarm"];
    let (_, page) = http::request(&etcd.address(member, METRICS_PORT), "GET", "/metrics").unwrap_or_default();
    let counters = page.lines().filter(|line| line.starts_with("grpc_server_handled_total"));
    let of_changes = counters.filter(|line| methods.iter().any(|method| line.contains(method)));
    of_changes.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum()
}

async fn plan(cluster: &SecuredEtcd, operation: &EtcdOperation) -> (EtcdOperator, EtcdPlan) {
    healthy_plan(cluster, operation, &Concerns::new()).await
}

/// Plans an operation once all voters respond.
async fn healthy_plan(
    cluster: &SecuredEtcd,
    operation: &EtcdOperation,
    concerns: &Concerns,
) -> (EtcdOperator, EtcdPlan) {
    retry_async(async || match EtcdOperator::plan(cluster.options(), operation, concerns.clone()).await {
        Ok((_, plan)) if plan.before.healthy < plan.before.voters => Err(format!("{plan:?}")),
        planned => planned.map_err(|error| error.to_string()),
    })
    .await
}

#[track_caller]
fn assert_blames(result: &Result<StepResult, EtcdError>, member: usize) {
    assert!(matches!(result, Err(EtcdError::Refused(why)) if why.starts_with(&Etcd::name(member))), "{result:?}");
}

/// Plans `operation`, and attempts each step twice. The first attempt must be refused, because
/// member cp-c is frozen. The second must succeed after cp-c resumes.
async fn run_with_failures(cluster: &SecuredEtcd, operation: EtcdOperation) -> String {
    let etcd = &cluster.etcd;
    let (mut operator, plan) = plan(cluster, &operation).await;
    let mut texts = Vec::new();
    for step in &plan.steps {
        let before = [0, 1, 2].map(|member| changes(etcd, member));
        etcd.signal(2, Signal::STOP);
        let result = operator.run(step).await;
        etcd.signal(2, Signal::CONT);
        assert_blames(&result, 2);
        // The refused step must not have sent a mutating call to any member. Use `<=`, because a
        // removed member may have exited, and then its count reads as zero.
        assert!((0..3).all(|member| changes(etcd, member) <= before[member]), "{}", step.text);
        texts.push(retry_async(async || operator.run(step).await).await.text);
    }
    texts.pop().expect("the plan should have steps")
}

#[tokio::test]
#[ignore = "needs etcd and etcdctl"]
async fn maintenance_stops_at_any_step_when_a_member_fails() {
    let Some(cluster) = SecuredEtcd::start(CALM) else { return };
    cluster.shell.write("backup", "the previous backup");
    let save =
        EtcdOperation::SaveSnapshot { file: cluster.shell.path("backup"), shown: "backup".into(), overwrite: true };
    let (mut operator, plan) = plan(&cluster, &save).await;
    let source = (0..3).find(|member| plan.steps[0].text.contains(&Etcd::name(*member))).unwrap();
    cluster.etcd.signal(source, Signal::STOP);
    let saved = operator.run(&plan.steps[0]).await.expect("another member should give the snapshot").text;
    assert!(
        saved.contains(&format!("{} is not healthy", Etcd::name(source))) && saved.contains("SHA-256 matches"),
        "{saved}"
    );
    cluster.shell.write("backup", "the previous backup");
    (0..3).for_each(|member| cluster.etcd.signal(member, Signal::STOP));
    let result = operator.run(&plan.steps[0]).await;
    (0..3).for_each(|member| cluster.etcd.signal(member, Signal::CONT));
    assert!(matches!(result, Err(EtcdError::Refused(_))), "{result:?}");
    assert_eq!(cluster.shell.read("backup"), "the previous backup");
    for operation in [EtcdOperation::Transfer(None), EtcdOperation::Defragment, EtcdOperation::Reclaim] {
        run_with_failures(&cluster, operation).await;
    }
    assert!(changes(&cluster.etcd, 2) > 0);
}

#[tokio::test]
#[ignore = "needs etcd and etcdctl"]
async fn plans_never_prefer_a_member_that_has_a_finding() {
    let Some(cluster) = SecuredEtcd::start(CALM) else { return };
    cluster.make_leader(0);
    let save =
        EtcdOperation::SaveSnapshot { file: cluster.shell.path("backup"), shown: "backup".into(), overwrite: true };
    for (slow, sound) in [(1, 2), (2, 1)] {
        let status = cluster.etcd.raft_status(slow).expect("the member should respond");
        let id = status["id"].as_str().expect("the member should have an ID");
        for operation in [&EtcdOperation::Transfer(None), &EtcdOperation::Defragment, &save] {
            let concerns = Concerns::from([(id.to_owned(), Concern::Impaired)]);
            let (_, plan) = healthy_plan(&cluster, operation, &concerns).await;
            let mut steps = plan.steps.iter();
            let choice = steps.find(|step| step.etcdctl.contains("move-leader") || step.etcdctl.contains("snapshot"));
            let text = &choice.expect("a step should choose a member").text;
            assert!(text.contains(&Etcd::name(sound)) && !text.contains(&Etcd::name(slow)), "{text}");
        }
    }
}

#[tokio::test]
#[ignore = "needs etcd and etcdctl"]
async fn membership_change_stops_at_any_step_when_a_member_fails() {
    let Some(mut cluster) = SecuredEtcd::start(CALM) else { return };
    let [first, fourth] = [0, 3].map(|member| cluster.etcd.peer_url(member));
    let replace = EtcdOperation::Replace { old: "cp-a".into(), name: "cp-d".into(), peer_url: fourth };
    let added = run_with_failures(&cluster, replace).await;
    cluster.etcd.join(&added.lines().last().unwrap().replace('\'', ""));
    run_with_failures(&cluster, EtcdOperation::Promote("cp-d".into())).await;
    run_with_failures(&cluster, EtcdOperation::Add { name: "cp-e".into(), peer_url: first }).await;
    run_with_failures(&cluster, EtcdOperation::Remove("cp-d".into())).await;
    assert_eq!(cluster.etcdctl(1, "member list").stdout.lines().count(), 3);
}

/// Runs the plan's first step, and freezes member cp-c once the leader has answered the first
/// attempt. Asserts that this stops the retries. Returns `false` if the step succeeded, in which
/// case nothing was tested.
async fn retry_stops(cluster: &SecuredEtcd, (mut operator, plan): (EtcdOperator, EtcdPlan)) -> bool {
    let before = changes(&cluster.etcd, 0);
    let freeze = async {
        until_async("the first attempt", || changes(&cluster.etcd, 0) > before).await;
        cluster.etcd.signal(2, Signal::STOP);
        std::future::pending().await
    };
    let result = tokio::select! {
        result = operator.run(&plan.steps[0]) => result,
        never = freeze => never,
    };
    cluster.etcd.signal(2, Signal::CONT);
    // If the first attempt succeeds, the freeze can still come before the step's last health check.
    if matches!(&result, Err(EtcdError::Failed(why)) if why.contains("has not recovered since")) {
        return false;
    }
    if result.is_err() {
        assert!(changes(&cluster.etcd, 0) > before, "no attempt was made: {result:?}");
        assert_blames(&result, 2);
    }
    result.is_err()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs etcd and etcdctl"]
async fn retry_of_member_add_or_remove_stops_when_a_member_fails() {
    let add = EtcdOperation::Add { name: "cp-d".into(), peer_url: "http://127.0.0.1:1".into() };
    for operation in [EtcdOperation::Remove("cp-b".into()), add] {
        // etcd refuses membership changes for five seconds after a restart, which forces the step
        // to retry. On a slow machine, the five seconds may be over before the step runs. The test
        // then starts over with a new cluster.
        for attempt in 1.. {
            let Some(mut cluster) = SecuredEtcd::start(CALM) else { return };
            let planned = plan(&cluster, &operation).await;
            cluster.etcd.restart(2);
            cluster.etcdctl(2, "get key");
            if retry_stops(&cluster, planned).await {
                assert_eq!(cluster.etcdctl(0, "member list").stdout.lines().count(), 3);
                break;
            }
            assert!(attempt < 10, "the step succeeded every time");
        }
    }
}

#[tokio::test]
#[ignore = "needs etcd and etcdctl"]
async fn retry_of_learner_promotion_stops_when_a_member_fails() {
    let Some(mut cluster) = SecuredEtcd::start(CALM) else { return };
    let url = cluster.etcd.peer_url(3);
    cluster.etcdctl(0, &format!("member add cp-d --learner --peer-urls {url}"));
    cluster.etcd.join("--initial-cluster-state existing");
    let planned = plan(&cluster, &EtcdOperation::Promote("cp-d".into())).await;
    // Make the learner lag, so that the promotion has to be retried. etcd refuses to promote a
    // learner that is missing a tenth of the log.
    cluster.etcd.cut(&[(0, 3)]);
    let commit = |member| cluster.etcd.raft_status(member).and_then(|status| status["commit"].as_u64()).unwrap();
    until("the learner to lag", || {
        cluster.etcdctl(0, "put key value");
        commit(0) * 8 > commit(3) * 10
    });
    assert!(retry_stops(&cluster, planned).await);
}

#[test]
#[ignore = "needs etcd and etcdctl"]
fn member_of_another_cluster_is_reported_and_unused_for_backup_or_transfer() {
    for keeps_cluster_id in [false, true] {
        let Some(mut cluster) = SecuredEtcd::start(&[]) else { return };
        cluster.make_leader(1);
        if keeps_cluster_id {
            // `--force-new-cluster` makes member cp-a remove the other members. They would exit if
            // they learned of their removal, so isolate cp-a first.
            cluster.etcd.cut(&[(0, 1), (1, 0), (0, 2), (2, 0)]);
            cluster.etcd.restart_with(0, "--force-new-cluster");
        } else {
            cluster.etcdctl(1, "snapshot save old");
            cluster.restore(&["old"]);
            cluster.expect("ctl defrag --dry-run", 1, &["different clusters"]);
        }
        cluster.etcdctl(0, "put key stray-value");
        cluster.etcdctl(1, "put key real-value");
        cluster.expect(
            "why",
            0,
            &["another cluster responds at the address of cp-a", "decide which cluster has the right data"],
        );
        cluster.expect("check --expect 3", 2, &["another cluster"]);
        // Give the console only the address of member cp-b, so that it logs in there. Member cp-a
        // now belongs to another cluster, and cannot verify that token.
        let only_b = vec![cluster.endpoints[1].clone()];
        let all = std::mem::replace(&mut cluster.endpoints, only_b);
        if !keeps_cluster_id {
            cluster.expect("why", 0, &["decide which cluster has the right data"]);
        }
        cluster.endpoints = all;
        cluster.endpoints.drain(..usize::from(!keeps_cluster_id));
        cluster.expect(&format!("snapshot save backup {ARMED}"), 0, &["2 of 3 voters", "another cluster", "1 key"]);
        cluster.shell.ok("grep -q real-value backup && ! grep -q stray-value backup");
        cluster.expect("ctl transfer cp-a --dry-run", 1, &["cp-a is not healthy"]);
        cluster.expect(&format!("ctl member remove cp-a {ARMED} --yes"), 0, &["cp-a is removed"]);
    }
}

#[test]
#[ignore = "needs etcd and etcdctl"]
fn member_of_another_cluster_is_not_used_while_real_members_are_down() {
    let Some(mut cluster) = SecuredEtcd::start(&[]) else { return };
    cluster.etcdctl(1, "snapshot save old");
    cluster.restore(&["old"]);
    cluster.etcd.kill(1);
    cluster.etcd.kill(2);
    cluster.expect("why", 0, &["may be another cluster"]);
    // A backup goes by the member list, which is stale on etcd 3.5.0 after a restore with etcdctl 3.4.
    if cluster.etcd.version() != [3, 5, 0] {
        cluster.expect(&format!("snapshot save backup {ARMED}"), 1, &["may be another cluster"]);
    }
    cluster.expect(&format!("submit SET key value {ARMED}"), 76, &["may be another cluster"]);
    assert_eq!(cluster.etcdctl(0, "get key").stdout, "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd and etcdctl"]
async fn defrag_via_load_balancer_discovers_members_and_contacts_them_directly() {
    let Some(mut cluster) = SecuredEtcd::start(CALM) else { return };
    let balancer = cluster.etcd.address(3, CLIENT_PORT);
    let listener = TcpListener::bind(&balancer).await.unwrap();
    let members = std::mem::replace(&mut cluster.endpoints, vec![balancer.clone()]);
    tokio::spawn(async move {
        for member in members.iter().cycle() {
            let mut client = listener.accept().await.unwrap().0;
            let mut server = TcpStream::connect(member).await.unwrap();
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut server).await });
        }
    });
    let before = changes(&cluster.etcd, 2);
    let ran = cluster.shell.expect(&cluster.line(&format!("ctl defrag {ARMED}")), 0, &["cp-a went", "cp-b went"]);
    assert!(!ran.contains_all(&[&balancer]) && changes(&cluster.etcd, 2) == before + 1, "{ran:?}");
    cluster.shell.expect(&cluster.line("ctl defrag --dry-run --no-discover"), 1, &["load balancer"]);
}

#[test]
#[ignore = "needs etcd and etcdctl"]
fn commands_printed_by_dry_run_and_why_succeed_unchanged_in_a_shell() {
    let Some(mut cluster) = SecuredEtcd::start(&[]) else { return };
    cluster.etcdctl(0, "put key value");
    let add = format!("ctl member replace cp-c cp-d {}", cluster.etcd.peer_url(3));
    let conflicting = "export ETCDCTL_ENDPOINTS=127.0.0.1:1 ETCDCTL_CACERT=none ETCDCTL_USER=nobody;";
    for (environment, operation) in [("", "ctl reclaim"), (conflicting, "snapshot save 'a file'"), ("", &add)] {
        let plan = cluster.until(&format!("{environment}{} --dry-run -o json", cluster.line(operation)), 0, &[]);
        assert!(!plan.contains_all(&["secret-of"]));
        for step in plan.json()["steps"].as_array().unwrap() {
            cluster.until(&format!("{environment}{}", step["etcdctl"].as_str().unwrap()), 0, &[]);
        }
    }
    assert!(cluster.shell.path("a file").exists());
    let advice = cluster.expect("why -o json", 0, &["has not joined", "member remove"]).json();
    let mut quoted = advice["next_step"].as_str().unwrap().split('`');
    cluster.until(quoted.find(|command| command.contains("member remove")).unwrap(), 0, &["removed"]);
    cluster.etcd.kill(1);
    cluster.endpoints.truncate(2);
    assert!(!cluster.expect("why", 0, &["next: start"]).contains_all(&["member remove"]));
}

#[test]
#[ignore = "needs etcd and etcdctl"]
fn reclaim_names_learner_over_quota_and_skips_stopped_voter_only_with_yes() {
    let Some(mut cluster) = SecuredEtcd::start(&[]) else { return };
    cluster.etcdctl(0, &format!("member add cp-d --learner --peer-urls {}", cluster.etcd.peer_url(3)));
    // Give the learner a small quota, so that its database fills up first. With equal quotas, a
    // voter's might fill up sooner, because the databases grow at different rates.
    cluster.etcd.join("--initial-cluster-state existing --quota-backend-bytes=500000");
    cluster.etcd.leader();
    cluster.shell.write("value", vec![b'x'; 20_000]);
    cluster.until(&format!("while {}; do :; done", cluster.etcdctl_line(0, "put key < value")), 0, &["space exceeded"]);
    let name = cluster.expect("ctl reclaim --dry-run -o json", 0, &["running learner"]).json()["cluster"].take();
    let reclaim = format!("ctl reclaim {ARMED} --confirm {name}");
    assert!(!cluster.expect(&reclaim, 1, &["cp-d still uses"]).contains_all(&["delete keys"]));
    cluster.expect("why", 0, &["the database of cp-d", "remove cp-d"]);
    cluster.expect(&format!("ctl member remove cp-d {ARMED} --yes"), 0, &[]);
    cluster.etcd.kill(2);
    cluster.expect(&reclaim, 77, &["cp-c is left out", "add --yes"]);
    cluster.expect(&format!("{reclaim} --yes"), 0, &["NOSPACE is cleared"]);
    cluster.etcdctl(0, "put key value");
}
