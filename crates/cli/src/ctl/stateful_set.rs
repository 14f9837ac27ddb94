//! Reads a pod's StatefulSet from the Kubernetes API, using the pod's service account.

use std::path::Path;
use std::time::Duration;

use reqwest::blocking::ClientBuilder;
use serde::Deserialize;

use crate::error::CliError;
use crate::http_client;
use crate::trust::Trust;

/// The directory with the pod's token, namespace and CA certificate.
const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// The fields of a StatefulSet that are used here.
#[derive(Debug, Deserialize)]
pub(super) struct StatefulSet {
    #[serde(default)]
    metadata: Metadata,
    spec: Spec,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Metadata {
    deletion_timestamp: Option<String>,
}

#[derive(Debug, Deserialize)]
struct Spec {
    replicas: u64,
    #[serde(default)]
    ordinals: Ordinals,
}

/// The `spec.ordinals` field, which sets the number of the first pod.
#[derive(Debug, Default, Deserialize)]
struct Ordinals {
    #[serde(default)]
    start: u64,
}

/// The name of a pod's StatefulSet, and the pod's number in it.
fn parts(pod: &str) -> Option<(&str, u64)> {
    let (name, number) = pod.rsplit_once('-')?;
    Some((name, number.parse().ok()?))
}

fn refuse<T>(cause: String) -> Result<T, CliError> {
    Err(CliError::Refused(format!("cannot determine whether the StatefulSet was scaled down: {cause}")))
}

fn read(name: &str) -> Result<String, CliError> {
    let path = Path::new(ACCOUNT).join(name);
    match std::fs::read_to_string(&path) {
        Ok(text) => Ok(text.trim().to_owned()),
        Err(cause) => {
            refuse(format!("cannot read {}: {cause}; is this a pod with a service account?", path.display()))
        }
    }
}

/// The URL of the Kubernetes API, from the variables that every pod has.
fn server() -> Option<String> {
    let [host, port] = ["KUBERNETES_SERVICE_HOST", "KUBERNETES_SERVICE_PORT"].map(std::env::var);
    let (host, port) = host.ok().zip(port.ok())?;
    Some(if host.contains(':') {
        format!("https://[{host}]:{port}")
    } else {
        format!("https://{host}:{port}")
    })
}

impl StatefulSet {
    /// Fetches the StatefulSet of `pod`, the pod in which this program runs.
    ///
    /// # Errors
    /// `Refused` if this is not such a pod or its account lacks permission; `Unreachable`.
    pub(super) fn fetch_for_pod(pod: &str) -> Result<Self, CliError> {
        let Some((name, _)) = parts(pod) else {
            return refuse(format!("the node name {pod:?} is not a pod name such as mnemon-0"));
        };
        let Some(server) = server() else {
            return refuse("KUBERNETES_SERVICE_HOST is not set; is this a pod?".to_owned());
        };
        let (token, namespace) = (read("token")?, read("namespace")?);
        let trust = Trust { ca: Some(Path::new(ACCOUNT).join("ca.crt")) };
        let url = format!("{server}/apis/apps/v1/namespaces/{namespace}/statefulsets/{name}");
        let client =
            ClientBuilder::from(http_client::builder(&url, &trust)?).no_proxy().timeout(REPLY_TIMEOUT);
        let answer = client.build().and_then(|client| {
            let response = client.get(&url).bearer_auth(token).send()?;
            Ok((response.status().as_u16(), response.text()?))
        });
        match answer {
            Ok((200, text)) => serde_json::from_str(&text)
                .or_else(|cause| refuse(format!("invalid response from {url}: {cause}"))),
            Ok((403, _)) => refuse(format!(
                "{url} returned 403: the pod's service account needs the `get` permission on the StatefulSet"
            )),
            Ok((status @ 400..=428, _)) => refuse(format!("{url} returned {status}")),
            Ok((status, _)) => Err(CliError::Unreachable { url, cause: format!("HTTP status {status}") }),
            Err(error) => Err(CliError::Unreachable { url, cause: http_client::cause(error) }),
        }
    }

    /// Whether Kubernetes will start this pod again.
    pub(super) fn restarts(&self, pod: &str) -> bool {
        self.metadata.deletion_timestamp.is_none()
            && self.spec.replicas > 0
            && self.reason_to_stay(pod).is_some()
    }

    /// The reason why this pod will restart or keep its data, or `None` if it was scaled down.
    pub(super) fn reason_to_stay(&self, pod: &str) -> Option<String> {
        let Spec { replicas, ordinals } = &self.spec;
        let is_kept = parts(pod).is_none_or(|(_, number)| number < ordinals.start.saturating_add(*replicas));
        if self.metadata.deletion_timestamp.is_some() {
            Some("its StatefulSet is being deleted, and its volume is kept".to_owned())
        } else if *replicas == 0 {
            Some("all nodes are stopping, and their volumes are kept".to_owned())
        } else {
            is_kept.then(|| format!("its StatefulSet has {replicas} replicas, which include this pod"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reason_to_stay(set: serde_json::Value, pod: &str) -> bool {
        serde_json::from_value::<StatefulSet>(set).unwrap().reason_to_stay(pod).is_some()
    }

    #[test]
    fn a_pod_beyond_the_replica_count_is_scaled_down() {
        let set = |replicas: u64| serde_json::json!({ "metadata": {}, "spec": { "replicas": replicas } });
        assert!(
            reason_to_stay(set(3), "mnemon-2")
                && !reason_to_stay(set(3), "mnemon-3")
                && !reason_to_stay(set(3), "a-b-10")
        );
        let from_five = serde_json::json!({ "spec": { "replicas": 3, "ordinals": { "start": 5 } } });
        assert!(reason_to_stay(from_five.clone(), "mnemon-7") && !reason_to_stay(from_five, "mnemon-8"));
    }

    #[test]
    fn scaling_to_zero_or_deleting_the_set_keeps_membership() {
        assert!(reason_to_stay(serde_json::json!({ "spec": { "replicas": 0 } }), "mnemon-0"));
        let deleted = serde_json::json!({ "metadata": { "deletionTimestamp": "2026-01-01T00:00:00Z" }, "spec": { "replicas": 1 } });
        assert!(reason_to_stay(deleted, "mnemon-2"));
    }

    #[test]
    fn the_ordinal_is_parsed_from_the_pod_name() {
        assert_eq!(parts("my-cache-12"), Some(("my-cache", 12)));
        assert_eq!([parts("mnemon"), parts("mnemon-x")], [None, None]);
    }
}
