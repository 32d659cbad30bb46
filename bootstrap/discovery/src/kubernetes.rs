//! The addresses of pods, from the API server of the Kubernetes cluster in which this node runs.

use std::io;

use net::tls::Trust;
use rt::Shard;
use serde_json::Value;

use crate::client::{request, Client};
use crate::{encoded, Environment, Found, Settings};

/// Where a pod finds the token of its service account, the authority that has signed the server's certificate, and
/// the namespace.
const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

pub(crate) struct Kubernetes {
    label_selector: String,
    /// `None`: that of the service account.
    namespace: Option<String>,
    account: String,
    /// `HOST:PORT` of the API server.
    server: Option<String>,
}

impl Kubernetes {
    pub(crate) fn new(
        settings: &mut Settings,
        environment: &Environment,
    ) -> Result<Kubernetes, String> {
        let (host, port) = ("KUBERNETES_SERVICE_HOST", "KUBERNETES_SERVICE_PORT");
        let server =
            environment.get(host).zip(environment.get(port)).map(|(host, port)| {
                match host.contains(':') {
                    true => format!("[{host}]:{port}"),
                    false => format!("{host}:{port}"),
                }
            });
        Ok(Kubernetes {
            label_selector: settings.require("label_selector")?,
            namespace: settings.take("namespace"),
            account: settings.take("account").unwrap_or_else(|| ACCOUNT.to_owned()),
            server,
        })
    }

    pub(crate) async fn addresses(&self, shard: &Shard, client: &Client) -> io::Result<Found> {
        let missing = "KUBERNETES_SERVICE_HOST is not set: start this node in a pod";
        let server = self.server.as_ref().ok_or_else(|| io::Error::other(missing))?;
        let account = shard.open_dir(&self.account).await?;
        // The token changes every hour.
        let token = text(&account.read("token").await?);
        client.trust(Trust::of_file(&account.read("ca.crt").await?)?);
        let namespace = match &self.namespace {
            Some(namespace) => namespace.clone(),
            None => text(&account.read("namespace").await?),
        };
        let (namespace, selector) = (encoded(&namespace), encoded(&self.label_selector));
        let url =
            format!("https://{server}/api/v1/namespaces/{namespace}/pods?labelSelector={selector}");
        let token = format!("Bearer {token}");
        let headers = [("authorization", token.as_str()), ("accept", "application/json")];
        let response = client.send(shard, request("GET", &url, &headers)?).await?;
        if response.status == 403 {
            return Err(io::Error::other(format!(
                "the service account must not list the pods of the namespace {namespace}: give it a Role \
                 with the verb `list` for `pods` ({response:?})"
            )));
        }
        Ok(addresses_in(&serde_json::from_slice(&response.success()?)?))
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).trim().to_owned()
}

/// Where the pods are. Whether they are ready does not matter: they are not before the cluster exists. One that
/// does not run may have the data of a cluster, and another address soon. One that has succeeded never runs again.
fn addresses_in(pods: &Value) -> Found {
    let mut found = Found::default();
    for pod in pods["items"].as_array().into_iter().flatten() {
        let phase = pod["status"]["phase"].as_str().unwrap_or_default();
        if phase == "Succeeded" {
            continue;
        }
        match pod["status"]["podIP"].as_str().filter(|_| phase != "Failed") {
            Some(address) => drop(found.addresses.insert(address.to_owned())),
            None => {
                let name = pod["metadata"]["name"].as_str().unwrap_or_default();
                found.without_address.push(format!("pod {name}"));
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pod_without_an_address_is_named() {
        let pods = serde_json::json!({"kind": "PodList", "items": [
            {"metadata": {"name": "a"}, "status": {"phase": "Running", "podIP": "10.1.0.1"}},
            {"metadata": {"name": "b"}, "status": {"phase": "Pending"}},
            {"metadata": {"name": "c"}, "status": {"phase": "Failed", "podIP": "10.1.0.3"}},
            {"metadata": {"name": "d"}, "status": {"phase": "Succeeded"}},
            {"metadata": {"name": "e"}, "status": {"phase": "Running", "podIP": "fd00::5"}},
        ]});
        let found = addresses_in(&pods);
        assert!(found.addresses.iter().eq(["10.1.0.1", "fd00::5"]), "{found:?}");
        assert_eq!(found.without_address, ["pod b", "pod c"]);
        assert_eq!(addresses_in(&serde_json::json!({"items": null})), Found::default());
    }
}
