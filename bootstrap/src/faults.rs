//! Why no node of this cluster responds at an address where something does respond. On shard 0.
//!
//! An operator who has named the wrong port must not be told to start a node that runs. The formation driver
//! reports each failed request here; other protocols are looked for in the background, and rarely. Only for messages.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use replication::{AskError, ConnectError, Foreign, Network};
use rt::{Instant, Shard};

/// Between two attempts to find the protocol at one address.
const IDENTIFY_INTERVAL: Duration = Duration::from_secs(30);
/// The most addresses that are remembered. Gossip without a key may name any number.
const ADDRESSES_MAX: usize = 256;
/// The most addresses whose protocol is looked for at the same time.
const IDENTIFYING_MAX: usize = 8;

#[derive(Default)]
pub(crate) struct Faults {
    by_address: Rc<RefCell<BTreeMap<String, Fault>>>,
    /// Each search for a protocol holds a reference.
    identifying: Rc<()>,
}

#[derive(Default)]
struct Fault {
    /// Why the handshake fails, if it shows that.
    handshake: Option<String>,
    foreign: Option<Foreign>,
    identified_at: Option<Instant>,
}

impl Faults {
    /// A node has responded at the address.
    pub(crate) fn clear(&self, address: &str) {
        self.by_address.borrow_mut().remove(address);
    }

    /// A request to the address has failed.
    pub(crate) fn note(&self, shard: &Shard, network: &Network, address: &str, error: &AskError) {
        let (handshake, may_be_foreign) = match error {
            AskError::Connect(ConnectError::Refused { reason, .. }) => {
                (Some(reason.clone()), false)
            }
            AskError::Connect(error @ ConnectError::Tls { .. }) => (Some(error.to_string()), true),
            AskError::Timeout(_)
            | AskError::Connect(
                ConnectError::InvalidHandshake { .. }
                | ConnectError::Cut { .. }
                | ConnectError::Timeout { .. },
            ) => (None, true),
            _ => return self.clear(address),
        };
        let mut faults = self.by_address.borrow_mut();
        if faults.len() >= ADDRESSES_MAX && !faults.contains_key(address) {
            return;
        }
        let (fault, now) = (faults.entry(address.to_owned()).or_default(), shard.now());
        fault.handshake = handshake;
        fault.foreign = fault.foreign.filter(|_| may_be_foreign);
        let is_due = fault.identified_at.is_none_or(|at| now >= at + IDENTIFY_INTERVAL);
        if may_be_foreign && is_due && Rc::strong_count(&self.identifying) <= IDENTIFYING_MAX {
            fault.identified_at = Some(now);
            let (held, faults) = (self.identifying.clone(), self.by_address.clone());
            let (network, address) = (network.clone(), address.to_owned());
            let identifying = async move {
                let foreign = network.identify(&address).await;
                if let Some(fault) = faults.borrow_mut().get_mut(&address) {
                    fault.identified(&address, foreign);
                }
                drop(held);
            };
            shard.spawn(identifying).detach();
        }
    }

    /// What follows each address in a sentence.
    pub(crate) fn texts(&self) -> BTreeMap<String, String> {
        let faults = self.by_address.borrow();
        faults.iter().filter_map(|(address, it)| Some((address.clone(), it.text()?))).collect()
    }
}

impl Fault {
    fn identified(&mut self, address: &str, foreign: Option<Foreign>) {
        // If this node speaks TLS too, its own handshake says more.
        let foreign = foreign.filter(|it| *it != Foreign::Tls || self.handshake.is_none());
        if let Some(foreign) = foreign.filter(|it| Some(*it) != self.foreign) {
            tracing::warn!("{address} {foreign}");
        }
        self.foreign = foreign;
    }

    fn text(&self) -> Option<String> {
        let refused = || Some(format!("responds, but {}", self.handshake.as_ref()?));
        self.foreign.map(|foreign| foreign.to_string()).or_else(refused)
    }
}
