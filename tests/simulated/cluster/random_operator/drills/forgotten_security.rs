//! A drill in which all nodes are secured, and one then restarts without its security settings.
//!
//! It must not serve, whatever the seed has done to the metadata before. The secured listener has
//! another port, so the clients of the load see only an outage.

use std::time::Duration;

use rt::sim::CrashKind;
use shards::config::{ListenerOptions, Options};

use super::Operator;
use crate::cluster::ground::LIMIT;

const SECURED_PORT: u16 = 9192;

/// The security settings of a node in this drill.
#[derive(Clone, Copy)]
pub enum Security {
    Secured,
    Lowered,
}

impl Security {
    pub fn apply(self, options: &mut Options) {
        let first = options.listeners().remove(0);
        let bind = (first.bind.ip(), SECURED_PORT).into();
        let security = &mut options.security;
        match self {
            Security::Secured => {
                security.listeners = vec![ListenerOptions { bind, has_sasl: true, ..first }];
                (security.has_acls, security.trusts_network) = (true, true);
            }
            Security::Lowered => security.lowers_security = true,
        }
    }
}

impl Operator {
    pub(in super::super) fn forget_security(&mut self) -> Result<(), String> {
        let nodes = self.nodes();
        if self.mutation.is_some() || self.calm()?.members.len() != nodes.len() {
            return Ok(());
        }
        let careless = self.any_node();
        self.note(format!("all nodes are secured, and node {careless} forgets its settings"));
        self.stage.begin_lull();
        if !self.starts_with(&nodes, Some(Security::Secured)) {
            return Err("UNSERVED: the secured nodes do not start".into());
        }
        self.stage.cluster.sim.run_for(Duration::from_secs(10));
        if self.starts_with(&[careless], None) {
            return Err(format!("OPENED: node {careless} serves without its ACLs"));
        }
        self.stage.cluster.forget_refusals_of(careless);
        if !self.starts_with(&[careless], Some(Security::Lowered))
            || !self.starts_with(&nodes, None)
        {
            return Err("UNSERVED: the cluster cannot be opened again".into());
        }
        self.stage.end_lull();
        self.calm().map(drop)
    }

    /// Restarts these nodes, and returns whether all of them serve.
    fn starts_with(&self, nodes: &[usize], security: Option<Security>) -> bool {
        let cluster = &self.stage.cluster;
        let before = Vec::from_iter(nodes.iter().map(|node| (*node, cluster.starts_of(*node))));
        for node in nodes {
            cluster.crash(*node, CrashKind::Kill);
            self.settings.borrow_mut().security.insert(*node, security);
            cluster.restart(*node);
        }
        let serve = || before.iter().all(|(node, starts)| cluster.starts_of(*node) > *starts);
        cluster
            .sim
            .run_until(|_| serve() || nodes.iter().any(|it| !cluster.is_running(*it)), LIMIT);
        serve()
    }
}
