//! Mistakes with which a container starts, but loses its data or cannot be reached. Pure.

use std::path::Path;

use super::Config;
use crate::host::mounts::Mounts;

/// The default of `deploy/Containerfile`, an anonymous volume unless the user mounts one.
const IMAGE_DATA_DIR: &str = "/data";
/// Other images and our own package keep their data in or below these directories.
const OTHER_DATA_DIRS: [&str; 9] = [
    "/var/lib/kafka",
    "/var/lib/redpanda",
    "/var/lib/chronik",
    "/bitnami/kafka/data",
    "/opt/kafka/data",
    "/kafka",
    "/tmp/kafka-logs",
    "/tmp/kraft-combined-logs",
    "/tmp/kraft-broker-logs",
];
/// Bitnami's image has other things below these.
const OTHER_VOLUMES: [&str; 2] = ["/bitnami", "/bitnami/kafka"];

/// For a node whose `data_dir` nobody has set.
pub(crate) fn unused_volume(config: &Config, mounts: &Mounts) -> Option<String> {
    let is_for_data = |point: &Path| {
        let is_below = OTHER_DATA_DIRS.iter().any(|it| point.starts_with(it));
        is_below || OTHER_VOLUMES.iter().any(|it| point == Path::new(it))
    };
    let is_used = |point: &Path| config.data_dirs().any(|it| it.starts_with(point));
    let mut points = mounts.iter().filter(|it| !it.has_option("ro")).map(|it| &it.point);
    let volume = points.find(|it| is_for_data(it) && !is_used(it))?.display();
    (config.broker.data_dir == Path::new(IMAGE_DATA_DIR)).then(|| {
        format!(
            "a volume is mounted at {volume}, but the records go to {IMAGE_DATA_DIR}, which may be \
             lost with the container\n  hint: mount the volume at {IMAGE_DATA_DIR} instead, after \
             copying any records from there to it. If {IMAGE_DATA_DIR} is right, set \
             CHRONIK_DATA_DIR={IMAGE_DATA_DIR}"
        )
    })
}

/// Finds an advertised host that is no name or address, such as `${POD_NAME}` or `<host>`.
pub(crate) fn placeholder(config: &Config) -> Option<String> {
    let listeners = config.security.listeners.iter().filter_map(|it| it.advertised.as_ref());
    let hosts = listeners.map(|(host, _)| host).chain(&config.broker.advertised_addr);
    let peer = config.own_peer();
    let mut hosts = hosts.chain(peer.iter().map(|peer| &peer.host));
    // Only an IPv6 address can have a zone.
    let is_valid = |host: &str, it: char| {
        it.is_alphanumeric() || ".-_:[]".contains(it) || it == '%' && host.contains(':')
    };
    let host = hosts.find(|host| !host.chars().all(|it| is_valid(host, it)))?;
    Some(format!(
        "the advertised host {host:?} is not a name or an address\n  hint: the broker replaces no \
         variables in its settings. Give each node its own value, for example in \
         CHRONIK_ADVERTISED_LISTENERS"
    ))
}
