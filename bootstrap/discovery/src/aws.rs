//! The private addresses of the virtual machines at AWS (EC2) that have a tag.
//!
//! Requests are signed with the credentials of this process ([`rt::AwsSigner`]).
//! They need the permission `ec2:DescribeInstances`.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use hyper::Request;
use quick_xml::events::Event;
use rt::{AwsSigner, Shard};

use crate::client::{request, Client};
use crate::{encoded, Environment, Found, Settings};

const METADATA: &str = "http://169.254.169.254";
/// All but those of machines that are gone for ever. One that is stopped keeps its address, and may belong to a
/// cluster.
const STATES: [&str; 4] = ["pending", "running", "stopping", "stopped"];
const API_VERSION: &str = "2016-11-15";
/// A response names the next page. This many are read at most.
const PAGES_MAX: usize = 100;
/// A source of credentials has this much time.
const SIGNATURE_LIMIT: Duration = Duration::from_secs(10);

pub(crate) struct Aws {
    tag_key: String,
    tag_value: String,
    /// `None`: that of this machine.
    region: Option<String>,
    /// `None`: the region's own.
    endpoint: Option<String>,
    /// `None`: this machine must not be asked.
    metadata: Option<String>,
}

impl Aws {
    pub(crate) fn new(settings: &mut Settings, environment: &Environment) -> Result<Aws, String> {
        let variable = |name: &str| environment.get(name).filter(|it| !it.is_empty()).cloned();
        let first = |names: [&str; 2]| names.into_iter().find_map(variable);
        let is_disabled =
            variable("AWS_EC2_METADATA_DISABLED").is_some_and(|it| it.eq_ignore_ascii_case("true"));
        let metadata =
            variable("AWS_EC2_METADATA_SERVICE_ENDPOINT").unwrap_or_else(|| METADATA.to_owned());
        Ok(Aws {
            tag_key: settings.require("tag_key")?,
            tag_value: settings.require("tag_value")?,
            region: settings.take("region").or_else(|| first(["AWS_REGION", "AWS_DEFAULT_REGION"])),
            endpoint: first(["AWS_ENDPOINT_URL_EC2", "AWS_ENDPOINT_URL"]),
            metadata: (!is_disabled).then_some(metadata),
        })
    }

    pub(crate) async fn addresses(
        &self,
        shard: &Shard,
        client: &Client,
        signer: &dyn AwsSigner,
    ) -> io::Result<Found> {
        let region = match (&self.region, &self.metadata) {
            (Some(region), _) => region.clone(),
            (None, Some(server)) => region(shard, client, server.trim_end_matches('/')).await?,
            (None, None) => {
                return Err(io::Error::other(
                    "the region is unknown, and AWS_EC2_METADATA_DISABLED forbids asking this machine: set AWS_REGION",
                ))
            }
        };
        let (mut addresses, mut page) = (BTreeSet::new(), None);
        for _ in 0..PAGES_MAX {
            let request = shard
                .timeout(SIGNATURE_LIMIT, self.build_request(&region, signer, page.as_deref()))
                .await;
            let request =
                request.unwrap_or_else(|_| Err(no_credentials("no source has responded")))?;
            let response = client.send(shard, request).await?.success()?;
            let response = String::from_utf8_lossy(&response);
            addresses.extend(texts(&response, &["instancesSet", "item", "privateIpAddress"]));
            page = texts(&response, &["DescribeInstancesResponse", "nextToken"]).pop();
            if page.is_none() {
                break;
            }
        }
        Ok(Found { addresses, without_address: Vec::new() })
    }

    async fn build_request(
        &self,
        region: &str,
        signer: &dyn AwsSigner,
        page: Option<&str>,
    ) -> io::Result<Request<Bytes>> {
        let (key, value) = (encoded(&self.tag_key), encoded(&self.tag_value));
        let mut body = format!(
            "Action=DescribeInstances&Version={API_VERSION}&Filter.1.Name=tag%3A{key}&\
             Filter.1.Value.1={value}&Filter.2.Name=instance-state-name"
        );
        for (number, state) in STATES.iter().enumerate() {
            body += &format!("&Filter.2.Value.{}={state}", number + 1);
        }
        if let Some(page) = page {
            body += &format!("&NextToken={}", encoded(page));
        }
        let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
        let usual = || format!("https://ec2.{region}.{domain}");
        let endpoint = self.endpoint.clone().unwrap_or_else(usual);
        let (url, body) = (format!("{}/", endpoint.trim_end_matches('/')), Bytes::from(body));
        let headers =
            signer.sign("ec2", region, &url, body.clone()).await.map_err(no_credentials)?;
        let mut request = Request::post(url)
            .header("content-type", "application/x-www-form-urlencoded; charset=utf-8");
        // The client adds the host.
        for (name, value) in headers.into_iter().filter(|(name, _)| name != "host") {
            request = request.header(name, value);
        }
        request.body(body).map_err(io::Error::other)
    }
}

fn no_credentials(reason: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!(
        "there are no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give this machine, pod or \
         task a role; in a container the machine's metadata need a hop limit of 2 ({reason})"
    ))
}

/// Asks a virtual machine where it is (IMDSv2).
async fn region(shard: &Shard, client: &Client, server: &str) -> io::Result<String> {
    let explained = |error: io::Error| {
        io::Error::other(format!(
            "this machine does not tell its region: set AWS_REGION; in a container its metadata need a hop limit \
             of 2 ({error})"
        ))
    };
    let ttl_headers = [("x-aws-ec2-metadata-token-ttl-seconds", "60"), ("content-length", "0")];
    let token = request("PUT", &format!("{server}/latest/api/token"), &ttl_headers)?;
    let token = client.send(shard, token).await.and_then(|response| response.success());
    let token = String::from_utf8_lossy(&token.map_err(explained)?).into_owned();
    let url = format!("{server}/latest/meta-data/placement/region");
    let query = request("GET", &url, &[("x-aws-ec2-metadata-token", token.trim())])?;
    let response = client.send(shard, query).await.and_then(|response| response.success());
    Ok(String::from_utf8_lossy(&response.map_err(explained)?).trim().to_owned())
}

/// The texts of all XML elements whose names, from the outside in, end with `path`.
fn texts(xml: &str, path: &[&str]) -> Vec<String> {
    let (mut reader, mut open, mut found) =
        (quick_xml::Reader::from_str(xml), Vec::new(), Vec::new());
    loop {
        match reader.read_event() {
            Ok(Event::Start(tag)) => open.push(tag.name().0.to_owned()),
            Ok(Event::End(_)) => drop(open.pop()),
            Ok(Event::Text(text)) if open[open.len().saturating_sub(path.len())..] == *path => {
                found.push(text.trim().to_owned());
            }
            Ok(Event::Eof) | Err(_) => return found,
            Ok(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_address_of_each_machine_counts() {
        let xml = r#"<?xml version="1.0" encoding="UTF-8"?>
            <DescribeInstancesResponse xmlns="http://ec2.amazonaws.com/doc/2016-11-15/">
              <requestId>1</requestId>
              <reservationSet><item><instancesSet>
                <item><instanceId>i-1</instanceId><reason/>
                  <privateIpAddress>10.0.0.1</privateIpAddress>
                  <networkInterfaceSet><item><privateIpAddress>10.9.0.1</privateIpAddress>
                    <privateIpAddressesSet><item><privateIpAddress>10.9.0.2</privateIpAddress></item>
                    </privateIpAddressesSet></item></networkInterfaceSet></item>
                <item><privateIpAddress>10.0.0.2</privateIpAddress></item>
              </instancesSet></item></reservationSet>
              <nextToken>page 2</nextToken>
            </DescribeInstancesResponse>"#;
        let path = ["instancesSet", "item", "privateIpAddress"];
        assert_eq!(texts(xml, &path), ["10.0.0.1", "10.0.0.2"]);
        assert_eq!(texts(xml, &["DescribeInstancesResponse", "nextToken"]), ["page 2"]);
    }
}
