//! Reads from the pod list why a pod does not run, and how its container last exited.

use std::fmt::Write as _;

use serde_json::Value;

use crate::model::PodTrouble;
use crate::util::text::{clip, safe, shell_word};

const WORD_CHARS_MAX: usize = 64;

#[derive(Clone, Debug)]
pub(super) struct PodStatus {
    is_running: bool,
    /// Kubernetes' word for why it does not run, such as `CrashLoopBackOff` or `Unschedulable`.
    reason: Option<String>,
    exit: Option<ContainerExit>,
}

#[derive(Clone, Debug)]
struct ContainerExit {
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

impl PodStatus {
    /// Returns `None` if the pod's `status` shows nothing wrong.
    pub(super) fn parse(status: &Value) -> Option<Self> {
        let unscheduled =
            list(&status["conditions"]).find(|it| it["type"] == "PodScheduled" && it["status"] == "False");
        let of_pod = word(&status["reason"]).or_else(|| word(&unscheduled?["reason"]));
        if of_pod.is_some() {
            return Some(Self { is_running: false, reason: of_pod, exit: None });
        }
        let unfinished = list(&status["initContainerStatuses"]).filter(|it| it["state"]["terminated"]["exitCode"] != 0);
        for container in unfinished.chain(list(&status["containerStatuses"])) {
            let state = &container["state"];
            if state["waiting"].is_object() || state["terminated"].is_object() {
                let reason = word(&state["waiting"]["reason"]);
                return Some(Self { is_running: false, reason, exit: ContainerExit::parse(container) });
            }
        }
        let exits = list(&status["containerStatuses"]).filter_map(ContainerExit::parse);
        let latest = exits.max_by(|one, other| one.time.cmp(&other.time))?;
        Some(Self { is_running: true, reason: None, exit: Some(latest) })
    }

    /// `flags` select the pod's cluster and namespace for `kubectl`.
    pub(super) fn trouble(&self, pod: &str, flags: &str) -> PodTrouble {
        let pod = safe(pod);
        let mut summary = format!("the pod {pod} is {}", if self.is_running { "running" } else { "not running" });
        if let Some(reason) = &self.reason {
            let _ = write!(summary, " ({reason})");
        }
        if let Some(ContainerExit { container, code, reason, time }) = &self.exit {
            let _ = write!(summary, "; its container {container} last ended with exit code {code}");
            if let Some(reason) = reason {
                let _ = write!(summary, " ({reason})");
            }
            if let Some(time) = time {
                let _ = write!(summary, " at {time}");
            }
        }
        PodTrouble { summary, step: (!self.is_running).then(|| self.step(&pod, flags)) }
    }

    fn step(&self, pod: &str, flags: &str) -> String {
        let name = shell_word(pod);
        match &self.exit {
            Some(exit) if exit.reason.as_deref() == Some("OOMKilled") => {
                format!(
                    "raise the memory limit of the container {} in the pod {pod}, which was OOMKilled",
                    exit.container
                )
            }
            Some(ContainerExit { container, code, .. }) => format!(
                "find out why the pod {pod} ends with exit code {code}: run `kubectl logs {flags} {name} -c {} | raft-tui logs`",
                shell_word(container)
            ),
            None => format!("find out why the pod {pod} is not running: run `kubectl describe pod {flags} {name}`"),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn trouble(status: &Value) -> Option<PodTrouble> {
        Some(PodStatus::parse(status)?.trouble("db-1", "-n lab"))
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
                "(CrashLoopBackOff); its container db last ended with exit code 137 (OOMKilled)",
                "raise the memory limit of the container db",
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
