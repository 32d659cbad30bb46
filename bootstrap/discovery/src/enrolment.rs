//! The discovery protocol of etcd: nodes write their addresses into a directory of a public etcd server. For
//! development.
//!
//! The URL names the directory, and `_config/size` in it says how many nodes form the cluster. The server orders the
//! entries by their creation, so all nodes agree on who the first ones are. An entry keeps its place when its node
//! writes it again.

use std::collections::BTreeSet;
use std::io;

use bytes::Bytes;
use hyper::Request;
use rt::Shard;
use serde_json::Value;

use crate::client::{request, Client};
use crate::encoded;

/// The server's response to the creation of an entry that exists.
const PRECONDITION_FAILED: u16 = 412;

/// A node's entry in the directory.
pub struct Enrolment {
    client: Client,
    url: String,
    /// Name of the entry, the same whenever the node starts.
    name: String,
    /// Where the node is reached, `HOST:PORT`.
    address: String,
}

/// Who has enrolled so far.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Roll {
    /// How many nodes form the cluster.
    pub size: u16,
    /// The addresses of the first nodes, at most `size`.
    pub first: BTreeSet<String>,
    /// Whether this node is one of them.
    pub is_first: bool,
}

impl Enrolment {
    pub fn new(url: &str, name: String, address: String) -> Enrolment {
        let url = url.trim_end_matches('/').to_owned();
        Enrolment { client: Client::default(), url, name, address }
    }

    /// Writes this node's address, and reads the others'.
    pub async fn renew(&self, shard: &Shard) -> io::Result<Roll> {
        // Without it, this is not the directory of a cluster, and nothing must be written there.
        self.size(shard).await?;
        if !self.write(shard, "prevExist=false").await? {
            self.write(shard, "prevExist=true").await?;
        }
        self.read(shard).await
    }

    /// Reads who has enrolled.
    pub async fn read(&self, shard: &Shard) -> io::Result<Roll> {
        let size = self.size(shard).await?;
        Ok(roll(&self.fetch(shard, "").await?, &self.name, size))
    }

    async fn size(&self, shard: &Shard) -> io::Result<u16> {
        let size = self.fetch(shard, "/_config/size").await?;
        let size = size["node"]["value"].as_str().and_then(|size| size.parse().ok());
        size.filter(|size| (1..=255).contains(size)).ok_or_else(|| {
            let url = &self.url;
            io::Error::other(format!("{url}/_config/size is no number from 1 to 255"))
        })
    }

    async fn fetch(&self, shard: &Shard, path: &str) -> io::Result<Value> {
        let url = format!("{}{path}?quorum=true", self.url);
        let response = self.client.send(shard, request("GET", &url, &[])?).await?;
        Ok(serde_json::from_slice(&response.success()?)?)
    }

    /// False if the condition does not hold.
    async fn write(&self, shard: &Shard, condition: &str) -> io::Result<bool> {
        let Enrolment { url, name, address, .. } = self;
        let value = encoded(&format!("{name}=http://{address}"));
        let request = Request::put(format!("{url}/{name}?{condition}"))
            .header("content-type", "application/x-www-form-urlencoded")
            .body(Bytes::from(format!("value={value}")));
        let response = self.client.send(shard, request.map_err(io::Error::other)?).await?;
        if response.status == PRECONDITION_FAILED {
            return Ok(false);
        }
        response.success().map(|_| true)
    }
}

fn roll(directory: &Value, own: &str, size: u16) -> Roll {
    let entry = |node: &Value| {
        let name = node["key"].as_str()?.rsplit('/').next()?;
        let address = node["value"].as_str()?.split_once("://")?.1;
        let created = node["createdIndex"].as_u64()?;
        // The server hides entries that begin so; an imitation may not.
        (!name.starts_with('_')).then(|| (created, name.to_owned(), address.to_owned()))
    };
    let entries = directory["node"]["nodes"].as_array().into_iter().flatten().filter_map(entry);
    let first: Vec<_> = BTreeSet::from_iter(entries).into_iter().take(size.into()).collect();
    let is_first = first.iter().any(|(_, name, _)| name == own);
    Roll { size, is_first, first: first.into_iter().map(|(_, _, address)| address).collect() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_entries_form_the_cluster() {
        let entry = |name: &str, created: u64| {
            serde_json::json!({
                "key": format!("/discovery/token/{name}"), "createdIndex": created,
                "value": format!("{name}=http://host-{name}:9093"),
            })
        };
        let entries = [entry("b", 5), entry("a", 9), entry("c", 7)];
        let directory =
            serde_json::json!({"action": "get", "node": {"dir": true, "nodes": entries}});
        let first = BTreeSet::from(["host-b:9093".to_owned(), "host-c:9093".to_owned()]);
        assert_eq!(
            roll(&directory, "c", 2),
            Roll { size: 2, first: first.clone(), is_first: true }
        );
        assert_eq!(roll(&directory, "a", 2), Roll { size: 2, first, is_first: false });
        let empty = serde_json::json!({"action": "get", "node": {"dir": true}});
        assert_eq!(roll(&empty, "a", 2), Roll { size: 2, first: BTreeSet::new(), is_first: false });
    }
}
