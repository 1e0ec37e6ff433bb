//! What `ctl wait healthy` adds to the wait of a session: it says what it waits for, and it also waits
//! for the other Raft groups of the cluster.

use std::convert::Infallible;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::observe::Groups;
use super::waiting::Waiting;
use crate::diagnosis::describe_obstacles;
use crate::diagnosis::obstacles::{Obstacle, keeping_from_health};
use crate::model::{Condition, Operation, Pace};
use crate::session::group_checklist::GroupChecklist;
use crate::session::hub::conditions::timed_out;
use crate::session::{Reply, Session};

const LOOK_INTERVAL: Duration = Duration::from_millis(500);

pub(super) async fn run(session: &Session, groups: Groups, voters: Option<usize>, timeout: Duration) -> Reply {
    let began = Instant::now();
    let wait = Operation::Wait { condition: Condition::Healthy { voters }, timeout };
    let answer = tokio::select! {
        reply = session.request(wait, None) => reply?,
        never = keep_naming_obstacles(session, voters, began) => match never {},
    };
    let Some(mut source) = groups else { return Ok(answer) };
    if !answer.is_ok() {
        return Ok(answer);
    }

    let mut checklist = GroupChecklist::new(&mut *source);
    loop {
        let since = Pace::REAL.to_cluster(began.elapsed());
        let open = checklist.look(|group| keeping_from_health(group, None, since)).await;
        if open.obstacles.is_empty() {
            return Ok(answer);
        }
        if began.elapsed() >= timeout {
            return Ok(timed_out(timeout, &describe_obstacles(&open.obstacles, &open.names)));
        }
        let _waiting = waiting_about(&open.obstacles);
        sleep(LOOK_INTERVAL).await;
    }
}

async fn keep_naming_obstacles(session: &Session, voters: Option<usize>, began: Instant) -> Infallible {
    loop {
        let obstacles = keeping_from_health(&session.latest(), voters, Pace::REAL.to_cluster(began.elapsed()));
        let _waiting = if obstacles.is_empty() { None } else { Some(waiting_about(&obstacles)) };
        sleep(LOOK_INTERVAL).await;
    }
}

/// Names only the first obstacle, which explains most others. The reason for a stall has figures that
/// change, and would fill the terminal.
fn waiting_about(obstacles: &[Obstacle]) -> Waiting {
    match obstacles {
        [Obstacle::Stalled(_), ..] | [] => Waiting::on("health: writes are stalled"),
        [first, ..] => Waiting::on(format!("health: {}", describe_obstacles(std::slice::from_ref(first), &[]))),
    }
}
