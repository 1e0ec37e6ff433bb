//! Lists the pods of `--kube`, and maps the addresses that members advertise to port forwards.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, Once, Weak};
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::forward::{self, Forward};
use super::pod::Pod;
use super::pod_status::PodStatus;
use super::{DialError, KubeCluster, ROUTE_TIMEOUT, bare_host, kubectl, port};
use crate::model::cluster_view::MEMBERS_MAX;
use crate::model::exchange::Member;
use crate::model::{ConnectFailure, PodTrouble};
use crate::session::launcher::Pods;
use crate::transport::net::{Net as _, Tcp, Wire};
use crate::util::sync::lock;
use crate::util::text::{safe, shell_word};
use crate::util::url::Url;

/// How often the pods are listed while one fails or an address belongs to none.
const LIST_INTERVAL: Duration = Duration::from_secs(4);
const LIST_TIMEOUT: Duration = Duration::from_secs(15);
/// How long after closing a connection `kubectl` may take to print the reason.
const REPORT_DELAY: Duration = Duration::from_millis(150);

/// The value of `--kube`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodSelector {
    namespace: String,
    labels: String,
}

impl FromStr for PodSelector {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (namespace, labels) = text.trim().split_once('/').unwrap_or_default();
        let is_valid = namespace.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
            && [namespace, labels].iter().all(|part| !part.is_empty() && !part.starts_with('-'))
            && !labels.contains(char::is_control);
        is_valid
            .then(|| Self { namespace: namespace.to_owned(), labels: labels.to_owned() })
            .ok_or("write NAMESPACE/SELECTOR, as in vault/component=server")
    }
}

impl PodSelector {
    async fn list(&self, cluster: &KubeCluster, limit: Duration) -> Result<Vec<Pod>, DialError> {
        let Self { namespace, labels } = self;
        let started = cluster.spawn(&["get", "pods", "-n", namespace, "-l", labels, "-o", "json"]).await?;
        let list = kubectl::read_json("get pods", started, limit).await?;
        let pods: Vec<_> =
            list["items"].as_array().into_iter().flatten().filter_map(|item| Pod::parse(item, namespace)).collect();
        if pods.len() > MEMBERS_MAX { Err(self.mismatch("too many", cluster)) } else { Ok(pods) }
    }

    fn mismatch(&self, found: &str, cluster: &KubeCluster) -> DialError {
        let Self { namespace, labels } = self;
        DialError::route(format!(
            "{found} pods match {labels} in {cluster}: see `kubectl get pods -n {namespace} --show-labels`"
        ))
    }
}

/// The last attempt to list the pods.
struct Listing {
    ended_at: Instant,
    result: Result<(), DialError>,
}

/// The selected pods and their port forwards, which end when this is dropped.
pub struct Kube {
    cluster: KubeCluster,
    selector: PodSelector,
    pods: Mutex<Vec<Pod>>,
    /// Locked while the pods are being listed.
    listing: tokio::sync::Mutex<Listing>,
    is_list_stale: AtomicBool,
    refresher: Once,
    /// The forward for each pod name and port.
    forwards: Mutex<BTreeMap<(String, u16), Arc<Forward>>>,
}

impl Kube {
    /// Lists the pods, and blocks for at most `limit`. If these pods are already in use, their
    /// forwards are shared.
    pub fn open(cluster: KubeCluster, selector: PodSelector, limit: Duration) -> Result<Arc<Self>, DialError> {
        static LAST: Mutex<Weak<Kube>> = Mutex::new(Weak::new());
        let mut last = lock(&LAST);
        if let Some(open) = last.upgrade().filter(|open| open.cluster == cluster && open.selector == selector) {
            return Ok(open);
        }
        let pods = kubectl::block_on(selector.list(&cluster, limit))?;
        if pods.is_empty() {
            return Err(selector.mismatch("no", &cluster));
        }
        let kube = Arc::new(Self {
            cluster,
            selector,
            pods: Mutex::new(pods),
            listing: tokio::sync::Mutex::new(Listing { ended_at: Instant::now(), result: Ok(()) }),
            is_list_stale: AtomicBool::new(false),
            refresher: Once::new(),
            forwards: Mutex::default(),
        });
        *last = Arc::downgrade(&kube);
        Ok(kube)
    }

    pub(super) const fn cluster(&self) -> &KubeCluster {
        &self.cluster
    }

    /// Returns the flags that select this cluster and namespace in a shell command.
    fn flags(&self) -> String {
        let context = self.cluster.context().map_or_default(|name| format!("--context={} ", shell_word(name)));
        format!("{context}-n {}", self.selector.namespace)
    }

    /// Returns the shell command that prints the recent logs of these pods.
    pub fn logs_command(&self) -> String {
        format!(
            "kubectl logs {} -l {} --prefix --tail=5000 --ignore-errors",
            self.flags(),
            shell_word(&self.selector.labels)
        )
    }

    /// Says which pods do not run, and what to do about the first. Returns `None` if all run.
    pub(in crate::engine) fn describe_stopped(&self) -> Option<String> {
        let mut stopped: Vec<_> = lock(&self.pods).iter().filter_map(|pod| self.trouble_of(pod)).collect();
        stopped.retain(|trouble| trouble.step.is_some());
        let step = stopped.first()?.step.as_ref()?;
        let summaries: Vec<_> = stopped.iter().map(|trouble| trouble.summary.as_str()).collect();
        Some(format!("Kubernetes reports that {}. Next, {step}", summaries.join(", and that ")))
    }

    fn trouble_of(&self, pod: &Pod) -> Option<PodTrouble> {
        let status = match &pod.status {
            None | Some(PodStatus::Restarted(_)) if self.is_out_of_reach(pod) => &pod.if_out_of_reach,
            listed => listed,
        };
        Some(status.as_ref()?.trouble(&pod.name, &self.flags()))
    }

    /// Whether `pod` is not ready, and the route fails only for it: a forward to another pod works.
    fn is_out_of_reach(&self, pod: &Pod) -> bool {
        let forwards = lock(&self.forwards);
        let mut own = forwards.iter().filter(|((name, _), _)| *name == pod.name);
        let mut others = forwards.iter().filter(|((name, _), _)| *name != pod.name);
        pod.if_out_of_reach.is_some()
            && own.any(|(_, forward)| forward.is_cut_off())
            && others.any(|(_, forward)| forward.is_working())
    }

    async fn refresh(this: Weak<Self>) {
        let mut sound_at = Instant::now();
        loop {
            sleep(if sound_at.elapsed() < forward::EAGER_TIME {
                LIST_INTERVAL
            } else {
                2 * forward::SLOW_RETRY_INTERVAL
            })
            .await;
            let Some(kube) = this.upgrade() else { return };
            if kube.is_list_stale.swap(false, Relaxed) {
                let mut listing = kube.listing.lock().await;
                *listing = kube.list_again().await;
            } else {
                sound_at = Instant::now();
            }
        }
    }

    async fn list_again(&self) -> Listing {
        let listed = self.selector.list(&self.cluster, LIST_TIMEOUT.max(self.cluster.limit)).await;
        Listing { ended_at: Instant::now(), result: listed.map(|pods| self.set_pods(pods)) }
    }

    /// Remembers the deleted pods too, so that their members are reported as not running.
    fn set_pods(&self, mut pods: Vec<Pod>) {
        let mut known = lock(&self.pods);
        known.retain(|old| pods.iter().all(|new| new.name != old.name));
        for old in known.iter_mut() {
            old.ips.retain(|ip| pods.iter().all(|new| !new.ips.contains(ip)));
            old.status = None;
            old.if_out_of_reach = None;
        }
        pods.extend(known.drain(..).take(MEMBERS_MAX));
        *known = pods;
    }

    /// Returns the pods that a host, an address or a URL names.
    fn pods_at(&self, address: &str) -> Vec<Pod> {
        let host = bare_host(Url::split(address).rest.trim_end_matches('/')).to_ascii_lowercase();
        lock(&self.pods).iter().filter(|pod| pod.has_host(&host)).cloned().collect()
    }

    /// Returns the pod at `address`, if there is exactly one.
    fn pod(&self, address: &str) -> Option<Pod> {
        let mut pods = self.pods_at(address);
        if pods.len() == 1 { pods.pop() } else { None }
    }

    /// Returns the address of `port` on every pod.
    pub fn addresses(&self, port: u16) -> Vec<String> {
        lock(&self.pods).iter().map(|pod| pod.address(port)).collect()
    }

    pub fn is_same_pod(&self, one: &str, other: &str) -> bool {
        self.pod(one).zip(self.pod(other)).is_some_and(|(one, other)| one.name == other.name)
    }

    /// Returns the endpoint for the first of `names` that belongs to a pod. A pod that is newer
    /// than the `given` endpoints is assumed to use their port.
    pub fn endpoint(&self, names: &[&str], given: &[String]) -> Option<String> {
        let pod = names.iter().find_map(|name| self.pod(name));
        self.is_list_stale.fetch_or(pod.is_none(), Relaxed);
        let pod = pod?;
        let listed = given.iter().find(|given| pod.has_host(bare_host(given))).cloned();
        listed.or_else(|| Some(pod.address(port(given.first()?)?)))
    }

    /// Returns all names for which the certificate of the pod at `address` may be issued.
    pub(super) fn server_names(&self, address: &str) -> Vec<String> {
        self.pod(address).map_or_default(|pod| pod.server_names())
    }

    /// Returns the forward to `address`, and starts it if necessary.
    pub(super) fn forward(self: &Arc<Self>, address: &str) -> Result<Arc<Forward>, DialError> {
        self.refresher.call_once(|| drop(tokio::spawn(Self::refresh(Arc::downgrade(self)))));
        let unknown = || DialError::route(format!("kubectl lists no pod with the address {}", safe(address)));
        let (pod, port) = self.pod(address).zip(port(address)).ok_or_else(unknown)?;
        let mut forwards = lock(&self.forwards);
        forwards.retain(|_, forward| !forward.has_ended());
        let start = || Arc::new(Forward::start(self.cluster.clone(), &self.selector.namespace, &pod.name, port));
        Ok(Arc::clone(forwards.entry((pod.name.clone(), port)).or_insert_with(start)))
    }

    pub(super) async fn connect(self: &Arc<Self>, address: &str) -> Result<Wire, DialError> {
        let connect = async {
            let port = self.forward(address)?.local_port().await?;
            Tcp.dial(&format!("127.0.0.1:{port}")).await.map_err(|_| forward::restarting())
        };
        let wire = timeout(ROUTE_TIMEOUT, connect).await.unwrap_or_else(|_| Err(forward::restarting()));
        self.is_list_stale.fetch_or(wire.is_err(), Relaxed);
        wire
    }

    /// Returns the failure of the forward to `address`, after a connection through it was lost.
    pub(super) async fn check(self: &Arc<Self>, address: &str, lost_at: Instant) -> Result<(), DialError> {
        sleep(REPORT_DELAY).await;
        if self.pods_at(address).is_empty() {
            self.list_since(lost_at).await?;
        }
        if self.pods_at(address).is_empty() {
            let PodSelector { namespace, labels } = &self.selector;
            return Err(DialError::refused(format!("no pod in {namespace} that matches {labels} has this address")));
        }

        // A forward to a dead node may hang, so the list is asked before it as well as after it.
        self.check_node(address)?;
        let Err(error) = self.forward(address)?.local_port().await else { return Ok(()) };
        if error.failure == ConnectFailure::Route && self.list_since(lost_at).await.is_ok() {
            self.check_node(address)?;
            if self.pod(address).is_some_and(|pod| self.is_out_of_reach(&pod)) {
                return Err(DialError::refused("its pod is not ready, and kubectl reaches only other pods"));
            }
        }
        Err(error)
    }

    /// Fails if the pod at `address` is on a node that Kubernetes has lost.
    fn check_node(&self, address: &str) -> Result<(), DialError> {
        match self.pod(address).and_then(|pod| pod.status) {
            Some(PodStatus::NodeLost { node }) => {
                Err(DialError::refused(format!("its Kubernetes node {node} is down")))
            }
            _ => Ok(()),
        }
    }

    /// Lists the pods again, if the list is from long before a loss.
    async fn list_since(&self, lost_at: Instant) -> Result<(), DialError> {
        let mut listing = self.listing.lock().await;
        if listing.ended_at + LIST_INTERVAL < lost_at {
            *listing = self.list_again().await;
        }
        listing.result.clone()
    }
}

impl Pods for Kube {
    fn control_address(&self, member: &Member) -> Option<String> {
        let advertised = member.control_address.as_deref()?;
        // The peer address is usually a name, while an IP address may have passed to another pod.
        let pod = self.pod(&member.peer_address).or_else(|| self.pod(advertised))?;
        Some(pod.address(port(advertised)?))
    }

    fn trouble(&self, names: &[&str]) -> Option<PodTrouble> {
        self.trouble_of(&names.iter().find_map(|name| self.pod(name))?)
    }
}
