//! Tests that `check` says which cluster it has watched, and notices when that is another one.

use std::collections::BTreeSet;
use std::fs;

use crate::support::command::{ChildGuard, finish, run};
use crate::support::nodes::Nodes;
use crate::support::ports::free_ports;
use crate::support::require::{Need, require};
use crate::support::shell::Shell;
use crate::support::wait::until;

/// Returns the flags for a cluster, in a shell.
fn flags(nodes: &Nodes) -> String {
    format!("--endpoints {} --token-file {}", nodes.endpoints(), nodes.path("tokens").display())
}

fn series(page: &str) -> BTreeSet<&str> {
    page.lines().filter(|line| !line.starts_with('#')).filter_map(|line| Some(line.rsplit_once(' ')?.0)).collect()
}

#[test]
fn checks_of_different_targets_share_no_series_even_if_nothing_answers() {
    let ports = free_ports(2);
    let [one, other] = [0, 1].map(|index| format!("127.0.0.1:{}", ports[index]));
    let targets = [
        format!("--endpoints {one}"),
        format!("--endpoints {other}"),
        format!("--endpoints {one},{other}"),
        format!("--endpoints etcd://{one}"),
        format!("--endpoints nats://{one}"),
        format!("--endpoints nats://{one} --group ORDERS"),
        format!("--endpoints {one} --proxy socks5://ann:hush@{other}"),
        "--context missing".to_owned(),
        "--context absent".to_owned(),
    ];
    let check = |target: &str| {
        let line = format!("check --expect 3 -o prometheus --timeout 200ms {target}");
        run(&line.split(' ').collect::<Vec<_>>()).stdout
    };

    let pages = targets.each_ref().map(|target| check(target));
    let mut seen = BTreeSet::new();
    for page in &pages {
        assert!(series(page).len() >= 4 && !page.contains("hush"), "{page}");
        assert!(series(page).into_iter().all(|series| seen.insert(series)), "{page}");
    }
    assert_eq!(series(&check(&format!("--endpoints {other},{one}"))), series(&pages[2]));
}

#[test]
#[ignore = "needs prometheus"]
fn alert_of_the_guide_fires_for_the_second_of_two_files() {
    let programs = ["prometheus", "promtool", "prometheus-node-exporter"];
    if !require(&programs.map(Need::Program)) {
        return;
    }
    let shell = Shell::new();
    let mut clusters = [Nodes::start(1, &[]), Nodes::start(1, &[])];
    let check = |nodes: &Nodes, file: &str| {
        shell.run(&format!("raft-tui check --expect 1 {} -o prometheus > {file}", flags(nodes))).code
    };
    until("two healthy clusters", || check(&clusters[0], "a.prom") == 0 && check(&clusters[1], "b.prom") == 0);
    let healthy = shell.read("b.prom");
    clusters[1].kill(1);
    assert_ne!(check(&clusters[1], "b.prom"), 0);
    let states = |page: &str| page.lines().filter(|line| line.contains("check_state{")).collect::<Vec<_>>().join("\n");
    assert_eq!(series(&states(&healthy)), series(&states(&shell.read("b.prom"))));

    let ports = free_ports(2);
    let [exporter, server] = [0, 1].map(|index| format!("127.0.0.1:{}", ports[index]));
    let guide = include_str!("../../../docs/guide/incident.md");
    let rules = guide.split("```").find_map(|block| block.strip_prefix("yaml")).expect("the guide should have rules");
    shell.write("rules.yml", rules.replace("for: 2m", "for: 1s"));
    shell.write(
        "prometheus.yml",
        format!(
            "global: {{ scrape_interval: 2s, evaluation_interval: 1s }}\nrule_files: [rules.yml]\n\
             scrape_configs: [{{ job_name: node, static_configs: [{{ targets: ['{exporter}'] }}] }}]\n"
        ),
    );
    let _servers = [
        format!(
            "prometheus-node-exporter --collector.disable-defaults --collector.textfile \
             --collector.textfile.directory . --web.listen-address {exporter}"
        ),
        format!("prometheus --config.file prometheus.yml --storage.tsdb.path db --web.listen-address {server}"),
    ]
    .map(|line| ChildGuard(shell.command(&format!("exec {line} --log.level error")).spawn().expect("it should start")));

    let firing = until("an alert", || {
        let printed = shell.run(&format!("promtool query instant http://{server} 'ALERTS{{alertstate=\"firing\"}}'"));
        printed.stdout.contains("RaftUnhealthy").then_some(printed.stdout)
    });
    assert_eq!(firing.trim().lines().count(), 1, "{firing}");
    assert!(firing.contains(&format!("target=\"{}\"", clusters[1].endpoints())), "{firing}");
}

#[test]
#[ignore = "real time"]
fn check_warns_when_all_data_is_gone_and_not_after_a_restart() {
    for size in [1, 3] {
        let shell = Shell::new();
        let mut nodes = Nodes::start(size, &[]);
        let flags = flags(&nodes);
        let check = format!("raft-tui check --expect {size} {flags}");
        let restart = |nodes: &mut Nodes, is_wiped: bool| {
            (1..=size).for_each(|id| nodes.kill(id));
            assert_ne!(shell.run(&check).code, 0);
            for id in 1..=size {
                if is_wiped {
                    fs::remove_dir_all(nodes.path(&format!("n{id}"))).expect("the directory should be removable");
                }
                nodes.restart(id);
            }
            let waited = finish(nodes.command("ctl").args(["wait", "converged", "--timeout", "1m"]));
            assert_eq!(waited.code, 0, "{waited:?}");
        };
        until("a healthy cluster", || shell.run(&check).code == 0);

        restart(&mut nodes, false);
        assert!(!shell.run(&check).text.contains("replaced"));

        restart(&mut nodes, true);
        assert!(shell.run(&format!("raft-tui status {flags}")).contains_all(&["the data was replaced"]));
        for _ in 0..2 {
            shell.expect(&check, 1, &["the data was replaced, or the endpoints lead elsewhere"]);
        }
        assert!(shell.run(&format!("raft-tui why {flags}")).contains_all(&["the data was replaced", "volumes"]));
    }
}
