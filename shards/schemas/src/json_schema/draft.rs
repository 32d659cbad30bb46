//! The drafts of JSON Schema that a file can name in `$schema`.

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Draft {
    V4,
    V6,
    V7,
    V2019_09,
    V2020_12,
}

impl Draft {
    /// The draft whose metaschema has this URL.
    pub(super) fn from_url(url: &str) -> Option<Draft> {
        let url = url.strip_suffix('#').unwrap_or(url);
        let address = url.strip_prefix("http://").or(url.strip_prefix("https://")).unwrap_or(url);
        Some(match address.strip_prefix("json-schema.org/")? {
            "draft-04/schema" => Draft::V4,
            "draft-06/schema" => Draft::V6,
            "draft-07/schema" => Draft::V7,
            "draft/2019-09/schema" => Draft::V2019_09,
            "draft/2020-12/schema" | "schema" => Draft::V2020_12,
            _ => return None,
        })
    }
}
