//! Fills in an engine's [`Procedure`](crate::model::Procedure) template for one member. Names come
//! from servers, so they are quoted in commands.

use super::next_step::{NextStep, address};
use crate::diagnosis::evidence::Evidence;
use crate::model::{Advice, Message, Repair, message, steps};
use crate::raft::{NodeId, format_node_ids};
use crate::util::text::{is_safe, safe, shell_word};

/// Replaces the placeholders in `template`. It makes a single pass, so that a value that looks like
/// a placeholder is not replaced again. Returns `None` if a required value is missing.
fn fill(template: &str, values: &[(&str, Option<String>)]) -> Option<String> {
    let mut filled = String::new();
    for piece in template.split_inclusive('}') {
        match values.iter().find_map(|(name, value)| Some((piece.strip_suffix(name)?, value))) {
            Some((before, value)) => filled.extend([before, value.as_ref()?]),
            None => filled.push_str(piece),
        }
    }
    Some(safe(&filled))
}

/// Quotes a value for the shell. Returns `None` if it cannot be displayed exactly or looks like a
/// flag.
pub(in crate::diagnosis) fn argument(value: &str) -> Option<String> {
    (is_safe(value) && !value.is_empty() && !value.starts_with('-') && !value.contains('`')).then(|| shell_word(value))
}

impl Evidence<'_> {
    pub(crate) fn procedure(&self, repair: Repair, node: NodeId) -> Option<NextStep> {
        let member = self.view.node(node)?;
        let (id, name) = match &member.label {
            Some(label) => label.verbatim.clone().unwrap_or_else(|| (label.native_id.clone(), label.name.clone())),
            None => (node.to_string(), node.to_string()),
        };
        let voters: Vec<_> = self.reporting().filter(|node| !node.is_learner).map(address).collect();
        let values = [
            ("{voter_addresses}", Some(voters.join(","))),
            ("{id}", Some(id)),
            ("{name}", Some(name)),
            ("{node}", Some(node.to_string())),
            ("{new}", Some(self.view.members.next_id().to_string())),
            ("{address}", Some(address(member).to_owned())),
        ];
        Some(self.with_logs(self.fill_procedure(repair, values.into())?, &node.to_string()))
    }

    /// Fills in a repair procedure for an address whose member is unknown.
    pub(crate) fn procedure_at(&self, repair: Repair, address: &str) -> Option<NextStep> {
        let value = Some(address.to_owned());
        let values = vec![("{node}", value.clone()), ("{address}", value), ("{id}", None), ("{name}", None)];
        Some(self.with_logs(self.fill_procedure(repair, values)?, address))
    }

    fn fill_procedure(&self, repair: Repair, mut values: Vec<(&str, Option<String>)>) -> Option<NextStep> {
        let procedure = self.view.engine.procedure(repair)?;
        // If this console cannot reach the leader, `commit_source` is a follower. Its address works
        // too, because a follower forwards requests to the leader.
        values.push(("{leader_address}", self.commit_source().map(|leader| address(leader).to_owned())));
        let cluster = if self.view.name.is_empty() { "CLUSTER" } else { &self.view.name };
        values.push(("{cluster}", Some(cluster.to_owned())));
        let arguments: Vec<_> =
            values.iter().map(|(placeholder, value)| (*placeholder, value.as_deref().and_then(argument))).collect();
        let mut parts = Vec::new();
        for (position, part) in procedure.steps.split('`').enumerate() {
            let is_command = position % 2 == 1;
            parts.push(fill(part, if is_command { &arguments } else { &values })?);
        }
        let command = procedure.command.as_deref().and_then(|command| fill(command, &arguments));
        Some(NextStep { text: parts.join("`").into(), command })
    }

    /// Returns the step for a cause that was not observed. `servers` are names or addresses.
    pub(crate) fn logs_step(&self, servers: impl std::fmt::Display) -> NextStep {
        let servers = servers.to_string();
        if let Some(step) = self.fill_procedure(Repair::ReadLogs, vec![("{node}", Some(servers.clone()))]) {
            return step;
        }

        let member = self.view.nodes.iter().map(|node| node.id).find(|id| id.to_string() == servers);
        let logs = Advice::Logs { servers: safe(&servers), member };
        NextStep { text: message!["look for the cause in ", logs], command: None }
    }

    /// Like [`Self::logs_step`], for a fault that the leader may have logged instead of the member.
    pub(crate) fn peer_logs_step(&self, node: NodeId) -> NextStep {
        self.logs_step(self.with_leader(node))
    }

    /// Formats the names of a member and of its leader.
    pub(super) fn with_leader(&self, node: NodeId) -> String {
        let leader = self.leader().map(|leader| leader.id).filter(|leader| *leader != node);
        format_node_ids([node].iter().chain(&leader))
    }

    /// Ends a step that brings servers back. Whatever has stopped them may do so again, and only their
    /// logs show it, so every such step goes through here.
    pub(crate) fn or_logs(&self, step: &NextStep, servers: impl std::fmt::Display) -> NextStep {
        let logs = self.logs_step(servers);
        let text = message![step.message(), ". If that does not help, ", logs.text];
        NextStep { text, command: step.command.clone().or(logs.command) }
    }

    pub(super) fn with_logs(&self, step: NextStep, server: &str) -> NextStep {
        if !step.text.contains(steps::LOGS) {
            return step;
        }
        let logs = self.logs_step(server);
        let text = Message::join(step.text.split(steps::LOGS).map(Message::from), logs.text);
        NextStep { text, command: step.command.or(logs.command) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(name: &str) -> Option<String> {
        fill("printf %s {name}", &[("{name}", argument(name)), ("{id}", argument("wrong"))])
    }

    #[test]
    fn quoted_name_passes_through_shell_unchanged() {
        for name in ["v3;id", "a b,c/d>e", "$(id)", "it's", "{id}", r"a\b"] {
            let output = std::process::Command::new("sh").arg("-c").args(command(name)).output().unwrap();
            assert_eq!(String::from_utf8_lossy(&output.stdout), name);
        }
    }

    #[test]
    fn no_shell_command_is_suggested_for_empty_or_shell_unsafe_name() {
        assert_eq!(["", "-force", "a\nb", "\x1b[0m", "a`id`"].map(command), [const { None }; 5]);
    }
}
