//! What Kubernetes says about the pod of a member.

use serde::{Deserialize, Serialize};

/// A pod that does not run, or whose container has exited before.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PodTrouble {
    /// The state of the pod and its last exit, as a sentence.
    pub summary: String,
    /// What to do about it, or `None` if the pod is running again.
    pub step: Option<String>,
}
