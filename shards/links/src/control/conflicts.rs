//! Decides whether a group that has run here has moved, or conflicts with the source.

use shards::metadata::{ConfigChange, Image};

use super::coordinator::Outcome;
use super::source_groups::SourceGroup;
use super::Seen;
use crate::documents::GroupStatus;
use crate::notes::{self, Baseline};
use crate::source::shortened;

/// Adds our side to the status, and returns the group's new note. The outcome proves little
/// unless it `is_whole`: it covers all offsets of the source, and none was lowered.
pub(super) fn compare(
    image: &Image,
    link: &str,
    group: &SourceGroup,
    (outcome, is_whole): (&Outcome, bool),
    status: &mut GroupStatus,
) -> Option<ConfigChange> {
    let note = notes::moved(link, &group.name);
    let before = note.read(image);
    let offsets = || group.offsets.iter().flatten().map(|it| it.offset);
    let now = Baseline {
        partitions: offsets().count(),
        sum: offsets().fold(0, i64::saturating_add),
        is_reached: before.is_some_and(|it| it.is_reached)
            || is_whole && *outcome == Outcome::InUse,
    };
    let conflict = match (outcome, before) {
        (Outcome::Taken | Outcome::Stored(_), _) => {
            return (is_whole || !now.is_reached).then(|| note.removal())
        }
        (Outcome::Failed(why), _) => {
            status.state = "failed".to_owned();
            status.problem = Some(shortened(why));
            return None;
        }
        _ if group.has_members => Some("it has members in the source"),
        (_, Some(it)) if now.sum > it.sum => Some("it has continued in the source since"),
        // The sum also falls when the source deletes a topic.
        (_, Some(it)) if now.sum < it.sum && now.partitions >= it.partitions => {
            Some("it was rewound in the source since")
        }
        (Outcome::Behind, _) if !now.is_reached => Some("the source has higher ones"),
        _ => None,
    };
    let Some(what) = conflict else {
        status.state = "moved".to_owned();
        return Some(note.set(now));
    };
    status.state = "conflict".to_owned();
    let accepted = Baseline { is_reached: true, ..now };
    status.acceptance = (!group.has_members).then_some(accepted);
    status.problem = Some(format!(
        "it has members or offsets of its own here, but {what}. To continue at the source's offsets, stop it \
         here and run `group delete` here. To keep these, stop it there and run `link acknowledge {link}`"
    ));
    // The conflict must outlast its members in the source.
    let first = if now.is_reached { now } else { Baseline { sum: -1, ..now } };
    (before.is_none() && group.has_members).then(|| note.set(first))
}

/// Makes the noted conflicts equal to those that are shown.
pub(super) fn findings(image: &Image, link: &str, seen: &Seen) -> Vec<ConfigChange> {
    let mut ended = notes::conflicts(image, link);
    ended.retain(|it| seen.groups.get(&it.group).is_none_or(|it| it.problem.is_none()));
    let new = seen.groups.values().filter_map(|it| {
        let note = notes::conflict(link, &it.group);
        (it.state == "conflict" && !note.exists(image)).then(|| note.set(it.clone()))
    });
    ended.iter().map(|it| notes::conflict(link, &it.group).removal()).chain(new).collect()
}

/// Accepts the offsets that conflicting groups have here. One that still runs in the source
/// conflicts again at the next check.
pub(super) fn acceptance(link: &str, seen: &mut Seen) -> Vec<ConfigChange> {
    let mut changes = Vec::new();
    for group in seen.groups.values_mut().filter(|it| it.state == "conflict") {
        changes.extend(group.acceptance.take().map(|it| notes::moved(link, &group.group).set(it)));
        changes.push(notes::conflict(link, &group.group).removal());
        group.state = "moved".to_owned();
        group.problem = None;
    }
    changes
}
