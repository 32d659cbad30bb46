//! The operator adds a user to groups and removes it from them while faults last.
//!
//! Every node must end with the changes that were acknowledged.

use std::collections::BTreeMap;

use super::Operator;

/// By group, whether the user is in it. A change without a response leaves that open.
#[derive(Default)]
pub(super) struct Memberships(BTreeMap<usize, Option<bool>>);

impl Operator {
    pub(super) fn change_membership(&mut self, known: &mut Memberships) {
        // With fewer nodes, a repair may take the metadata back.
        if self.mutation.is_some() || self.nodes().len() < 3 {
            return;
        }
        let (new, old) = (known.0.len(), known.0.len().saturating_sub(2));
        let removal = if new >= 2 { format!("&remove=g{old}") } else { String::new() };
        let response = self.post(format!("/security/groups?user=al&add=g{new}{removal}"));
        let is_made = response.starts_with("HTTP/1.1 200");
        known.0.insert(new, is_made.then_some(true));
        // An addition without a response may still come after the removal.
        if new >= 2 && known.0[&old].is_some() {
            known.0.insert(old, is_made.then_some(false));
        }
    }

    pub(super) fn check_memberships(&self, known: &Memberships) -> Result<(), String> {
        for node in self.healthy().into_iter().filter(|_| !known.0.is_empty()) {
            let response = self.http_at(node, "GET", "/security/groups".into());
            let is_wrong = |(group, expected): (&usize, &Option<bool>)| {
                expected.is_some_and(|it| it != response.contains(&format!("\"g{group}\"")))
            };
            if response.starts_with("HTTP/1.1 200") && known.0.iter().any(is_wrong) {
                return Err(format!(
                    "LOST: node {node} lacks changes of {:?}: {response}",
                    known.0
                ));
            }
        }
        Ok(())
    }
}
