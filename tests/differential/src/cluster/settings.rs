//! Every setting that Kafka calls dynamic: it is set, described, deleted and described.
//!
//! Kafka itself gives the list. Most settings get the value that they have, so that its brokers keep working; the
//! source of the value shows the change.

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult as Setting;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};

use super::{Nodes, TOPIC};
use crate::message;
use crate::message::text;
use crate::pair::{alone, KAFKA};

const BROKER: i8 = 4;
const SET: i8 = 0;
const DELETE: i8 = 1;

/// A type and a name.
type Resource<'a> = (i8, &'a str);

pub(super) fn script(nodes: &mut Nodes) {
    // What is changed, and what shows the change.
    let resources = [
        ("topic", (2, TOPIC), (2, TOPIC)),
        ("group", (32, "g"), (32, "g")),
        ("subscription", (16, "s"), (16, "s")),
        ("broker", (BROKER, "2"), (BROKER, "2")),
        ("all brokers", (BROKER, ""), (BROKER, "2")),
    ];
    for (what, changed, shown) in resources {
        let all = alone(nodes[1].ports()[KAFKA], 4, &describing(shown, None)).results.remove(0);
        let mut dynamic = Vec::from_iter(all.configs.into_iter().filter(|it| !it.read_only));
        dynamic.sort_by(|a, b| a.name.cmp(&b.name));
        assert!(dynamic.len() >= 3, "Kafka lists the settings of a {what}");
        for (turn, setting) in dynamic.iter().enumerate() {
            // Only a broker itself takes and describes its own settings.
            let asked = if changed.1 == "2" { 1 } else { turn % nodes.len() };
            let describer = if shown.0 == BROKER { 1 } else { (asked + 1) % nodes.len() };
            for (verb, operation) in [("set", SET), ("delete", DELETE)] {
                let step = format!("{what}: {verb} {}", setting.name);
                let request = altering(changed, setting, operation);
                let responses = nodes[asked].ask(&step, 1, |_| request.clone());
                let codes = responses.map(|it| it.map(|response| response.responses[0].error_code));
                if codes != [Some(0); 2] {
                    break;
                }
                let request = describing(shown, Some(&setting.name));
                nodes[describer].settle(&format!("{step}, described"), 4, |_| request.clone());
            }
        }
    }
}

fn describing((kind, name): Resource<'_>, key: Option<&str>) -> DescribeConfigsRequest {
    let resource = message!(DescribeConfigsResource { resource_type: kind, resource_name: name })
        .with_configuration_keys(key.map(|key| vec![text(key)]));
    message!(DescribeConfigsRequest { resources: vec![resource] })
}

fn altering(
    (kind, name): Resource<'_>,
    setting: &Setting,
    operation: i8,
) -> IncrementalAlterConfigsRequest {
    let value = setting.value.clone().unwrap_or_else(|| text(example(setting)));
    let config =
        message!(AlterableConfig { name: setting.name.as_str(), config_operation: operation })
            .with_value((operation == SET).then_some(value));
    let resource = message!(AlterConfigsResource {
        resource_type: kind,
        resource_name: name,
        configs: vec![config]
    });
    message!(IncrementalAlterConfigsRequest { resources: vec![resource] })
}

/// A value for a setting that has none, by its type.
fn example(setting: &Setting) -> &'static str {
    match setting.config_type {
        1 => "false",
        3..=5 => "3600000",
        _ => "",
    }
}
