//! The data folders of a node. The first one has the layout, the identity and the metadata. Further
//! ones have only logs and segments, and a file `folder` that says whose they are.
//!
//! A folder that is missing must never look empty: its replicas would begin again without their
//! votes and records. So the layout counts the folders and has a checksum of their ids, and nothing
//! is opened unless exactly these are there. Their paths are stored nowhere, and may change.
//! FORMAT.md, "Further data folders".

use std::path::PathBuf;

use rt::{Dir, Shard, ShardId};

use crate::ages;
use crate::layout::{from_hyphens, hyphens, Layout, LayoutError, LAYOUT_FILE, WAL_FOLDER};

/// The file that marks a further data folder.
pub const MARK_FILE: &str = "folder";
/// The folder of the segments within each data folder.
pub const TOPICS_FOLDER: &str = "topics";
/// The most data folders of a node.
pub const FOLDERS_MAX: usize = 64;
const FIRST_LINE: &str = "chronik folder 1";

/// Why the folders are not those of the node. Nothing has been changed.
#[derive(Debug, thiserror::Error)]
pub enum FolderError {
    #[error(
        "this node has {count} data folders, and number {number} of the further ones is missing: mount its disk, and \
         name it in more_data_dirs. If it is lost, restore all folders from one backup"
    )]
    Missing { number: u16, count: u16 },
    #[error(
        "{0}, which more_data_dirs names, has data that does not belong to the node in data_dir: check that both \
         disks are mounted and named correctly. Only if all of the node's data is to be given up, move the contents of \
         all its data folders away"
    )]
    Foreign(PathBuf),
    #[error(
        "{0}, which more_data_dirs names, is new to this node but has data. If you have moved partitions there, move \
         them back, and start once with the empty folder first. Otherwise name an empty folder"
    )]
    NotEmpty(PathBuf),
    #[error("{0} is one of the further data folders: name it in more_data_dirs, and in data_dir the one with the file `layout`")]
    NotFirst(PathBuf),
    #[error(
        "{0} is older than {1}: name its current copy, or restore all data folders from one backup. If nothing \
         better is left, keep a copy of all, delete the file `age` in each, and run `chronik-server repair`: records will be lost"
    )]
    Older(PathBuf, PathBuf),
    #[error("{0} and {1} are copies of the same data folder: name only the current one in more_data_dirs")]
    Twice(PathBuf, PathBuf),
    #[error(
        "more_data_dirs names a folder from an interrupted start in place of one with this node's data: name the \
         folders of its last successful start"
    )]
    Replaced,
    #[error("the file {0} is damaged: restore it from a backup of the same folder")]
    Damaged(PathBuf),
}

/// The open data folders: those of the layout by their numbers, then those that are to be added.
#[derive(Clone)]
pub struct Folders(Vec<Dir>);

impl From<&Dir> for Folders {
    fn from(data: &Dir) -> Folders {
        Folders(vec![data.clone()])
    }
}

impl Folders {
    /// Checks that `data` and the folders at `more` are all of one node's. Changes nothing.
    pub async fn find(shard: &Shard, data: &Dir, more: &[PathBuf]) -> Result<Folders, LayoutError> {
        if Mark::read(data).await.is_ok_and(|mark| mark.is_some()) {
            return Err(FolderError::NotFirst(data.path().to_owned()).into());
        }
        let layout = Layout::load(data).await?;
        let count = layout.map_or(1, |layout| layout.folders);
        let (mut used, mut new) = (Vec::new(), Vec::new());
        for path in more {
            let dir = shard.open_dir(path).await?;
            let mark = Mark::read(&dir).await?;
            match mark {
                Some(mark) if layout.is_none_or(|layout| layout.node != mark.node) => {
                    return Err(FolderError::Foreign(path.clone()).into());
                }
                Some(mark) if mark.number < count => used.push((mark, dir)),
                _ if has_data(&dir, mark.is_some()).await? => new.push(Err(path.clone())),
                _ => new.push(Ok(dir)),
            }
        }
        used.sort_by_key(|(mark, _)| mark.number);
        if let Some(pair) = used.windows(2).find(|pair| pair[0].0.number == pair[1].0.number) {
            let path = |at: usize| pair[at].1.path().to_owned();
            return Err(FolderError::Twice(path(0), path(1)).into());
        }
        let new: Vec<Dir> =
            new.into_iter().collect::<Result<_, _>>().map_err(FolderError::NotEmpty)?;
        if let Some(number) = (1..count).find(|n| used.iter().all(|(mark, _)| mark.number != *n)) {
            return Err(FolderError::Missing { number, count }.into());
        }
        if layout.is_some_and(|it| it.folders_crc != crc_of(used.iter().map(|(mark, _)| mark))) {
            return Err(FolderError::Replaced.into());
        }
        let used = used.into_iter().map(|(_, dir)| dir);
        let folders = Folders([data.clone()].into_iter().chain(used).chain(new).collect());
        if count > 1 {
            ages::newest(&folders.0[..usize::from(count)]).await?;
        }
        Ok(folders)
    }

    /// Whether `further` is marked as a folder of the node in `data`.
    pub async fn belongs_to(further: &Dir, data: &Dir) -> Result<bool, LayoutError> {
        let Some(mark) = Mark::read(further).await? else { return Ok(false) };
        Ok(data.exists(LAYOUT_FILE).await?
            && Layout::load(data).await?.is_some_and(|layout| layout.node == mark.node))
    }

    pub fn first(&self) -> &Dir {
        &self.0[0]
    }

    pub fn all(&self) -> &[Dir] {
        &self.0
    }

    /// The folders that a layout uses.
    pub fn of(&self, layout: &Layout) -> Result<&[Dir], FolderError> {
        let (number, count) = (self.0.len() as u16, layout.folders);
        self.0.get(..usize::from(count)).ok_or(FolderError::Missing { number, count })
    }

    /// The folder that has the log of a shard.
    pub fn of_log(&self, layout: &Layout, shard: ShardId) -> Result<&Dir, FolderError> {
        Ok(&self.of(layout)?[layout.folder_of(shard)])
    }

    /// Marks the folders that `layout` does not use yet, durably. Returns the checksum for a layout with all of them.
    pub(crate) async fn mark_new(
        &self,
        shard: &Shard,
        layout: &Layout,
    ) -> Result<u32, LayoutError> {
        let mut marks = Vec::new();
        for (number, dir) in (0..).zip(&self.0).skip(1) {
            if number >= layout.folders {
                let mark = Mark { node: layout.node, number, id: shard.entropy() };
                dir.replace(MARK_FILE, mark.render().as_bytes()).await?;
                ages::write(dir, ages::read(self.first()).await?).await?;
            }
            marks.push(
                Mark::read(dir)
                    .await?
                    .ok_or(FolderError::Missing { number, count: layout.folders })?,
            );
        }
        Ok(crc_of(marks.iter()))
    }
}

/// Whether a folder has more than an interrupted attempt to add it leaves.
async fn has_data(dir: &Dir, is_marked: bool) -> std::io::Result<bool> {
    let has_logs = !is_marked && dir.exists(WAL_FOLDER).await?;
    Ok(has_logs || dir.exists(TOPICS_FOLDER).await? || dir.exists(LAYOUT_FILE).await?)
}

fn crc_of<'a>(marks: impl Iterator<Item = &'a Mark>) -> u32 {
    marks.fold(0, |crc, mark| crc32c::crc32c_append(crc, &mark.id))
}

/// The contents of [`MARK_FILE`].
#[derive(Clone, Copy)]
struct Mark {
    node: [u8; 16],
    /// From 1.
    number: u16,
    /// Random.
    id: [u8; 16],
}

impl Mark {
    async fn read(dir: &Dir) -> Result<Option<Mark>, LayoutError> {
        if !dir.exists(MARK_FILE).await? {
            return Ok(None);
        }
        let mark = Mark::parse(&String::from_utf8_lossy(&dir.read(MARK_FILE).await?));
        Ok(Some(mark.ok_or_else(|| FolderError::Damaged(dir.path().join(MARK_FILE)))?))
    }

    fn render(&self) -> String {
        let (node, number, id) = (hyphens(&self.node), self.number, hyphens(&self.id));
        let text = format!("{FIRST_LINE}\nnode {node}\nnumber {number}\nid {id}\n");
        format!("{text}crc {:08x}\n", crc32c::crc32c(text.as_bytes()))
    }

    fn parse(text: &str) -> Option<Mark> {
        let mut values = text.lines().skip(1).map(|line| Some(line.split_once(' ')?.1));
        let (node, number, id) = (values.next()??, values.next()??, values.next()??);
        let mark =
            Mark { node: from_hyphens(node)?, number: number.parse().ok()?, id: from_hyphens(id)? };
        (mark.number > 0 && mark.render() == text).then_some(mark)
    }
}
