//! The fields that commands print with `--output json`.
//!
//! The commands run against the archive `tiered-stopped` of a release with links, and change it.

use std::path::Path;

use super::nodes::Nodes;
use super::setup::{admin_token_file, Setup};
use super::surface::{fields, Lines};
use crate::support::{command_of, output};

/// They run in the directory that has the properties files of the links.
const COMMANDS: &str = "version
topic list
topic describe orders
topic create new
topic alter new --config=retention.bytes=1000000 --yes
topic add-partitions new --total=3
topic trim orders --before-offset=5 --partition=0 --dry-run
topic delete new --yes
consume orders --partition=0 --from-beginning -n 1
consume jobs --from-beginning -n 1 --decode
group list
group describe workers
group describe app
group config workers
group reset-offsets simple --topic=orders --to-earliest --dry-run
transaction list
transaction describe payments
user list
acl list
acl explain --user=alice --operation=read --topic=orders
security profile
security groups
security group-acls off --dry-run
security holdings
security node-tls
quota list
broker config list
broker log-level
client-metrics list
cluster status
cluster upgrade --dry-run
cluster allow-stop 1 --dry-run
cluster resume 1
cluster balancer
cluster clients
backup status
backup points
backup reclaim
schema list
schema describe orders
schema check orders schema.avsc
schema create created schema.avsc
schema delete created --yes
link status
link create paused --topics=frozen|refused --dry-run
link copy-access live.properties --dry-run
link acknowledge live
link promote paused --force
link resume paused
link pause live
link delete paused";

pub fn names(program: &Path, setup: &Setup, nodes: &Nodes) -> Lines {
    let directory = setup.link_sources.path();
    std::fs::write(directory.join("schema.avsc"), r#""string""#).unwrap();
    let mut lines = Lines::new();
    for line in COMMANDS.lines() {
        let mut command = command_of(program);
        command.args(line.split(' ')).args(["--output", "json"]).current_dir(directory);
        command.env("CHRONIK_BOOTSTRAP_SERVER", nodes.address());
        command.env("CHRONIK_ADMIN_TOKEN_FILE", admin_token_file());
        command.env("CHRONIK_SCHEMA_REGISTRY", format!("http://localhost:{}", setup.registry_port));
        // A command that reports a problem fails, and still prints its result.
        let ended = output(&mut command);
        let printed = serde_json::from_slice(&ended.stdout);
        let printed = printed.unwrap_or_else(|_| panic!("{line}: {ended:?}"));
        fields(&printed, &format!("field output {line} "), &mut lines);
    }
    lines
}
