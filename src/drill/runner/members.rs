//! Gives an attached cluster back with the voters that it had before the drill.

use super::{Runner, said};
use crate::model::{Hosting, MemberOperation, Operation, grammar};
use crate::raft::{Configuration, NodeId};
use crate::session::handle::AskResult;

/// The operation that reverses a change; `None` if there is none, because a removed id cannot return.
pub(super) fn reverse(change: &MemberOperation) -> Option<MemberOperation> {
    match change {
        MemberOperation::Add { node, .. } => Some(MemberOperation::Remove(*node)),
        MemberOperation::Promote(node) => Some(MemberOperation::Demote(*node)),
        MemberOperation::Demote(node) => Some(MemberOperation::Promote(*node)),
        MemberOperation::Forced(change) => reverse(change),
        MemberOperation::Remove(_) | MemberOperation::Replace { .. } | MemberOperation::Move { .. } => None,
    }
}

/// Whether `undo` leads to what the cluster had before the drill.
fn restores(undo: &MemberOperation, before: &Configuration, now: &Configuration) -> bool {
    let differs = |node: NodeId| before.is_voter(node) != now.is_voter(node);
    match *undo {
        MemberOperation::Remove(node) => !before.is_member(node) && now.is_member(node),
        MemberOperation::Promote(node) => differs(node) && before.is_voter(node),
        MemberOperation::Demote(node) => differs(node) && now.is_voter(node),
        _ => false,
    }
}

impl Runner<'_> {
    pub(super) async fn restore_members(&mut self) {
        if self.before.session.hosting != Hosting::Attached {
            return;
        }
        while let Some(change) = self.member_changes.pop() {
            let Some(undo) = reverse(&change) else {
                // Earlier changes may have prepared this one, as an `add` prepares a `remove`.
                return self
                    .report
                    .notes
                    .push(format!("`member {change}` cannot be undone, so the membership change remains"));
            };
            if !restores(&undo, &self.before.members, &self.hand.status(self.settings.patience).await.members) {
                continue;
            }
            let undo = Operation::Members(undo);
            let (text, asked) = (grammar::print(&undo), self.hand.ask(undo, None).await);
            if matches!(&asked, AskResult::Answered(answer) if answer.is_good()) {
                self.tell(&format!("{text}: {}", said(&asked)));
            } else {
                self.report
                    .notes
                    .push(format!("the membership was not restored: run `raft-tui ctl {text}` ({})", said(&asked)));
            }
        }
    }
}
