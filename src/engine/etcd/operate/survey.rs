//! Asks every member for its state once. Plans are made from a survey, and each step is checked against a new one.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, select_ok};

use super::super::api::Api;
use super::super::calls::Cluster;
use super::super::messages::{KeyRange, Member, MemberListResponse, StatusResponse};
use super::EtcdError;
use crate::engine::polled::{directory, track};
use crate::model::narrate::safe;

const CALL_WITHIN: Duration = Duration::from_secs(2);

/// A learner that lacks more entries than this has not caught up.
const LEARNER_LAG_MAX: u64 = 1_000;

#[derive(Clone)]
pub(super) struct Surveyed {
    pub(super) id: u64,
    /// Its name, or its id until it has started.
    pub(super) name: String,
    pub(super) peer_urls: Vec<String>,
    pub(super) is_learner: bool,
    pub(super) api: Option<Api>,
    pub(super) status: StatusResponse,
    /// Why it cannot be counted on.
    pub(super) problem: Option<String>,
}

#[derive(Clone)]
pub(super) struct Survey {
    pub(super) cluster_name: String,
    pub(super) members: Vec<Surveyed>,
    /// The leader that serves linearizable reads, and its term.
    pub(super) leadership: Option<(u64, u64)>,
}

impl Surveyed {
    pub(super) fn new(listed: &Member) -> Self {
        let name = if listed.name.is_empty() { format!("{:x}", listed.id) } else { directory::word(&listed.name) };
        let problem =
            if listed.name.is_empty() { "it has not started" } else { "its client address is not among the endpoints" };
        let peer_urls = listed.peer_urls.iter().map(|url| safe(url)).collect();
        Self {
            id: listed.id,
            name,
            peer_urls,
            is_learner: listed.is_learner,
            api: None,
            status: StatusResponse::default(),
            problem: Some(problem.into()),
        }
    }

    async fn ask(mut self, api: Option<Api>) -> Self {
        let Some(api) = api else { return self };
        let asked = async {
            self.status = api.call("Maintenance/Status", &(), CALL_WITHIN).await.map_err(|error| error.why)?;
            if self.status.header.unwrap_or_default().member_id != self.id {
                return Err("a different member responded at its address".to_owned());
            }
            self.api = Some(api.clone());
            // Success shows that it reaches the leader both ways, and has applied all that was committed.
            let read = KeyRange {
                key: "health".into(),
                count_only: true,
                serializable: self.is_learner,
                ..KeyRange::default()
            };
            match api.call::<()>("KV/Range", &read, CALL_WITHIN).await {
                Err(error) if !error.why.contains("permission denied") => Err(format!("a read failed: {}", error.why)),
                _ => Ok(()),
            }
        };
        self.problem = asked.await.err();
        self
    }

    pub(super) const fn is_healthy_voter(&self) -> bool {
        !self.is_learner && self.problem.is_none()
    }

    pub(super) fn require_healthy(&self) -> Result<(), EtcdError> {
        self.problem.as_ref().map_or(Ok(()), |why| {
            Err(EtcdError::Refused(format!(
                "{} is not healthy ({why}): fix that first, or remove the member if it is lost",
                self.name
            )))
        })
    }
}

async fn list(api: Api) -> Result<(Api, MemberListResponse), EtcdError> {
    match api.call("Cluster/MemberList", &(), CALL_WITHIN).await {
        Ok(list) => Ok((api, list)),
        Err(error) => {
            Err(EtcdError::Unreachable(format!("cannot list the members at {}: {}", api.member.address, error.why)))
        }
    }
}

impl Survey {
    /// `earlier` supplies more addresses, in case the member that the user named has been removed since.
    pub(super) async fn take(cluster: &Arc<Cluster>, earlier: Option<&Self>) -> Result<Self, EtcdError> {
        let given = cluster.options.addresses.iter().map(|address| Api::new(cluster, address));
        let mut known: Vec<_> =
            earlier.iter().flat_map(|it| &it.members).filter_map(|it| Some((it.id, it.api.clone()?))).collect();
        let (through, listed) = if known.is_empty() {
            let mut lists = join_all(given.map(list)).await;
            lists.sort_by_key(Result::is_ok);
            let headers: Vec<_> =
                lists.iter().flatten().map(|(api, list)| (list.header.unwrap_or_default(), api)).collect();
            if headers.iter().any(|(header, _)| header.cluster_id != headers[0].0.cluster_id) {
                return Err(EtcdError::Refused("the endpoints belong to different clusters".into()));
            }
            known.extend(headers.into_iter().map(|(header, api)| (header.member_id, api.clone())));
            lists.pop().expect("there is an endpoint")?
        } else {
            select_ok(known.iter().map(|(_, api)| Box::pin(list(api.clone())))).await?.0
        };
        let survey = Self::of(&through, &listed, &known).await;
        // The first list may have come from a member that is behind.
        let Some(leader) = survey.leader().ok().and_then(|leader| leader.api.clone()) else { return Ok(survey) };
        let (_, current) = list(leader).await?;
        Ok(if current.members == listed.members { survey } else { Self::of(&through, &current, &known).await })
    }

    async fn of(through: &Api, listed: &MemberListResponse, known: &[(u64, Api)]) -> Self {
        let ask = |member: &Member| {
            let discover =
                || Some(Api::new(&through.member.cluster, &through.member.address_among(&member.client_urls)?));
            Surveyed::new(member)
                .ask(known.iter().find(|(id, _)| *id == member.id).map(|(_, api)| api.clone()).or_else(discover))
        };
        let mut members = join_all(listed.members.iter().map(ask)).await;
        members.sort_by_key(|member| member.name.clone());
        let leader =
            members.iter().find(|it| it.is_healthy_voter() && it.status.leader == it.id).map(|it| it.status.clone());
        for learner in members.iter_mut().filter(|it| it.is_learner && it.problem.is_none()) {
            let own = &learner.status;
            if !leader.as_ref().is_some_and(|it| {
                it.leader == own.leader && it.raft_index.saturating_sub(own.raft_applied_index) <= LEARNER_LAG_MAX
            }) {
                learner.problem = Some("it has not caught up with a leader".into());
            }
        }
        Self {
            cluster_name: track::cluster_name("etcd", listed.header.unwrap_or_default().cluster_id.into()),
            leadership: leader.map(|status| (status.leader, status.header.unwrap_or_default().raft_term)),
            members,
        }
    }

    pub(super) fn leader(&self) -> Result<&Surveyed, EtcdError> {
        let problems: Vec<_> =
            self.members.iter().filter_map(|it| Some(format!("{}: {}", it.name, it.problem.as_ref()?))).collect();
        self.member(
            self.leadership
                .ok_or_else(|| EtcdError::Refused(format!("found no healthy leader ({})", problems.join("; "))))?
                .0,
        )
    }

    pub(super) fn member(&self, id: u64) -> Result<&Surveyed, EtcdError> {
        self.named(&format!("{id:x}"))
    }

    /// The member with this name or id.
    pub(super) fn named(&self, name: &str) -> Result<&Surveyed, EtcdError> {
        let found: Vec<_> =
            self.members.iter().filter(|it| it.name == name || format!("{:x}", it.id) == name).collect();
        if let [only] = found[..] {
            return Ok(only);
        }
        let all: Vec<_> = self
            .members
            .iter()
            .map(|it| match format!("{:x}", it.id) {
                id if id == it.name => format!("{id} (not started yet, at {})", it.peer_urls.join(" ")),
                id => format!("{} ({id})", it.name),
            })
            .collect();
        Err(EtcdError::Refused(format!(
            "`{}` does not match exactly one member; the members are {}",
            safe(name),
            all.join(", ")
        )))
    }

    pub(super) fn is_leader(&self, member: &Surveyed) -> bool {
        self.leadership.is_some_and(|(id, _)| id == member.id)
    }

    /// The ids of the members in order, and whether each is a learner.
    pub(super) fn roles(&self) -> std::collections::BTreeMap<u64, bool> {
        self.members.iter().map(|member| (member.id, member.is_learner)).collect()
    }

    pub(super) fn majority(&self) -> EtcdMajority {
        let voters = self.members.iter().filter(|member| !member.is_learner).count();
        EtcdMajority {
            voters,
            healthy: self.members.iter().filter(|it| it.is_healthy_voter()).count(),
            needed: voters / 2 + 1,
        }
    }
}

#[derive(Clone, Copy, Debug, serde::Serialize)]
pub struct EtcdMajority {
    pub voters: usize,
    pub healthy: usize,
    pub needed: usize,
}

impl std::fmt::Display for EtcdMajority {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} of {} voters healthy, {} needed for a majority", self.healthy, self.voters, self.needed)
    }
}
