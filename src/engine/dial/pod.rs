//! A pod in the output of `kubectl get pods`, and the names under which it can be addressed.

use serde_json::Value;

use super::pod_status::PodStatus;

#[derive(Clone, Debug)]
pub(super) struct Pod {
    pub(super) name: String,
    pub(super) ips: Vec<String>,
    /// `None` if the list shows nothing wrong.
    pub(super) status: Option<PodStatus>,
    /// The status that the pod has if it turns out to be out of reach. `None` if it is ready.
    pub(super) if_out_of_reach: Option<PodStatus>,
    namespace: String,
    hostname: String,
    /// The headless service that gives the pod a DNS name.
    subdomain: Option<String>,
    /// The name of the node, if the pod uses the node's network.
    host_node: Option<String>,
}

impl Pod {
    /// Returns `None` for a pod that has completed, such as a backup job with the same labels.
    pub(super) fn parse(item: &Value, namespace: &str) -> Option<Self> {
        let text = |value: &Value| value.as_str().filter(|text| !text.is_empty()).map(str::to_owned);
        let spec = &item["spec"];
        let status = &item["status"];
        let name = text(&item["metadata"]["name"]).filter(|_| status["phase"] != "Succeeded")?;
        let other_ips = status["podIPs"].as_array().into_iter().flatten().skip(1).filter_map(|it| text(&it["ip"]));
        Some(Self {
            ips: text(&status["podIP"]).into_iter().chain(other_ips).collect(),
            status: PodStatus::parse(status, &spec["nodeName"]),
            if_out_of_reach: PodStatus::if_out_of_reach(status, &spec["nodeName"]),
            namespace: namespace.to_owned(),
            hostname: text(&spec["hostname"]).unwrap_or_else(|| name.clone()),
            subdomain: text(&spec["subdomain"]),
            host_node: text(&spec["nodeName"]).filter(|_| spec["hostNetwork"] == true),
            name,
        })
    }

    /// Returns an address that stays the same when the pod is recreated.
    pub(super) fn address(&self, port: u16) -> String {
        match (&self.subdomain, self.host_node.as_ref().and_then(|_| self.ips.first())) {
            (Some(service), _) => format!("{}.{service}.{}.svc:{port}", self.hostname, self.namespace),
            (None, Some(ip)) if ip.contains(':') => format!("[{ip}]:{port}"),
            (None, Some(ip)) => format!("{ip}:{port}"),
            (None, None) => format!("{}:{port}", self.name),
        }
    }

    pub(super) fn has_host(&self, host: &str) -> bool {
        if self.ips.iter().chain([&self.name]).chain(&self.host_node).any(|name| name == host) {
            return true;
        }
        match host.trim_end_matches('.').split('.').collect::<Vec<_>>()[..] {
            [dashed, _, "pod", ..] => self.ips.iter().any(|ip| ip.replace(['.', ':'], "-") == dashed),
            [name, namespace, "svc", ..] | [name, _, namespace, ..] => {
                name == self.hostname && namespace == self.namespace
            }
            [name, ..] => name == self.hostname,
            [] => false,
        }
    }

    /// Returns the names for which the pod's certificate may be issued. A port forward ends at the
    /// pod's loopback address, so that is one of them.
    pub(super) fn server_names(&self) -> Vec<String> {
        let mut names = Vec::new();
        for service in
            self.subdomain.iter().flat_map(|service| [format!("{}.{service}", self.hostname), service.clone()])
        {
            names.extend([".svc.cluster.local", ".svc", ""].map(|zone| format!("{service}.{}{zone}", self.namespace)));
            names.push(service);
        }
        names.extend(self.ips.iter().chain([&self.hostname]).chain(&self.host_node).cloned());
        names.extend(["127.0.0.1", "localhost"].map(str::to_owned));
        names
    }
}

#[cfg(test)]
mod tests {
    use super::Pod;

    #[test]
    fn pod_has_its_ip_and_dns_names_but_not_those_of_another_namespace() {
        let item = serde_json::json!({"metadata": {"name": "db-1"}, "spec": {"subdomain": "db"}, "status": {"podIP": "10.0.0.1"}});
        let pod = Pod::parse(&item, "lab").unwrap();
        for host in ["10.0.0.1", "db-1", "db-1.db", "db-1.db.lab.svc.cluster.local.", "10-0-0-1.lab.pod.cluster.local"]
        {
            assert!(pod.has_host(host), "{host}");
        }
        for host in ["10.0.0.10", "db-10.db", "db.lab.svc", "db-1.db.prod.svc", "localhost", ""] {
            assert!(!pod.has_host(host), "{host}");
        }
    }
}
