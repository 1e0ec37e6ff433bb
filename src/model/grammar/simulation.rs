//! Parses the operations that only simulated clusters support.

use super::{GrammarError, Parser};
use crate::model::MessagePattern;
use crate::model::simulation::{Breakpoint, Release, SimulationOperation};
use crate::model::values::{self, ValueError};
use crate::raft::{MessageKind, Role};
use crate::util::time::ClusterTime;

/// The maximum length of a branch name.
const NAME_MAX: usize = 24;

const BREAKPOINTS: &str =
    "leaders>1, term>=9, commit>=20, n3 becomes candidate, message n2>n4 type=RequestVote, violation, or off";

impl Parser<'_> {
    pub(super) fn simulation(&mut self, verb: &str) -> Result<SimulationOperation, GrammarError> {
        Ok(match verb {
            "step" => SimulationOperation::Step,
            "rewind" => {
                let to = ClusterTime::from_micros(self.time("a point in cluster time")?);
                SimulationOperation::Rewind { to, branch: self.branch()? }
            }
            "branch" => SimulationOperation::Branch(self.branch()?),
            "compare" => match self.branch()? {
                Some(branch) => SimulationOperation::Compare(branch),
                None => return Err(self.missing("the name of a branch")),
            },
            "break" => self.breakpoint()?,
            "campaign" => SimulationOperation::Campaign(self.node("a node")?),
            "crash-after" => {
                let node = self.node("a node")?;
                let word = self.require("a number of effects")?;
                let effects = word.parse().map_err(|_| self.unexpected(word, "a number of effects"))?;
                SimulationOperation::CrashAfter { node, effects }
            }
            "hold" => SimulationOperation::Hold(self.messages()?),
            "release" => {
                let Some(word) = self.next() else { return Ok(SimulationOperation::Release(Release::Deliver)) };
                SimulationOperation::Release(match word.to_ascii_lowercase().as_str() {
                    "drop" => Release::Drop,
                    "twice" => Release::Twice,
                    _ => return Err(self.unexpected(word, "drop, twice or the end of the line")),
                })
            }
            // This arm is reached only if a verb in `VERBS` has no parser.
            _ => return Err(self.no_such_command(verb, verb)),
        })
    }

    fn messages(&mut self) -> Result<MessagePattern, GrammarError> {
        // The message type may precede the link, as in `RequestVote n2>n4`.
        let first = MessageKind::ALL.into_iter().find(|kind| self.take(kind.name()));
        Ok(MessagePattern { links: self.links()?, kind: if first.is_some() { first } else { self.kind()? } })
    }

    fn branch(&mut self) -> Result<Option<String>, GrammarError> {
        let Some(word) = self.next() else { return Ok(None) };
        let is_plain = word.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '-');
        if !is_plain || word.len() > NAME_MAX {
            return Err(self.unexpected(word, "the name of a branch: letters, digits and -"));
        }
        Ok(Some(word.to_owned()))
    }

    fn breakpoint(&mut self) -> Result<SimulationOperation, GrammarError> {
        if self.take("off") {
            return Ok(SimulationOperation::Break(None));
        }
        if self.take("violation") {
            return Ok(SimulationOperation::Break(Some(Breakpoint::Violation)));
        }
        if self.take("message") {
            return Ok(SimulationOperation::Break(Some(Breakpoint::Message(self.messages()?))));
        }
        let text = std::mem::take(&mut self.rest).trim();
        if text.is_empty() {
            return Err(self.missing(BREAKPOINTS));
        }
        let read = breakpoint(text).map_err(|error| self.invalid_value(text, &error))?;
        Ok(SimulationOperation::Break(Some(read)))
    }
}

fn breakpoint(text: &str) -> Result<Breakpoint, ValueError> {
    let invalid = || ValueError(format!("a breakpoint is one of {BREAKPOINTS}"));
    let words: Vec<_> = text.split_whitespace().collect();
    if let [node, becomes, role] = words.as_slice()
        && becomes.eq_ignore_ascii_case("becomes")
    {
        let roles = [Role::Follower, Role::PreCandidate, Role::Candidate, Role::Leader];
        let role = roles.into_iter().find(|known| known.name().eq_ignore_ascii_case(role)).ok_or_else(invalid)?;
        return Ok(Breakpoint::Becomes { node: values::node(node)?, role });
    }
    let text = words.concat().to_ascii_lowercase();
    let number = |beginning: &str| text.strip_prefix(beginning).and_then(|number| number.parse().ok());
    number("leaders>")
        .map(Breakpoint::LeadersOver)
        .or_else(|| number("term>=").map(Breakpoint::Term))
        .or_else(|| number("commit>=").map(Breakpoint::Commit))
        .ok_or_else(invalid)
}
