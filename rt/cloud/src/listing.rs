//! Lists one page of a directory.
//!
//! Only the store's token continues a listing, because its names cannot: a page may have none, or only keys of other
//! tools. Directory markers and keys in subdirectories are left out.

use std::sync::Arc;

use futures_util::TryStreamExt;
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStore};
use rt::ObjectError;

use crate::errors::explained;

#[derive(Clone)]
pub(crate) enum Lister {
    /// A file system has no pages.
    Whole(Arc<dyn ObjectStore>),
    /// Azurite and S3 Express cannot start at a key.
    Paged { store: Arc<dyn PaginatedListStore>, can_seek: bool },
}

impl Lister {
    /// The names after `after`, and the token for the next page.
    pub(crate) async fn page(
        &self,
        directory: &Path,
        after: &str,
        token: Option<String>,
    ) -> Result<(Vec<String>, Option<String>), ObjectError> {
        let prefix = format!("{directory}/");
        let listed = match self {
            Lister::Whole(store) => {
                // With an offset, the store does not look up the earlier files.
                let objects =
                    store.list_with_offset(Some(directory), &directory.clone().join(after));
                objects.try_collect().await.map(|objects| (objects, None))
            }
            Lister::Paged { store, can_seek } => {
                let offset = (*can_seek && !after.is_empty()).then(|| format!("{prefix}{after}"));
                let options = PaginatedListOptions {
                    offset,
                    page_token: token.clone(),
                    ..Default::default()
                };
                let page = store.list_paginated(Some(&prefix), options).await;
                page.map(|it| (it.result.objects, it.page_token.filter(|it| !it.is_empty())))
            }
        };
        let (objects, next) = listed.map_err(|error| explained(&error))?;
        if next.is_some() && next == token {
            return Err(ObjectError::Failed(format!("the store repeats a page of {prefix}")));
        }
        let name = |object: &ObjectMeta| {
            let name = object.location.as_ref().strip_prefix(&prefix)?;
            (name > after && !name.contains('/')).then(|| name.to_owned())
        };
        Ok((objects.iter().filter_map(name).collect(), next))
    }
}
