//! Filters, sorts and cuts a list, so that only one page of it becomes JSON. Pure.
//!
//! The time is linear in the length of the list.

use serde_json::{json, Value};

use crate::error::Result;
use crate::http::query::Query;
use crate::http::reply::Reply;

const PER_PAGE: i64 = 50;
const PER_PAGE_MAX: i64 = 500;

pub(crate) struct Paging {
    skipped: usize,
    per_page: usize,
    /// In lower case.
    filter: String,
    /// Whether the filter also searches the other names that a row shows.
    filters_all: bool,
}

impl Paging {
    pub(crate) fn of(query: &Query) -> Result<Paging> {
        let per_page = query.number("per_page", 1..=PER_PAGE_MAX)?.unwrap_or(PER_PAGE) as usize;
        let page = query.number("page", 1..=i64::MAX)?.unwrap_or(1) as usize;
        let filter = query.text("filter").unwrap_or_default().trim().to_lowercase();
        let filters_all = query.choice("filter_in", &["name", "all"])? == "all";
        Ok(Paging { skipped: (page - 1).saturating_mul(per_page), per_page, filter, filters_all })
    }

    pub(crate) fn has_filter(&self) -> bool {
        !self.filter.is_empty()
    }

    /// As [`Paging::matches`], for a name that counts only with `filter_in=all`.
    pub(crate) fn also_matches(&self, name: &str) -> bool {
        self.filters_all && self.matches(name)
    }

    pub(crate) fn matches(&self, name: &str) -> bool {
        self.filter.is_empty() || name.to_lowercase().contains(&self.filter)
    }

    /// The page of items that are in order already.
    pub(crate) fn cut<T>(&self, items: impl IntoIterator<Item = T>) -> impl Iterator<Item = T> {
        items.into_iter().skip(self.skipped).take(self.per_page)
    }

    /// The page of items in the order of their keys, which must all differ.
    pub(crate) fn sorted<K: Ord, T>(&self, mut items: Vec<(K, T)>) -> impl Iterator<Item = T> {
        let total = items.len();
        let mut split = |at: usize, end: usize| {
            if at < end {
                items[..end].select_nth_unstable_by(at, |a, b| a.0.cmp(&b.0));
            }
            at.min(end)
        };
        let end = split(self.skipped.saturating_add(self.per_page), total);
        let start = split(self.skipped, end);
        items[start..end].sort_unstable_by(|a, b| a.0.cmp(&b.0));
        self.cut(items).map(|(_, item)| item)
    }
}

pub(crate) fn page(total: usize, items: impl Iterator<Item = Value>, notes: Vec<String>) -> Reply {
    let mut page = json!({ "total": total, "notes": notes });
    page["items"] = items.collect();
    Reply::json(&page)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pages_together_are_the_sorted_list() {
        let items = Vec::from_iter((0..100).map(|it| (it * 37 % 100, it * 37 % 100)));
        let page = |page: i64| {
            let query = Query::parse(&format!("page={page}&per_page=7"), "page per_page").unwrap();
            Vec::from_iter(Paging::of(&query).unwrap().sorted(items.clone()))
        };
        assert!((1..20).chain([i64::MAX]).flat_map(page).eq(0..100));
    }
}
