//! The metrics of links. A cluster without links has none of them.

use shards::shard::samples::{Labels, Samples};
use shards::Broker;

use crate::control::status;
use crate::Links;

/// What one shard has done for a link.
#[derive(Default)]
pub(crate) struct Counts {
    pub copied_bytes: u64,
    pub lost_offsets: u64,
}

pub(crate) fn add(broker: &Broker, links: &Links, samples: &mut Samples) {
    let (image, shard) = (broker.image(), broker.shard().id().to_string());
    for name in image.links().by_name.keys() {
        let labels = &Labels::of(&[("link", name), ("shard", &shard)]);
        let mut counts = links.counts.borrow_mut();
        let counts = counts.entry(name.clone()).or_default();
        let help = "Bytes of record batches that a link has copied.";
        samples.counter("chronik_link_copied_bytes_total", help, labels, counts.copied_bytes);
        let help = "Offsets that retention in the source deleted before the link had copied them.";
        samples.counter("chronik_link_lost_offsets_total", help, labels, counts.lost_offsets);
    }
    for link in links.views.borrow().values().filter_map(|view| status::of(broker, view)) {
        let (labels, mirrors) = (&Labels::of(&[("link", &link.name)]), link.mirrors.iter());
        let help = "1 while the link is paused. Only the controller reports it.";
        samples.gauge("chronik_link_paused", help, labels, f64::from(link.paused));
        // One unknown lag makes the sum unknown. Promoted topics have neither kind of lag.
        let copied = mirrors.clone().filter(|it| it.lag_seconds.is_some());
        let lag = copied.fold(0.0, |sum, it| sum + it.lag.map_or(f64::NAN, |lag| lag as f64));
        let help = "Offsets that the source has and the link's mirrors lack. Only the controller reports it.";
        samples.gauge("chronik_link_lag_offsets", help, labels, lag);
        let seconds = mirrors.filter_map(|it| it.lag_seconds).max().unwrap_or(0);
        let help = "All mirrors of the link have what the source had this long ago. Only the controller reports it.";
        samples.gauge("chronik_link_lag_seconds", help, labels, seconds as f64);
    }
}
