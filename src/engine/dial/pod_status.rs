//! Reads from the pod list why a pod does not run, and how its container last exited.

use std::fmt;

use serde_json::Value;

use crate::model::PodTrouble;
use crate::util::text::{clip, safe, shell_word};

const WORD_CHARS_MAX: usize = 64;

#[derive(Clone, Debug)]
pub(super) enum PodStatus {
    /// The pod is listed as running, but its node has stopped reporting.
    NodeLost {
        node: String,
    },
    /// The pod is not ready, and no forward reaches it. A pod that fails its probes before its node
    /// dies looks like this, because Kubernetes then has nothing to change in its status.
    OutOfReach {
        node: String,
    },
    /// Kubernetes' word for why the whole pod does not run, such as `Unschedulable`.
    Stopped {
        reason: String,
    },
    Failing(Vec<FailingContainer>),
    /// The pod runs again after this exit.
    Restarted(ContainerExit),
}

#[derive(Clone, Debug)]
pub(super) struct FailingContainer {
    name: String,
    /// Why it waits, such as `CrashLoopBackOff`.
    reason: Option<String>,
    /// Its last exit, if that is why it does not run.
    exit: Option<ContainerExit>,
}

#[derive(Clone, Debug)]
pub(super) struct ContainerExit {
    container: String,
    code: i64,
    reason: Option<String>,
    time: Option<String>,
}

fn word(value: &Value) -> Option<String> {
    let text = value.as_str().filter(|text| !text.is_empty())?;
    Some(clip(&safe(text), WORD_CHARS_MAX))
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

impl ContainerExit {
    fn parse(container: &Value) -> Option<Self> {
        let exit = container["state"].get("terminated").or_else(|| container["lastState"].get("terminated"))?;
        Some(Self {
            container: word(&container["name"])?,
            code: exit["exitCode"].as_i64()?,
            reason: word(&exit["reason"]),
            time: word(&exit["finishedAt"]),
        })
    }
}

impl fmt::Display for ContainerExit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "last ended with exit code {}", self.code)?;
        if let Some(reason) = &self.reason {
            write!(f, " ({reason})")?;
        }
        self.time.as_ref().map_or(Ok(()), |time| write!(f, " at {time}"))
    }
}

impl FailingContainer {
    fn parse(container: &Value) -> Option<Self> {
        let state = &container["state"];
        if !state["waiting"].is_object() && !state["terminated"].is_object() {
            return None;
        }
        // A container that cannot be created still lists how its predecessor ended.
        let reason = word(&state["waiting"]["reason"]);
        let has_exited = reason.as_deref().is_none_or(|reason| reason == "CrashLoopBackOff");
        let exit = if has_exited { ContainerExit::parse(container) } else { None };
        Some(Self { name: word(&container["name"])?, reason, exit })
    }

    fn summary(&self) -> String {
        let state = self.reason.iter().map(|reason| format!("waits ({reason})"));
        let parts: Vec<_> = state.chain(self.exit.iter().map(ToString::to_string)).collect();
        format!("its container {} {}", self.name, if parts.is_empty() { "waits".into() } else { parts.join(" and ") })
    }

    fn step(&self, pod: &str, flags: &str) -> String {
        let Self { name, exit: Some(exit), .. } = self else { return describe_step(pod, flags) };
        if exit.reason.as_deref() == Some("OOMKilled") {
            return format!("raise the memory limit of the container {name} in the pod {pod}, which was OOMKilled");
        }
        let logs = format!("kubectl logs {flags} {} -c {}", shell_word(pod), shell_word(name));
        format!("find out why the pod {pod} ends with exit code {}: run `{logs} | raft-tui logs`", exit.code)
    }
}

fn describe_step(pod: &str, flags: &str) -> String {
    format!("find out why the pod {pod} is not running: run `kubectl describe pod {flags} {}`", shell_word(pod))
}

fn describe_node_step(node: &str, pod: &str, flags: &str) -> String {
    let describe = format!("kubectl describe node {flags} {}", shell_word(node));
    format!("bring back the Kubernetes node {node} of the pod {pod}: run `{describe}`")
}

fn condition<'a>(status: &'a Value, name: &str) -> &'a Value {
    list(&status["conditions"]).find(|it| it["type"] == name).unwrap_or(&Value::Null)
}

/// When a node stops reporting, Kubernetes marks its pods as not ready, and later evicts them. It leaves
/// the rest of their status as the node last wrote it, and so ready containers give that away.
fn is_node_lost(status: &Value) -> bool {
    let ready = condition(status, "Ready");
    let is_marked = ready["status"] == "False" && ready["reason"] != "ReadinessGatesNotReady";
    (is_marked && condition(status, "ContainersReady")["status"] == "True")
        || condition(status, "DisruptionTarget")["reason"] == "DeletionByTaintManager"
}

impl PodStatus {
    /// Returns `None` if the pod's `status` shows nothing wrong. `node` is the name of its node.
    pub(super) fn parse(status: &Value, node: &Value) -> Option<Self> {
        if is_node_lost(status) {
            return Some(Self::NodeLost { node: word(node)? });
        }
        let unscheduled =
            list(&status["conditions"]).find(|it| it["type"] == "PodScheduled" && it["status"] == "False");
        if let Some(reason) = word(&status["reason"]).or_else(|| word(&unscheduled?["reason"])) {
            return Some(Self::Stopped { reason });
        }

        // While one container of the initialization fails, all later ones wait for it.
        let mut unfinished =
            list(&status["initContainerStatuses"]).filter(|it| it["state"]["terminated"]["exitCode"] != 0);
        let failing: Vec<_> = match unfinished.find_map(FailingContainer::parse) {
            Some(container) => vec![container],
            None => list(&status["containerStatuses"]).filter_map(FailingContainer::parse).collect(),
        };
        if !failing.is_empty() {
            return Some(Self::Failing(failing));
        }
        let exits = list(&status["containerStatuses"]).filter_map(ContainerExit::parse);
        exits.max_by(|one, other| one.time.cmp(&other.time)).map(Self::Restarted)
    }

    /// Returns what a failing forward means for a pod with this `status`, unless the pod is ready.
    pub(super) fn if_out_of_reach(status: &Value, node: &Value) -> Option<Self> {
        let readiness = condition(status, "Ready")["status"].as_str()?;
        let node = word(node)?;
        (readiness != "True").then_some(Self::OutOfReach { node })
    }

    /// `flags` select the pod's cluster and namespace for `kubectl`.
    pub(super) fn trouble(&self, pod: &str, flags: &str) -> PodTrouble {
        let pod = safe(pod);
        let (state, step) = match self {
            Self::NodeLost { node } => {
                let step = describe_node_step(node, &pod, flags);
                (format!("is on the node {node}, which has stopped reporting"), Some(step))
            }
            Self::OutOfReach { node } => {
                let step = describe_node_step(node, &pod, flags);
                (format!("is not ready, and cannot be reached on the node {node}"), Some(step))
            }
            Self::Stopped { reason } => (format!("is not running ({reason})"), Some(describe_step(&pod, flags))),
            Self::Failing(containers) => {
                let summaries: Vec<_> = containers.iter().map(FailingContainer::summary).collect();
                let mut steps: Vec<_> = containers.iter().map(|container| container.step(&pod, flags)).collect();
                steps.dedup();
                (format!("is not running; {}", summaries.join("; ")), Some(steps.join(". Also ")))
            }
            Self::Restarted(exit) => (format!("is running; its container {} {exit}", exit.container), None),
        };
        PodTrouble { summary: format!("the pod {pod} {state}"), step }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn trouble(status: &Value) -> Option<PodTrouble> {
        Some(PodStatus::parse(status, &json!("w1"))?.trouble("db-1", "-n lab"))
    }

    fn container(name: &str, state: &Value, last_state: &Value) -> Value {
        json!({"name": name, "state": state, "lastState": last_state})
    }

    #[test]
    fn pod_that_does_not_run_has_its_reason_and_a_step() {
        let none = json!({});
        let sidecar = container("proxy", &json!({"running": {}}), &none);
        let backs_off = json!({"waiting": {"reason": "CrashLoopBackOff"}});
        let killed = json!({"terminated": {"exitCode": 137, "reason": "OOMKilled"}});
        let failed = json!({"terminated": {"exitCode": 76, "reason": "Error"}});
        let initializing = container("db", &json!({"waiting": {"reason": "PodInitializing"}}), &none);
        for (status, summary, step) in [
            (
                json!({"containerStatuses": [sidecar, container("db", &backs_off, &killed)]}),
                "its container db waits (CrashLoopBackOff) and last ended with exit code 137 (OOMKilled)",
                "raise the memory limit of the container db",
            ),
            (
                json!({"containerStatuses": [container("agent", &backs_off, &failed), container("db", &backs_off, &killed)]}),
                "exit code 76 (Error); its container db waits",
                "-c agent | raft-tui logs`. Also raise the memory limit of the container db",
            ),
            (
                json!({"containerStatuses": [container("db", &json!({"waiting": {"reason": "ImagePullBackOff"}}), &killed)]}),
                "its container db waits (ImagePullBackOff)",
                "kubectl describe pod",
            ),
            (
                json!({"conditions": [{"type": "Ready", "status": "False"}, {"type": "ContainersReady", "status": "True"}]}),
                "is on the node w1, which has stopped reporting",
                "`kubectl describe node -n lab w1`",
            ),
            (
                json!({"conditions": [{"type": "DisruptionTarget", "reason": "DeletionByTaintManager"}]}),
                "node w1",
                "node w1",
            ),
            (
                json!({"containerStatuses": [container("db", &failed, &killed)]}),
                "exit code 76 (Error)",
                "`kubectl logs -n lab db-1 -c db |",
            ),
            (
                json!({"initContainerStatuses": [container("init", &backs_off, &failed)], "containerStatuses": [initializing]}),
                "its container init",
                "-c init",
            ),
            (
                json!({"conditions": [{"type": "PodScheduled", "status": "False", "reason": "Unschedulable"}]}),
                "is not running (Unschedulable)",
                "`kubectl describe pod -n lab db-1`",
            ),
            (json!({"phase": "Failed", "reason": "Evicted"}), "is not running (Evicted)", "kubectl describe"),
        ] {
            let trouble = trouble(&status).unwrap();
            assert!(trouble.summary.contains(summary), "{trouble:?}");
            assert!(trouble.step.as_ref().unwrap().contains(step), "{trouble:?}");
        }
    }

    #[test]
    fn pod_that_its_own_node_calls_unready_is_not_on_a_lost_node() {
        for (reason, containers) in [("ContainersNotReady", "False"), ("ReadinessGatesNotReady", "True")] {
            let ready = json!({"type": "Ready", "status": "False", "reason": reason});
            assert_eq!(
                trouble(&json!({"conditions": [ready, {"type": "ContainersReady", "status": containers}]})),
                None
            );
        }
    }

    #[test]
    fn running_pod_has_only_its_last_exit() {
        let running = json!({"running": {}});
        let done = container("init", &json!({"terminated": {"exitCode": 0}}), &json!({}));
        let status = |last_state| json!({"initContainerStatuses": [done], "containerStatuses": [container("db", &running, &last_state)]});
        assert_eq!(trouble(&status(json!({}))), None);
        let killed =
            json!({"terminated": {"exitCode": 137, "reason": "OOMKilled", "finishedAt": "2027-01-01T10:00:00Z"}});
        let summary = "the pod db-1 is running; its container db last ended with exit code 137 (OOMKilled) at 2027-01-01T10:00:00Z";
        assert_eq!(trouble(&status(killed)), Some(PodTrouble { summary: summary.into(), step: None }));
    }
}
