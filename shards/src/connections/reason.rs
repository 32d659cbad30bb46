//! Why a node does not serve yet. The steps of the start write it, and the waiting room reads it.
//!
//! On shard 0.

use std::cell::RefCell;
use std::rc::Rc;

use metadata::NodeId;

/// What the node waits for, as text and in parts.
#[derive(Clone, Default)]
pub struct Reason(Rc<RefCell<(String, Findings)>>);

impl Reason {
    pub fn set(&self, text: impl Into<String>) {
        self.set_with(text.into(), Findings::default());
    }

    pub fn set_with(&self, text: String, findings: Findings) {
        self.0.replace((text, findings));
    }

    pub fn text(&self) -> String {
        self.0.borrow().0.clone()
    }

    pub fn findings(&self) -> Findings {
        self.0.borrow().1.clone()
    }
}

/// Whom the node has found, how, and who is missing.
#[derive(Clone, Default)]
pub struct Findings {
    /// The text without what the other fields say. None for the whole text.
    pub headline: Option<String>,
    /// The number of nodes, this one included.
    pub expected: Option<usize>,
    pub peers: Vec<Sought>,
    pub methods: Vec<Method>,
}

/// Another node, or an address at which one should be.
#[derive(Clone)]
pub struct Sought {
    pub node: Option<NodeId>,
    pub address: String,
    pub found_by: Vec<&'static str>,
    pub answers: bool,
    /// Why it does not count.
    pub detail: Option<String>,
}

/// A method of discovery.
#[derive(Clone)]
pub struct Method {
    pub name: &'static str,
    pub addresses: usize,
    pub problem: Option<String>,
}
