//! Collects the state of all members into a [`Survey`], on which plans and safety checks are based.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::TryFutureExt as _;
use futures_util::future::{join_all, try_join_all};

use super::endpoints::Endpoints;
use super::{EtcdError, READ_TIMEOUT};
use crate::engine::etcd::api::{Api, STATUS};
use crate::engine::etcd::messages::{KeyRange, Member, StatusResponse};
pub use crate::engine::plan::Majority as EtcdMajority;
use crate::engine::plan::{Concern, Concerns};
use crate::engine::polled::{directory, track};
use crate::model::exchange::RequestError;
use crate::model::narrate::safe;
use crate::model::split::lacks_majority_of;
use crate::raft::{Configuration, Index, NodeId};
use crate::safety::revisions::RevisionSample;

/// A learner that lacks more entries than this has not caught up.
const LEARNER_LAG_MAX: u64 = 1_000;

/// The reason that a member is unhealthy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Problem {
    /// The member is unreachable, or belongs to another cluster.
    #[error("{0}")]
    Absent(String),
    /// A read through the member failed, possibly because other members are down.
    #[error("a read failed: {0}")]
    ReadFailed(String),
    #[error("it has not caught up with a leader")]
    Behind,
    #[error("its data differs from the majority's")]
    Diverged,
    #[error("etcd has raised CORRUPT, and its data could not be verified")]
    Unverified,
}

#[derive(Clone)]
pub(super) struct SurveyedMember {
    pub(super) id: u64,
    /// The member's name, or its ID if it has never started.
    pub(super) name: String,
    pub(super) is_learner: bool,
    /// The member's entry in the member list.
    pub(super) listed: Member,
    /// The client for this member, or `None` if the member is unreachable.
    pub(super) api: Option<Api>,
    pub(super) status: StatusResponse,
    pub(super) revision: Option<RevisionSample>,
    /// The member list that this member reports. It is read only from healthy voters.
    reported_members: Vec<Member>,
    pub(super) problem: Option<Problem>,
}

#[derive(Clone)]
pub(super) struct Survey {
    pub(super) cluster_name: String,
    pub(super) members: Vec<SurveyedMember>,
    /// The ID and term of the leader, if a majority follows it and it serves linearizable reads.
    pub(super) leadership: Option<(u64, u64)>,
    /// The pairs of members whose data has been found to differ, now or earlier.
    pub(super) differences: BTreeSet<(u64, u64)>,
    /// The members that had the majority's data hash when the plan was made.
    pub(super) verified: BTreeSet<u64>,
    /// What the findings said about the members when the plan was made.
    pub(super) concerns: Concerns,
}

impl SurveyedMember {
    pub(super) fn absent(listed: &Member, reason: String) -> Self {
        Self {
            id: listed.id,
            name: if listed.name.is_empty() {
                format!("{:x}", listed.id)
            } else {
                directory::sanitize_name(&listed.name)
            },
            is_learner: listed.is_learner,
            listed: listed.clone(),
            api: None,
            status: StatusResponse::default(),
            revision: None,
            reported_members: Vec::new(),
            problem: Some(Problem::Absent(reason)),
        }
    }

    async fn query(listed: &Member, candidates: Result<Vec<Api>, String>) -> Self {
        let mut reason = candidates.as_ref().err().cloned();
        for api in candidates.into_iter().flatten() {
            match Self::query_at(listed, api).await {
                Ok(member) => return member,
                Err(error) => reason = reason.or_else(|| Some(error.message.into())),
            }
        }
        Self::absent(listed, reason.unwrap_or_default())
    }

    async fn query_at(listed: &Member, api: Api) -> Result<Self, RequestError> {
        let status = || api.call::<StatusResponse>(STATUS, &(), READ_TIMEOUT);
        status().await?;
        let mut member =
            Self { problem: read(&api, listed.is_learner).await.err(), ..Self::absent(listed, String::new()) };
        if member.is_healthy_voter() {
            member.reported_members = api.member_list(READ_TIMEOUT).await?.members;
        }
        let applied_before = status().await?.raft_applied_index;
        member.status = status().await?;
        Ok(Self { revision: member.status.revision_after(applied_before), api: Some(api), ..member })
    }

    pub(super) const fn is_healthy_voter(&self) -> bool {
        !self.is_learner && self.problem.is_none()
    }

    pub(super) fn peer_urls(&self) -> Vec<String> {
        self.listed.peer_urls.iter().map(|url| safe(url)).collect()
    }

    fn refusal(&self, problem: &Problem) -> EtcdError {
        // Most problems are explained by `raft-tui why`. It does not compare data hashes, however,
        // so give the advice for diverged data here.
        let advice = match problem {
            Problem::Diverged => "stop it, copy its data directory, and use `ctl member replace` (docs/guide/etcd.md)",
            _ => "`raft-tui why` shows what to do",
        };
        EtcdError::Refused(format!("{} is not healthy ({problem}): {advice}", self.name))
    }

    pub(super) fn require_healthy(&self) -> Result<(), EtcdError> {
        self.problem.as_ref().map_or(Ok(()), |problem| Err(self.refusal(problem)))
    }
}

/// Reads a key as a health check. Success on a voter proves that it can exchange messages with the
/// leader and has applied all committed entries.
async fn read(api: &Api, is_learner: bool) -> Result<(), Problem> {
    let range = KeyRange { key: "health".into(), count_only: true, serializable: is_learner, ..KeyRange::default() };
    match api.call::<()>("KV/Range", &range, READ_TIMEOUT).await {
        Err(error) if !error.message.contains("permission denied") => Err(Problem::ReadFailed(error.message.into())),
        _ => Ok(()),
    }
}

fn configuration(voters: impl Iterator<Item = u64>) -> Configuration {
    Configuration::observed(voters.map(NodeId).collect(), Vec::new(), NodeId(0), Index::ZERO)
}

impl Survey {
    /// Surveys the `listed` members. If the leader reports a different member list, repeats the
    /// survey with that list.
    pub(super) async fn take(endpoints: &Endpoints, listed: &[Member], earlier: Option<&Self>) -> Self {
        let survey = Self::of(endpoints, listed, earlier).await;
        match survey.leader().map(|leader| &leader.reported_members) {
            Ok(current) if current.len() != listed.len() || current.iter().any(|it| !listed.contains(it)) => {
                Self::of(endpoints, current, Some(&survey)).await
            }
            _ => survey,
        }
    }

    async fn of(endpoints: &Endpoints, listed: &[Member], earlier: Option<&Self>) -> Self {
        let queries = listed.iter().map(|member| {
            let known = earlier.and_then(|earlier| earlier.member(member.id).ok()?.api.clone());
            SurveyedMember::query(
                member,
                known.map_or_else(|| endpoints.candidates(member, listed), |api| Ok(vec![api])),
            )
        });
        let mut survey = Self {
            cluster_name: track::cluster_name("etcd", endpoints.cluster_id.into()),
            members: join_all(queries).await,
            leadership: None,
            differences: earlier.map_or_default(|it| it.differences.clone()),
            verified: earlier.map_or_default(|it| it.verified.clone()),
            concerns: earlier.map_or_default(|it| it.concerns.clone()),
        };
        survey.members.sort_by_key(|member| member.name.clone());
        survey.find_leader();
        survey
    }

    fn find_leader(&mut self) {
        let voters = configuration(self.voters().map(|it| it.id));
        let needed = self.majority().needed;
        // A member started with `--force-new-cluster` forms a separate cluster, but keeps its
        // cluster ID and member ID. Only its member list shows that it has split off.
        for member in self.members.iter_mut().filter(|it| it.is_healthy_voter()) {
            let reported = configuration(member.reported_members.iter().map(|it| it.id));
            if lacks_majority_of(&reported, &voters) {
                *member = SurveyedMember::absent(&member.listed, "it serves another cluster with the same id".into());
            }
        }
        let is_named = |id| self.voters().filter(|voter| voter.status.leader == id).count() >= needed;
        let leader = self.voters().find(|it| it.is_healthy_voter() && it.status.leader == it.id && is_named(it.id));
        let leader = leader.map(|it| it.status.clone());
        for learner in self.members.iter_mut().filter(|it| it.is_learner && it.problem.is_none()) {
            let own = &learner.status;
            if !leader.as_ref().is_some_and(|it| {
                it.leader == own.leader && it.raft_index.saturating_sub(own.raft_applied_index) <= LEARNER_LAG_MAX
            }) {
                learner.problem = Some(Problem::Behind);
            }
        }
        self.leadership = leader.map(|status| (status.leader, status.header.unwrap_or_default().raft_term));
    }

    /// Checks that the healthy members are still healthy. The survey's results may be seconds old
    /// if it had to wait for an unresponsive member.
    pub(super) async fn confirm(&self) -> Result<(), EtcdError> {
        let healthy =
            self.members.iter().filter(|it| it.problem.is_none()).filter_map(|it| Some((it, it.api.as_ref()?)));
        let reads: Vec<_> =
            healthy.map(|(it, api)| read(api, it.is_learner).map_err(|problem| it.refusal(&problem))).collect();
        try_join_all(reads).await.map(drop)
    }

    pub(super) fn voters(&self) -> impl Iterator<Item = &SurveyedMember> {
        self.members.iter().filter(|member| !member.is_learner)
    }

    pub(super) fn concern(&self, id: u64) -> Concern {
        self.concerns.get(&format!("{id:x}")).copied().unwrap_or_default()
    }

    pub(super) fn has_alarm(&self, name: &str) -> bool {
        self.members.iter().flat_map(|member| &member.status.errors).any(|error| error.contains(name))
    }

    /// Returns the unhealthy members with their problems. Reads are expected to fail once the
    /// cluster has lost its majority, so `Problem::ReadFailed` is omitted in that case.
    pub(super) fn unhealthy(&self) -> impl Iterator<Item = (&SurveyedMember, &Problem)> {
        let is_explained = self.leadership.is_none() && self.voters().any(|voter| voter.api.is_none());
        let all = self.members.iter().filter_map(|member| Some((member, member.problem.as_ref()?)));
        all.filter(move |(_, problem)| !(is_explained && matches!(problem, Problem::ReadFailed(_))))
    }

    /// Returns one message per problem, with the names of the affected members.
    pub(super) fn problems(&self) -> Vec<String> {
        let mut names: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (member, problem) in self.unhealthy() {
            names.entry(problem.to_string()).or_default().push(member.name.as_str());
        }
        names.into_iter().map(|(problem, names)| format!("{}: {problem}", names.join(" "))).collect()
    }

    pub(super) fn leader(&self) -> Result<&SurveyedMember, EtcdError> {
        let Some((id, _)) = self.leadership else {
            let reason = Some(self.problems().join("; ")).filter(|problems| !problems.is_empty());
            let reason = reason.as_deref().unwrap_or("an election may be in progress");
            return Err(EtcdError::Refused(format!("found no healthy leader that a majority confirms ({reason})")));
        };
        self.member(id)
    }

    pub(super) fn member(&self, id: u64) -> Result<&SurveyedMember, EtcdError> {
        self.members
            .iter()
            .find(|it| it.id == id)
            .ok_or_else(|| EtcdError::Refused(format!("{id:x} is no longer a member")))
    }

    /// The member with this name or id.
    pub(super) fn named(&self, name: &str) -> Result<&SurveyedMember, EtcdError> {
        let found: Vec<_> =
            self.members.iter().filter(|it| it.name == name || format!("{:x}", it.id) == name).collect();
        if let [only] = found[..] {
            return Ok(only);
        }
        let all: Vec<_> = self
            .members
            .iter()
            .map(|it| match format!("{:x}", it.id) {
                id if id == it.name => format!("{id} (not started yet, at {})", it.peer_urls().join(" ")),
                id => format!("{} ({id})", it.name),
            })
            .collect();
        Err(EtcdError::Refused(format!(
            "`{}` does not match exactly one member; the members are {}",
            safe(name),
            all.join(", ")
        )))
    }

    pub(super) fn is_leader(&self, member: &SurveyedMember) -> bool {
        self.leadership.is_some_and(|(id, _)| id == member.id)
    }

    /// Maps each member ID to whether the member is a learner.
    pub(super) fn roles(&self) -> BTreeMap<u64, bool> {
        self.members.iter().map(|member| (member.id, member.is_learner)).collect()
    }

    pub(super) fn majority(&self) -> EtcdMajority {
        let voters = self.voters().count();
        EtcdMajority {
            voters,
            healthy: self.members.iter().filter(|it| it.is_healthy_voter()).count(),
            needed: voters / 2 + 1,
        }
    }
}
