//! Where others keep the addresses of nodes: the tags of virtual machines at AWS, the pods of Kubernetes, and the
//! discovery protocol of etcd. On shard 0.
//!
//! Asks over HTTP, and reports addresses or an error. Who is at an address, and who forms a cluster, is decided
//! elsewhere.

mod aws;
mod client;
mod enrolment;
mod kubernetes;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use rt::{AwsSigner, Shard};

use client::Client;
pub use enrolment::{Enrolment, Roll};

/// The variables of the process's environment.
pub type Environment = BTreeMap<String, String>;

/// Knows the addresses of nodes. Written as `provider=NAME KEY=VALUE …`.
pub struct Provider {
    client: Client,
    kind: Kind,
    signer: Option<Arc<dyn AwsSigner>>,
}

enum Kind {
    Aws(aws::Aws),
    Kubernetes(kubernetes::Kubernetes),
}

impl Provider {
    /// Reads the settings of a provider. The error says what to change.
    pub fn new(text: &str, environment: &Environment) -> Result<Provider, String> {
        let mut settings = Settings::new(text)?;
        let kind = match settings.take("provider").as_deref() {
            Some("aws") => Kind::Aws(aws::Aws::new(&mut settings, environment)?),
            Some("k8s") => {
                Kind::Kubernetes(kubernetes::Kubernetes::new(&mut settings, environment)?)
            }
            other => {
                let name = other.unwrap_or_default();
                return Err(format!(
                    "`provider={name}` is not known: use provider=aws or provider=k8s"
                ));
            }
        };
        settings.end()?;
        Ok(Provider { client: Client::default(), kind, signer: None })
    }

    /// AWS responds only to signed requests.
    pub fn signed_by(self, signer: Option<Arc<dyn AwsSigner>>) -> Provider {
        Provider { signer, ..self }
    }

    /// The name in messages.
    pub fn name(&self) -> &'static str {
        match &self.kind {
            Kind::Aws(_) => "AWS",
            Kind::Kubernetes(_) => "Kubernetes",
        }
    }

    /// The nodes that exist now, whether they run or not.
    pub async fn find(&self, shard: &Shard) -> io::Result<Found> {
        match &self.kind {
            Kind::Aws(aws) => {
                let signer = self
                    .signer
                    .as_deref()
                    .ok_or_else(|| io::Error::other("nothing can sign the request"))?;
                aws.addresses(shard, &self.client, signer).await
            }
            Kind::Kubernetes(kubernetes) => kubernetes.addresses(shard, &self.client).await,
        }
    }
}

/// What a provider knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Found {
    /// IP addresses.
    pub addresses: BTreeSet<String>,
    /// Nodes that exist and have no address yet, for operators.
    pub without_address: Vec<String>,
}

/// `KEY=VALUE` pairs that are separated by spaces. A value with spaces stands in quotes. Errors show no values: there may
/// be secrets, which other programs take here.
struct Settings {
    values: BTreeMap<String, String>,
    asked: Vec<&'static str>,
}

impl Settings {
    fn new(text: &str) -> Result<Settings, String> {
        let (mut values, mut rest) = (BTreeMap::new(), text.trim());
        while !rest.is_empty() {
            let without_value =
                "there is a word without a value: write KEY=VALUE, and quotes around a value with spaces";
            let (key, after) = rest.split_once('=').ok_or(without_value)?;
            let (value, after) = match after.strip_prefix('"') {
                Some(quoted) => quoted.split_once('"').ok_or("a quote is not closed")?,
                None => after.split_once(' ').unwrap_or((after, "")),
            };
            if values.insert(key.to_owned(), value.to_owned()).is_some() {
                return Err(format!("`{key}` is set twice"));
            }
            rest = after.trim_start();
        }
        Ok(Settings { values, asked: Vec::new() })
    }

    fn take(&mut self, key: &'static str) -> Option<String> {
        self.asked.push(key);
        self.values.remove(key).filter(|value| !value.is_empty())
    }

    fn require(&mut self, key: &'static str) -> Result<String, String> {
        self.take(key).ok_or_else(|| format!("`{key}` is missing: add {key}=VALUE"))
    }

    /// Refuses what nobody has asked for.
    fn end(self) -> Result<(), String> {
        match self.values.keys().next() {
            Some(key) => {
                Err(format!(
                    "`{key}` is not known: this provider has {}; credentials are taken from the environment",
                    self.asked.join(", ")
                ))
            }
            None => Ok(()),
        }
    }
}

/// Encodes everything but letters, digits and `-_.~`, as URLs want it.
fn encoded(text: &str) -> String {
    let encode = |byte: u8| match byte {
        b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'~' => {
            char::from(byte).to_string()
        }
        _ => format!("%{byte:02X}"),
    };
    text.bytes().map(encode).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_that_cannot_work_are_refused_with_what_to_change() {
        let refusal = |text| Provider::new(text, &Environment::new()).err().unwrap_or_default();
        assert_eq!(refusal("provider=aws tag_key=a tag_value=\"b c\" region=eu-west-1"), "");
        for (text, said) in [
            ("provider=gce", "use provider=aws or provider=k8s"),
            ("tag_key=a", "use provider=aws or provider=k8s"),
            ("provider=aws tag_key=a", "`tag_value` is missing"),
            ("provider=aws tag_key", "there is a word without a value"),
            ("provider=aws tag_key=a tag_value=\"b", "a quote is not closed"),
            ("provider=aws tag_key=a tag_key=b", "`tag_key` is set twice"),
            (
                "provider=aws tag_key=a tag_value=b zone=c",
                "has provider, tag_key, tag_value, region",
            ),
            ("provider=k8s", "`label_selector` is missing"),
        ] {
            assert!(refusal(text).contains(said), "{text}: {}", refusal(text));
        }
    }
}
