//! What a client is asked to push: the union of the stored subscriptions that match it.
//!
//! The id of that union depends on nothing else, so any node can check a push. Pure.

use std::sync::Arc;

use metadata::{Configs, Image};
use regex_automata::meta::Regex;

use super::known_clients;
use crate::config::client_metrics::{selectors, INTERVAL_DEFAULT_MS};
use crate::config::definition::elements;

/// Their places among the fields of a client.
const SOFTWARE_NAME: usize = 2;
const SOFTWARE_VERSION: usize = 3;

/// The subscriptions of one version of the metadata, with their patterns compiled.
#[derive(Default)]
pub(super) struct Subscriptions(Vec<Subscription>);

struct Subscription {
    configs: Arc<Configs>,
    /// `None` if one is invalid. It then matches no client.
    selectors: Option<Vec<(usize, Regex)>>,
}

#[derive(Clone)]
pub(crate) struct Wanted {
    /// Sorted. Only `*` stands for all metrics.
    pub prefixes: Vec<String>,
    /// The client is asked for this prefix too, and last, but its metrics are not exported.
    pub ignored: Option<&'static str>,
    pub interval_ms: i32,
}

impl Subscriptions {
    pub(crate) fn follow(&mut self, image: &Image) {
        let known = self.0.iter().map(|it| Arc::as_ptr(&it.configs));
        if !known.eq(image.client_metrics().map(Arc::as_ptr)) {
            self.0 = Vec::from_iter(image.client_metrics().map(|configs| {
                let selectors = selectors(configs.get("match").map_or("", |it| it)).ok();
                Subscription { configs: configs.clone(), selectors }
            }));
        }
    }

    /// `fields` are those of the client, in the order of the names that a selector can have.
    pub(crate) fn wanted_of(&self, fields: &[String; 6]) -> Wanted {
        let (mut prefixes, mut interval_ms) = (Vec::new(), None::<i32>);
        for Subscription { configs, selectors } in &self.0 {
            let matches =
                |all: &Vec<(usize, Regex)>| all.iter().all(|it| it.1.is_match(&fields[it.0]));
            if selectors.as_ref().is_some_and(matches) {
                let metrics = configs.get("metrics").into_iter().flat_map(|it| elements(it));
                prefixes.extend(metrics.map(str::to_owned));
                let own = configs.get("interval.ms").and_then(|it| it.parse().ok());
                let own = own.unwrap_or(INTERVAL_DEFAULT_MS);
                interval_ms = Some(interval_ms.map_or(own, |it| it.min(own)));
            }
        }
        if prefixes.iter().any(|it| it == "*") {
            prefixes = vec!["*".to_owned()];
        }
        prefixes.sort();
        prefixes.dedup();
        let interval_ms = interval_ms.unwrap_or(INTERVAL_DEFAULT_MS);
        let mut wanted = Wanted { prefixes, ignored: None, interval_ms };
        known_clients::spare(&fields[SOFTWARE_NAME], &fields[SOFTWARE_VERSION], &mut wanted);
        wanted
    }
}

impl Wanted {
    pub(crate) fn id(&self) -> i32 {
        let text = format!("{} {}", self.interval_ms, self.prefixes.join(","));
        rt::crc32c_append(0, text.as_bytes()) as i32
    }

    pub(crate) fn has(&self, metric: &str) -> bool {
        self.prefixes.iter().any(|it| it == "*" || metric.starts_with(it))
    }
}
