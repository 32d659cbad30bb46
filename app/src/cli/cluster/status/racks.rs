//! The racks in the status of a cluster, as text: what the loss of each would do. Column names are an interface.

use std::collections::BTreeSet;

use shards::http::documents::{ClusterStatus, Rack, Verbatim};

use crate::cli::output::{list, or_dash, plain, Table};

/// A table, from the response of `GET /cluster/status`. Nothing if there are fewer than two racks.
pub(crate) fn of(http: &ClusterStatus) -> String {
    let racks = http.racks.as_deref().unwrap_or_default();
    if racks.len() < 2 {
        return String::new();
    }
    let mut table = Table::new(&["RACK", "NODES", "ROUND-TRIP", "SURVIVES-LOSS"]);
    for rack in racks {
        let in_rack = http.nodes.iter().filter(|node| rack.nodes.contains(&node.id));
        let longest = in_rack.filter_map(|it| it.member.as_ref()?.round_trip_ms).reduce(f64::max);
        let round_trip = longest.map_or("-".to_owned(), |ms| format!("{ms:.1} ms"));
        table.row([plain(&rack.name), list(&rack.nodes), round_trip, verdict(rack)]);
    }
    let mut text = format!("\n{table}round trips are those from node {}\n", or_dash(http.node_id));
    if racks.iter().any(|rack| !rack.survives_loss) {
        text += &remedy(http, racks);
    }
    text
}

fn verdict(rack: &Rack) -> String {
    let partitions = match rack.partitions_at_risk {
        0 => None,
        1 => Some("1 partition would refuse records".to_owned()),
        count => Some(format!("{count} partitions would refuse records")),
    };
    let metadata =
        (!rack.metadata_survives).then(|| "the metadata would have no majority".to_owned());
    match metadata.into_iter().chain(partitions).collect::<Vec<_>>() {
        reasons if reasons.is_empty() => "yes".to_owned(),
        reasons => format!("no: {}", reasons.join(", and ")),
    }
}

fn remedy(http: &ClusterStatus, racks: &[Verbatim<Rack>]) -> String {
    let is_healthy = http.reachable == http.size && http.partitions.under_replicated == 0;
    let topics = BTreeSet::from_iter(racks.iter().flat_map(|rack| &rack.topics_at_risk));
    if !is_healthy {
        return "nodes that are down and replicas that are not in sync do not count\n".to_owned();
    }
    if racks.len() < 3 {
        return "a cluster survives the loss of any rack only if it has three racks or more\n"
            .to_owned();
    }
    if topics.is_empty() {
        return "the other racks need most voters of the metadata, and links between them\n"
            .to_owned();
    }
    format!(
        "among the topics at risk: {}\n  \
         for replicas in three racks, run `chronik-server cluster rebalance --replicas --replication-factor 3`\n  \
         if a topic needs all of its replicas, run `chronik-server topic alter TOPIC --config min.insync.replicas=2`\n  \
         replicas that move or whose disk is full do not count\n",
        list(topics)
    )
}

#[cfg(test)]
mod tests {
    use serde_json::{json, Value};

    fn of(http: &Value) -> String {
        super::of(&serde_json::from_value(http.clone()).unwrap())
    }

    #[test]
    fn each_rack_has_a_verdict_and_its_name_stays_text() {
        let rack = |name: &str, node: i32, metadata: bool, partitions: u32| {
            json!({
                "name": name,
                "nodes": [node],
                "survives_loss": metadata && partitions == 0,
                "metadata_survives": metadata,
                "partitions_at_risk": partitions,
            })
        };
        let http = json!({
            "node_id": 1, "size": 3, "reachable": 2,
            "nodes": [{ "id": 1 }, { "id": 2, "round_trip_ms": 30.42 }, { "id": 3 }],
            "racks": [rack("ams", 2, false, 6), rack("fra", 1, true, 1), rack("lon", 3, true, 0)],
        });
        let expected = "
RACK  NODES  ROUND-TRIP  SURVIVES-LOSS
ams   2      30.4 ms     no: the metadata would have no majority, and 6 partitions would refuse records
fra   1      -           no: 1 partition would refuse records
lon   3      -           yes
round trips are those from node 1
nodes that are down and replicas that are not in sync do not count
";
        assert_eq!(of(&http), expected);
        let mut whole = json!({ "size": 3, "reachable": 3, "partitions": { "count": 1 }, "racks": http["racks"] });
        whole["racks"][0]["topics_at_risk"] = json!(["orders"]);
        assert!(of(&whole).contains("at risk: orders\n"));
        assert_eq!(of(&json!({ "racks": [rack("fra", 1, false, 1)] })), "");
        let marked = json!({ "racks": [rack("a\x1b[2J", 1, true, 0), rack("b", 2, true, 0)] });
        assert!(!of(&marked).contains('\x1b'));
    }
}
