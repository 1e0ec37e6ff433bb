//! Runs `examples/lock_service.rs` as several processes.

use crate::support::command::ChildGuard;
use crate::support::http;
use crate::support::ports::free_ports;
use crate::support::shell::Shell;
use crate::support::terminal::Terminal;
use crate::support::wait::until;

#[test]
#[ignore = "real time"]
fn lock_service_grows_to_three_nodes_and_survives_leader_crash() {
    let shell = Shell::new();
    let program = super::three_processes::example("lock_service");
    let ports = free_ports(12);
    let [http, peer, control] = [0, 4, 8].map(|first| {
        let ports = &ports;
        move |id: usize| format!("127.0.0.1:{}", ports[first + id - 1])
    });
    let line = |id| {
        let join = if id == 1 { String::new() } else { peer(1) };
        format!("exec '{}' {id} n{id} {} {} {} {join} > out{id}", program.display(), http(id), peer(id), control(id))
    };
    let request = |id, method: &str, path: &str| match http::request(&http(id), method, path) {
        Ok((status, body)) => format!("{} {status}", body.trim()),
        Err(error) => error.to_string(),
    };
    let expect = |id, method, path: &str, code| {
        until(path, || Some(request(id, method, path)).filter(|reply| reply.ends_with(code)))
    };

    shell.ok(&format!("{} init", line(1)));
    let mut nodes = vec![Some(ChildGuard(shell.command(&line(1)).spawn().expect("the process should start")))];
    let held = expect(1, "PUT", "/locks/backup/a/3600", "200");
    for id in [2, 3, 4] {
        nodes.push(Some(ChildGuard(shell.command(&line(id)).spawn().expect("the process should start"))));
        expect(id, "GET", "/leader", "false 200");
        expect(id, "PUT", "/locks/backup/b/1", "421");
        expect(1, "PUT", &format!("/members/{id}/{}", peer(id)), "200");
    }
    expect(1, "PUT", "/members/5/no-port", "400");
    expect(1, "DELETE", "/members/4", "200");
    let mut removed = nodes[3].take().expect("n4 should have started");
    assert!(until("the exit of n4", || removed.0.try_wait().expect("n4 should be a child")).success());

    let leader = || until("a leader", || (1..=3).find(|id| request(*id, "GET", "/leader") == "true 200"));
    let killed = leader();
    nodes[killed - 1] = None;
    let follower = 6 - killed - leader();
    assert_eq!(expect(follower, "GET", "/locks/backup", "200"), held);
    expect(follower, "PUT", "/locks/backup/b/1", "409");
    expect(follower, "PUT", "/locks/brief/b/1", "200");
    expect(follower, "GET", "/locks/brief", "404");
    let log = until("the job", || {
        (1..=3).map(|id| shell.read(&format!("out{id}"))).find(|log| log.contains("expired brief"))
    });
    assert!(log.contains("locks held: 1"), "{log}");

    let terminal = Terminal::start(120, 40, &["attach", &control(follower)]);
    terminal.until("a leader and a lost node", |screen| screen.contains("leads t") && screen.contains("2 of 3 up"));

    // n1's peer list contains only n1. Once its data is wiped, it learns that the cluster already
    // exists only when the other members connect to it.
    nodes[0] = None;
    shell.expect(&format!("rm -r n1; {} init", line(1)), 1, &["was founded before"]);
    nodes.clear();
    shell.expect(&line(1), 1, &["contains no node data"]);
}
