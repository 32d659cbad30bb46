//! The data directories of a node. The first one has the layout, the identity and the metadata. Additional
//! ones have only logs and segments, and a file `folder` that says whose they are.
//!
//! A directory that is missing must never look empty: its replicas would begin again without their
//! votes and records. So the layout counts the directories and has a checksum of their ids, and nothing
//! is opened unless exactly these are there, or are known to be offline ([`crate::offline`]). Their
//! paths are stored nowhere, and may change.
//! FORMAT.md, "Additional data directories".

use std::path::PathBuf;

use rt::{Dir, Shard, ShardId};

use crate::ages;
use crate::layout::{from_hyphens, hyphens, Layout, LayoutError, LAYOUT_FILE, WAL_DIRECTORY};
use crate::offline::{self, Substitute, Successor, REPLACE_FILE};

/// The file that marks an additional data directory.
pub const MARK_FILE: &str = "folder";
/// The directory of the segments within each data directory.
pub const TOPICS_DIRECTORY: &str = "topics";
/// The most data directories of a node.
pub const DIRECTORIES_MAX: usize = 64;
const FIRST_LINE: &str = "chronik folder 1";

/// Why the directories are not those of the node. Nothing has been changed.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    #[error(
        "this node has {count} data directories, and number {number} of the further ones is missing: mount its disk, and \
         name it in more_data_dirs. If the disk has failed, also name it in offline_data_dirs to start without it"
    )]
    Missing { number: u16, count: u16 },
    #[error(
        "{0}, which more_data_dirs names, has data that does not belong to the node in data_dir: check that both \
         disks are mounted and named correctly. Only if all of the node's data is to be given up, move the contents of \
         all its data directories away"
    )]
    Foreign(PathBuf),
    #[error(
        "{0}, which more_data_dirs names, is new to this node but has data. If you have moved partitions there, move \
         them back, and start once with the empty directory first. Otherwise name an empty directory"
    )]
    NotEmpty(PathBuf),
    #[error("{0} is one of the further data directories: name it in more_data_dirs, and in data_dir the one with the file `layout`")]
    NotFirst(PathBuf),
    #[error(
        "{0} is older than {1}: name its current copy, or restore all data directories from one backup. If nothing \
         better is left, keep a copy of all, delete the file `age` in each, and run `chronik-server repair`: records will be lost"
    )]
    Older(PathBuf, PathBuf),
    #[error("{0} and {1} are copies of the same data directory: name only the current one in more_data_dirs")]
    Twice(PathBuf, PathBuf),
    #[error(
        "more_data_dirs names a directory that has been replaced, or one from an interrupted start, in place of one with this node's data: name the \
         directories of its last successful start"
    )]
    Replaced,
    #[error("the file {0} is damaged: restore it from a backup of the same directory")]
    Corrupt(PathBuf),
    #[error(
        "a data directory of this node is offline, so its data is incomplete: start the broker once with that \
         directory or with its replacement"
    )]
    Offline,
    #[error(
        "{0} has the file `replace`, but several data directories are offline, and it could replace any of them: \
         bring the others back or replace them in the same start, or remove the file"
    )]
    Ambiguous(PathBuf),
    #[error("{0} was offline and cannot be used again ({1}): name it in offline_data_dirs, or replace it")]
    CannotReturn(PathBuf, String),
}

/// The open data directories: those of the layout by their numbers, then those that are to be added. A substitute has
/// the place of an offline one.
#[derive(Clone)]
pub struct Directories {
    dirs: Vec<Dir>,
    pub(crate) substitutes: Vec<Substitute>,
}

impl From<&Dir> for Directories {
    fn from(data: &Dir) -> Directories {
        Directories { dirs: vec![data.clone()], substitutes: Vec::new() }
    }
}

/// The additional directories that a node is given, by their role.
#[derive(Default)]
struct Given {
    used: Vec<(Mark, Dir)>,
    new: Vec<Dir>,
    /// New, and with the operator's permission to replace an offline one.
    replacements: Vec<Dir>,
}

impl Given {
    /// Gives the substitutes their originals, if those are among the directories.
    async fn sort(
        shard: &Shard,
        layout: Option<Layout>,
        more: &[PathBuf],
        substitutes: &mut [Substitute],
    ) -> Result<Given, LayoutError> {
        let (count, mut given) = (layout.map_or(1, |layout| layout.directories), Given::default());
        let mut not_empty = None;
        for path in more {
            let dir = shard.open_dir(path).await?;
            let mark = Mark::read(&dir).await?;
            if mark.is_some_and(|mark| layout.is_none_or(|layout| layout.node != mark.node)) {
                return Err(DirectoryError::Foreign(path.clone()).into());
            }
            let substitute =
                substitutes.iter_mut().find(|it| mark.is_some_and(|mark| mark.number == it.number));
            let has_data = has_data(&dir, mark.is_some()).await?;
            match (mark, substitute) {
                (_, Some(substitute)) if substitute.is_current(&dir).await? => {
                    if let Some(other) = substitute.original() {
                        return Err(
                            DirectoryError::Twice(other.path().to_owned(), path.clone()).into()
                        );
                    }
                    substitute.successor = Some(Successor::Original(dir));
                }
                (_, Some(_)) if has_data => {
                    let reason = "it is an older copy".to_owned();
                    return Err(DirectoryError::CannotReturn(path.clone(), reason).into());
                }
                (Some(mark), None) if mark.number < count => given.used.push((mark, dir)),
                _ if has_data => not_empty = not_empty.or(Some(path.clone())),
                _ if dir.exists(REPLACE_FILE).await? => given.replacements.push(dir),
                _ => given.new.push(dir),
            }
        }
        given.used.sort_by_key(|(mark, _)| mark.number);
        if let Some(pair) = given.used.windows(2).find(|pair| pair[0].0.number == pair[1].0.number)
        {
            let path = |at: usize| pair[at].1.path().to_owned();
            return Err(DirectoryError::Twice(path(0), path(1)).into());
        }
        not_empty.map_or(Ok(given), |path| Err(DirectoryError::NotEmpty(path).into()))
    }

    fn used(&self, number: u16) -> Option<&Dir> {
        self.used.iter().find(|(mark, _)| mark.number == number).map(|(_, dir)| dir)
    }
}

impl Directories {
    /// Checks that `data` and the directories at `more` are all of one node's. Changes nothing.
    pub async fn find(
        shard: &Shard,
        data: &Dir,
        more: &[PathBuf],
    ) -> Result<Directories, LayoutError> {
        Directories::assemble(shard, data, more, None).await
    }

    /// The same for a start, for which the `offline` additional directories that `more` leaves out are unusable. Gives
    /// those a substitute.
    pub async fn open(
        shard: &Shard,
        data: &Dir,
        more: &[PathBuf],
        offline: usize,
    ) -> Result<Directories, LayoutError> {
        Directories::assemble(shard, data, more, Some(offline)).await
    }

    async fn assemble(
        shard: &Shard,
        data: &Dir,
        more: &[PathBuf],
        offline: Option<usize>,
    ) -> Result<Directories, LayoutError> {
        if Mark::read(data).await.is_ok_and(|mark| mark.is_some()) {
            return Err(DirectoryError::NotFirst(data.path().to_owned()).into());
        }
        let layout = Layout::load(data).await?;
        let mut substitutes = match &layout {
            Some(layout) => Substitute::load_all(data, layout).await?,
            None => Vec::new(),
        };
        if offline.is_none() && !substitutes.is_empty() {
            return Err(DirectoryError::Offline.into());
        }
        let mut given = Given::sort(shard, layout, more, &mut substitutes).await?;
        let mut directories = Directories { dirs: vec![data.clone()], substitutes };
        if let Some(layout) = layout.filter(|layout| layout.directories > 1) {
            directories.add_used(&layout, &mut given, offline).await?;
        }
        directories.dirs.extend(given.new.into_iter().chain(given.replacements));
        Ok(directories)
    }

    /// Adds the additional directories of the layout. Nothing is changed before all checks have passed.
    async fn add_used(
        &mut self,
        layout: &Layout,
        given: &mut Given,
        offline: Option<usize>,
    ) -> Result<(), LayoutError> {
        let (data, count) = (self.first().clone(), layout.directories);
        let returns = |number| self.substitute(number).is_some_and(|it| it.original().is_some());
        let absent = (1..count).filter(|number| given.used(*number).is_none() && !returns(*number));
        let absent: Vec<u16> = absent.collect();
        if absent.len() > offline.map_or(0, |offline| offline + given.replacements.len()) {
            let unexplained = absent.iter().find(|number| self.substitute(**number).is_none());
            return Err(DirectoryError::Missing {
                number: *unexplained.unwrap_or(&absent[0]),
                count,
            }
            .into());
        }
        if let Some(dir) =
            given.replacements.first().filter(|_| absent.len() > given.replacements.len())
        {
            return Err(DirectoryError::Ambiguous(dir.path().to_owned()).into());
        }
        let is_complete = given.used.len() + 1 == usize::from(count);
        if is_complete && layout.directories_crc != crc_of(given.used.iter().map(|(mark, _)| mark))
        {
            return Err(DirectoryError::Replaced.into());
        }
        let used = given.used.iter().map(|(_, dir)| dir.clone());
        ages::newest(&[data.clone()].into_iter().chain(used).collect::<Vec<_>>()).await?;
        for number in &absent {
            if self.substitute(*number).is_none() {
                self.substitutes.push(Substitute::create(&data, layout, *number).await?);
            }
        }
        for substitute in self.substitutes.iter_mut().filter(|it| it.successor.is_none()) {
            substitute.successor = given.replacements.pop().map(Successor::Replacement);
        }
        for number in 1..count {
            let dir = given.used(number).or(self.substitute(number).map(|it| &it.dir)).cloned();
            self.dirs.extend(dir);
        }
        Ok(())
    }

    pub(crate) fn substitute(&self, number: u16) -> Option<&Substitute> {
        self.substitutes.iter().find(|it| it.number == number)
    }

    /// Whether an offline directory returns or is replaced, for which the generation must change.
    pub fn has_successors(&self) -> bool {
        self.substitutes.iter().any(|it| it.successor.is_some())
    }

    /// The directories that were offline and return.
    pub fn returning(&self) -> impl Iterator<Item = &Dir> {
        self.substitutes.iter().filter_map(Substitute::original)
    }

    /// The directories after the next change of the generation.
    pub fn next(&self) -> Directories {
        let mut next = self.clone();
        next.substitutes.retain(|it| match &it.successor {
            Some(Successor::Original(dir) | Successor::Replacement(dir)) => {
                next.dirs[usize::from(it.number)] = dir.clone();
                false
            }
            None => true,
        });
        next
    }

    /// All directories but the substitutes.
    pub fn online(&self) -> Vec<Dir> {
        let numbered =
            (0..).zip(&self.dirs).filter(|(number, _)| self.substitute(*number).is_none());
        numbered.map(|(_, dir)| dir.clone()).collect()
    }

    pub(crate) async fn remove_obsolete_substitutes(&self) -> std::io::Result<()> {
        offline::remove_obsolete(self.first(), &self.substitutes).await
    }

    /// Whether `additional` is marked as a directory of the node in `data`.
    pub async fn belongs_to(additional: &Dir, data: &Dir) -> Result<bool, LayoutError> {
        let Some(mark) = Mark::read(additional).await? else { return Ok(false) };
        Ok(data.exists(LAYOUT_FILE).await?
            && Layout::load(data).await?.is_some_and(|layout| layout.node == mark.node))
    }

    pub fn first(&self) -> &Dir {
        &self.dirs[0]
    }

    pub fn all(&self) -> &[Dir] {
        &self.dirs
    }

    /// The directories that a layout uses.
    pub fn of(&self, layout: &Layout) -> Result<&[Dir], DirectoryError> {
        let (number, count) = (self.dirs.len() as u16, layout.directories);
        self.dirs.get(..usize::from(count)).ok_or(DirectoryError::Missing { number, count })
    }

    /// The directory that has the log of a shard.
    pub(crate) fn of_log(&self, layout: &Layout, shard: ShardId) -> Result<&Dir, DirectoryError> {
        Ok(&self.of(layout)?[layout.directory_of(shard)])
    }

    /// Marks the directories that `layout` does not use yet, durably. Returns the checksum for a layout with all of them.
    pub(crate) async fn mark_new(
        &self,
        shard: &Shard,
        layout: &Layout,
    ) -> Result<u32, LayoutError> {
        let mut marks = Vec::new();
        for (number, dir) in (0..).zip(&self.next().dirs).skip(1) {
            let successor = self.substitute(number).map(|it| &it.successor);
            if let Some(None) = successor {
                continue;
            }
            if number >= layout.directories
                || matches!(successor, Some(Some(Successor::Replacement(_))))
            {
                let mark = Mark { node: layout.node, number, id: shard.entropy() };
                dir.replace(MARK_FILE, mark.render().as_bytes()).await?;
            }
            if number >= layout.directories || successor.is_some() {
                ages::write(dir, ages::read(self.first()).await?).await?;
            }
            marks.push(
                Mark::read(dir)
                    .await?
                    .ok_or(DirectoryError::Missing { number, count: layout.directories })?,
            );
        }
        Ok(crc_of(marks.iter()))
    }
}

/// Whether a directory has more than an interrupted attempt to add it leaves.
async fn has_data(dir: &Dir, is_marked: bool) -> std::io::Result<bool> {
    let has_logs = !is_marked && dir.exists(WAL_DIRECTORY).await?;
    Ok(has_logs || dir.exists(TOPICS_DIRECTORY).await? || dir.exists(LAYOUT_FILE).await?)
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
        Ok(Some(mark.ok_or_else(|| DirectoryError::Corrupt(dir.path().join(MARK_FILE)))?))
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
