//! Keeps each loss a problem until an operator acknowledges it.
//!
//! Leaders note the offsets that retention has deleted (`copy/mirrored.rs`). The controller notes
//! writes after a promotion, because the source may delete them before anybody looks.

use shards::metadata::{ConfigChange, Image, Mirror, Stage};
use shards::Broker;

use super::{conflicts, status, Seen, View};
use crate::notes::{self, LateWrites};

const DOUBT: &str =
    "it was behind for longer than delete.retention.ms, so it may have deleted keys or aborted \
     records; before a promotion, deleting it here copies it again";

pub(super) fn unacknowledged(broker: &Broker, seen: &Seen, mirror: &Mirror) -> Option<String> {
    let image = broker.image();
    let is_doubted = mirror.stage != Stage::Refused
        && status::may_lack_tombstones(broker, seen, mirror)
        && notes::accepted_doubt(mirror).read(&image)
            <= seen.sources.get(&mirror.topic).and_then(|it| it.outdated_acceptance);
    let noted = notes::loss(mirror).read(&image).or(is_doubted.then(|| DOUBT.to_owned()));
    late_writes(&image, seen, mirror).map(|it| it.1).or(noted)
}

/// For the offsets that only the source of a promoted topic has: the note that accepts them, and
/// their description.
fn late_writes(image: &Image, seen: &Seen, mirror: &Mirror) -> Option<(LateWrites, String)> {
    let source = seen.sources.get(&mirror.topic).filter(|_| mirror.stage == Stage::Promoted)?;
    let mut late = source.offsets.iter().enumerate().filter_map(|(number, end)| {
        let copied =
            mirror.ends.get(number).filter(|_| source.recreated.is_none()).map_or(0, |it| *it);
        Some((number, copied, end.filter(|it| *it > copied)?))
    });
    let count = late.clone().map(|(_, first, end)| end - first).fold(0, i64::saturating_add);
    let (number, first, end) = late.next()?;
    let text = format!(
        "the source has records that were not copied, such as the offsets {first} to {} of partition {number} \
         ({count} in all): stop their producer, and save them with `consume`",
        end - 1
    );
    let note = LateWrites { count, source: source.recreated.unwrap_or(mirror.source) };
    (notes::accepted_writes(mirror).read(image) != Some(note)).then_some((note, text))
}

/// What the next controller must know about this mirror.
pub(super) fn finding(image: &Image, seen: &Seen, mirror: &Mirror) -> Option<ConfigChange> {
    let source = seen.sources.get(&mirror.topic)?;
    let doubt = notes::accepted_doubt(mirror);
    if doubt.exists(image) && doubt.read(image) == source.outdated_acceptance {
        return Some(doubt.removal());
    }
    if mirror.stage == Stage::Following && source.has_begun {
        return Some(notes::begun(mirror).set(true));
    }
    let (_, text) = late_writes(image, seen, mirror)?;
    (!notes::loss(mirror).exists(image)).then(|| notes::loss(mirror).set(text))
}

pub(super) fn acceptance(broker: &Broker, seen: &Seen, mirror: &Mirror) -> Vec<ConfigChange> {
    let late = late_writes(&broker.image(), seen, mirror);
    let mut changes = Vec::from_iter(late.map(|it| notes::accepted_writes(mirror).set(it.0)));
    if status::may_lack_tombstones(broker, seen, mirror) {
        changes.push(notes::accepted_doubt(mirror).set(broker.shard().wall_ms()));
    }
    changes.push(notes::loss(mirror).removal());
    changes
}

/// Accepts all losses of a link, and the offsets that its conflicting groups have here.
pub(super) async fn acknowledge(broker: &Broker, view: &View) -> Result<(), String> {
    let mut changes = Vec::new();
    for mirror in broker.image().links().of(&view.name) {
        changes.extend(acceptance(broker, &view.seen.borrow(), mirror));
    }
    changes.extend(conflicts::acceptance(&view.name, &mut view.seen.borrow_mut()));
    notes::store(broker, changes).await
}
