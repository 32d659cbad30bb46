//! Directories and files.
//!
//! A [`Dir`] names its entries by plain file names (no separators). On both backends, a created,
//! renamed or removed entry is durable only after `sync` of the directory. The bytes of a file are
//! durable after `sync` of the file, or after each write if the file was opened with `dsync`. Every
//! error names the operation and the path.

use std::future::Future;
use std::io;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use bytes::Bytes;

use crate::buf::{Buf, BLOCK_BYTES};
use crate::error::located;
use crate::pending_io::{Access, DiskIo};
use crate::shard::{Backend, Shard};
use crate::{sim, uring};

/// How a file is opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct FileOptions {
    pub read: bool,
    pub write: bool,
    /// O_DIRECT: positions, lengths and buffers of writes are multiples of 4096.
    pub direct: bool,
    /// O_DSYNC: a write is durable when it completes.
    pub dsync: bool,
}

impl FileOptions {
    pub const READ: FileOptions =
        FileOptions { read: true, write: false, direct: false, dsync: false };
    pub const READ_DIRECT: FileOptions =
        FileOptions { read: true, write: false, direct: true, dsync: false };
    pub const READ_WRITE_DIRECT: FileOptions =
        FileOptions { read: true, write: true, direct: true, dsync: false };
}

/// One entry of a directory.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct DirEntry {
    pub name: String,
    pub is_dir: bool,
    /// Size in bytes; 0 for directories.
    pub len: u64,
}

/// Free space on the file system of a directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Space {
    pub total_bytes: u64,
    /// The free bytes that this process may use.
    pub available_bytes: u64,
}

/// An open directory. Cheap to clone.
#[derive(Clone)]
pub struct Dir {
    path: Rc<PathBuf>,
    pending: DiskIo,
    pub(crate) inner: DirInner,
}

#[derive(Clone)]
pub(crate) enum DirInner {
    Uring(uring::fs::Dir),
    Sim(sim::fs::Dir),
}

impl DirInner {
    fn device(&self) -> u64 {
        match self {
            DirInner::Uring(dir) => dir.device(),
            DirInner::Sim(dir) => dir.device(),
        }
    }
}

/// Runs an operation on the directory's backend, and adds its name and path to the error.
macro_rules! on_dir {
    ($dir:expr, $operation:literal, $path:expr, $inner:ident => $call:expr) => {{
        let result = match &$dir.inner {
            DirInner::Uring($inner) => $call.await,
            DirInner::Sim($inner) => $call.await,
        };
        result.map_err(|error| located($operation, $path, error))
    }};
}

impl Dir {
    pub(crate) async fn open(shard: &Shard, path: &Path) -> io::Result<Dir> {
        let opened = match &shard.0.backend {
            Backend::Uring(_) => uring::fs::Dir::open(shard, path).await.map(DirInner::Uring),
            Backend::Sim(host) => sim::fs::Dir::open(host, path).await.map(DirInner::Sim),
        };
        let inner = opened.map_err(|error| located("open directory", path, error))?;
        Dir::with(&DiskIo::of(shard, inner.device()), path, inner)
    }

    pub(crate) async fn create(shard: &Shard, path: &Path) -> io::Result<Dir> {
        let made = match &shard.0.backend {
            Backend::Uring(_) => uring::fs::Dir::create(shard, path).await.map(DirInner::Uring),
            Backend::Sim(host) => sim::fs::Dir::create(host, path).await.map(DirInner::Sim),
        };
        let inner = made.map_err(|error| located("create directory", path, error))?;
        Dir::with(&DiskIo::of(shard, inner.device()), path, inner)
    }

    fn with(pending: &DiskIo, path: &Path, inner: DirInner) -> io::Result<Dir> {
        Ok(Dir { path: Rc::new(path.to_owned()), pending: pending.on(inner.device()), inner })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Creates a file. Fails with `AlreadyExists` if the name is taken.
    pub async fn create_file(&self, name: &str, options: FileOptions) -> io::Result<File> {
        self.file(name, options, true, "create").await
    }

    /// Opens a file. Fails with `NotFound` if it does not exist.
    pub async fn open_file(&self, name: &str, options: FileOptions) -> io::Result<File> {
        self.file(name, options, false, "open").await
    }

    async fn file(
        &self,
        name: &str,
        options: FileOptions,
        create: bool,
        operation: &'static str,
    ) -> io::Result<File> {
        let path = self.join(name)?;
        let access = if create { Access::Write } else { Access::Read };
        let _pending = self.pending.begin(&self.path, access);
        let opened = match &self.inner {
            DirInner::Uring(dir) => dir.file(&path, options, create).await.map(FileInner::Uring),
            DirInner::Sim(dir) => dir.file(name, options, create).await.map(FileInner::Sim),
        };
        let inner = opened.map_err(|error| located(operation, &path, error))?;
        let device = match &inner {
            FileInner::Uring(file) => file.device(),
            FileInner::Sim(file) => file.device(),
        };
        let (path, pending) = (Rc::new(path), self.pending.on(device));
        Ok(File { path, pending, direct: options.direct, device, inner })
    }

    pub async fn open_subdir(&self, name: &str) -> io::Result<Dir> {
        let path = self.join(name)?;
        let _pending = self.pending.begin(&self.path, Access::Read);
        let opened = match &self.inner {
            DirInner::Uring(dir) => dir.open_subdir(&path).await.map(DirInner::Uring),
            DirInner::Sim(dir) => dir.open_subdir(name).await.map(DirInner::Sim),
        };
        Dir::with(
            &self.pending,
            &path,
            opened.map_err(|error| located("open directory", &path, error))?,
        )
    }

    /// Creates a directory. Fails with `AlreadyExists` if the name is taken. The new entry is
    /// durable only after `sync` of this directory.
    pub async fn create_subdir(&self, name: &str) -> io::Result<Dir> {
        let path = self.join(name)?;
        let _pending = self.pending.begin(&self.path, Access::Write);
        let made = match &self.inner {
            DirInner::Uring(dir) => dir.create_subdir(&path).await.map(DirInner::Uring),
            DirInner::Sim(dir) => dir.create_subdir(name).await.map(DirInner::Sim),
        };
        Dir::with(
            &self.pending,
            &path,
            made.map_err(|error| located("create directory", &path, error))?,
        )
    }

    /// Opens a subdirectory, and creates it if it is missing. On return its entry is durable, even
    /// if it existed before: the process that created it may have been killed before it synced this
    /// directory.
    pub async fn make_subdir(&self, name: &str) -> io::Result<Dir> {
        let dir = match self.open_subdir(name).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                match self.create_subdir(name).await {
                    // Another shard created it in the meantime.
                    Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                        self.open_subdir(name).await?
                    }
                    made => made?,
                }
            }
            opened => opened?,
        };
        self.sync().await?;
        Ok(dir)
    }

    /// Renames an entry within the directory. Replaces an existing file of the new name.
    pub async fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.rename_into(from, self, to).await
    }

    /// Moves an entry into another directory of the same file system. Sync both directories
    /// afterwards.
    pub async fn rename_into(&self, from: &str, target: &Dir, to: &str) -> io::Result<()> {
        let old = self.join(from)?;
        let new = target.join(to)?;
        let _pending = self.pending.begin(&self.path, Access::Write);
        let result = match (&self.inner, &target.inner) {
            (DirInner::Uring(dir), DirInner::Uring(_)) => dir.rename(&old, &new).await,
            (DirInner::Sim(dir), DirInner::Sim(target)) => dir.rename(from, target, to).await,
            _ => unreachable!("both directories belong to one shard"),
        };
        result.map_err(|error| located("rename", &old, error))
    }

    /// Creates a second name for a file in another directory of the same file system. Fails with
    /// `AlreadyExists` if the name is taken. Sync the target directory afterwards.
    pub async fn link_into(&self, name: &str, target: &Dir, to: &str) -> io::Result<()> {
        let old = self.join(name)?;
        let new = target.join(to)?;
        let _pending = self.pending.begin(&self.path, Access::Write);
        let result = match (&self.inner, &target.inner) {
            (DirInner::Uring(dir), DirInner::Uring(_)) => dir.link(&old, &new).await,
            (DirInner::Sim(dir), DirInner::Sim(target)) => dir.link(name, target, to).await,
            _ => unreachable!("both directories belong to one shard"),
        };
        result.map_err(|error| located("link", &old, error))
    }

    /// Removes a file. Open handles can still use it until they are closed.
    pub async fn unlink(&self, name: &str) -> io::Result<()> {
        let path = self.join(name)?;
        let _pending = self.pending.begin_removal(&self.path);
        let result = match &self.inner {
            DirInner::Uring(dir) => dir.unlink(&path).await,
            DirInner::Sim(dir) => dir.unlink(name).await,
        };
        result.map_err(|error| located("remove", &path, error))
    }

    /// Removes a directory and all its contents.
    pub async fn remove_subdir_all(&self, name: &str) -> io::Result<()> {
        let path = self.join(name)?;
        let _pending = self.pending.begin_removal(&self.path);
        let result = match &self.inner {
            DirInner::Uring(dir) => dir.remove_subdir_all(&path).await,
            DirInner::Sim(dir) => dir.remove_subdir_all(name).await,
        };
        result.map_err(|error| located("remove directory", &path, error))
    }

    /// All entries, sorted by name.
    pub async fn list(&self) -> io::Result<Vec<DirEntry>> {
        let _pending = self.pending.begin(&self.path, Access::Read);
        let mut entries = on_dir!(self, "list", &self.path, dir => dir.list())?;
        entries.sort();
        Ok(entries)
    }

    /// Makes the entries of this directory durable.
    pub async fn sync(&self) -> io::Result<()> {
        let pending = self.pending.begin(&self.path, Access::Write);
        on_dir!(self, "sync directory", &self.path, dir => dir.sync())
            .inspect(|()| pending.synced())
    }

    /// The whole content of a small file.
    pub async fn read(&self, name: &str) -> io::Result<Bytes> {
        let path = self.join(name)?;
        let _pending = self.pending.begin(&self.path, Access::Read);
        let result = match &self.inner {
            DirInner::Uring(dir) => dir.read(&path).await,
            DirInner::Sim(dir) => dir.read(name).await,
        };
        result.map_err(|error| located("read", &path, error))
    }

    /// Replaces a small file atomically and durably: temporary file, sync, rename, directory sync.
    pub async fn replace(&self, name: &str, content: &[u8]) -> io::Result<()> {
        let path = self.join(name)?;
        let _pending = self.pending.begin(&self.path, Access::Write);
        let temporary = format!("{name}.tmp");
        let result = match &self.inner {
            DirInner::Uring(dir) => dir.replace(&path, &self.join(&temporary)?, content).await,
            DirInner::Sim(dir) => dir.replace(name, &temporary, content).await,
        };
        result.map_err(|error| located("replace", &path, error))
    }

    pub async fn exists(&self, name: &str) -> io::Result<bool> {
        let path = self.join(name)?;
        let _pending = self.pending.begin(&self.path, Access::Read);
        let result = match &self.inner {
            DirInner::Uring(dir) => dir.exists(&path).await,
            DirInner::Sim(dir) => dir.exists(name).await,
        };
        result.map_err(|error| located("look up", &path, error))
    }

    pub async fn space(&self) -> io::Result<Space> {
        let _pending = self.pending.begin(&self.path, Access::Read);
        on_dir!(self, "measure", &self.path, dir => dir.space())
    }

    /// Copies a whole file into anonymous memory, which returns to the system when the copy is
    /// dropped. Later changes of the file and faults of its disk do not affect the copy.
    pub async fn map(&self, name: &str) -> io::Result<Mapped> {
        let path = self.join(name)?;
        let _pending = self.pending.begin(&self.path, Access::Read);
        let result = match &self.inner {
            DirInner::Uring(dir) => dir.map(&path).await.map(MappedInner::Map),
            DirInner::Sim(dir) => dir.read(name).await.map(MappedInner::Heap),
        };
        result.map(|inner| Mapped { inner }).map_err(|error| located("map", &path, error))
    }

    pub(crate) fn join(&self, name: &str) -> io::Result<PathBuf> {
        if name.is_empty() || name == "." || name == ".." || name.contains(['/', '\0']) {
            let error = io::Error::new(io::ErrorKind::InvalidInput, "not a plain file name");
            return Err(located("name", &self.path.join(name), error));
        }
        Ok(self.path.join(name))
    }
}

/// An open file. Cheap to clone.
#[derive(Clone)]
pub struct File {
    path: Rc<PathBuf>,
    pending: DiskIo,
    direct: bool,
    device: u64,
    inner: FileInner,
}

#[derive(Clone)]
enum FileInner {
    Uring(uring::fs::File),
    Sim(sim::fs::File),
}

macro_rules! on_file {
    ($file:expr, $operation:literal, $inner:ident => $call:expr) => {{
        let result = match &$file.inner {
            FileInner::Uring($inner) => $call.await,
            FileInner::Sim($inner) => $call.await,
        };
        result.map_err(|error| located($operation, &$file.path, error))
    }};
}

impl File {
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The number of the file's disk; 0 if it is unknown.
    pub(crate) fn device(&self) -> u64 {
        self.device
    }

    /// Writes the whole buffer at `position` and returns it. The write is submitted at once and
    /// owned by the backend, so dropping the future does not cancel it.
    ///
    /// If the file is direct and position or length is not a multiple of 4096.
    pub fn write_at(
        &self,
        buf: Buf,
        position: u64,
    ) -> impl Future<Output = io::Result<Buf>> + use<> {
        if self.direct {
            assert_eq!(
                position % BLOCK_BYTES as u64,
                0,
                "the position of a direct write must be a multiple of 4096"
            );
            assert_eq!(
                buf.len() % BLOCK_BYTES,
                0,
                "the length of a direct write must be a multiple of 4096"
            );
        }
        let response = match &self.inner {
            FileInner::Uring(file) => file.write_at(buf, position),
            FileInner::Sim(file) => file.write_at(buf, position),
        };
        let (path, pending) =
            (Rc::clone(&self.path), self.pending.begin(&self.path, Access::Write));
        let is_direct = self.direct;
        async move {
            match response.await {
                Ok(result) => {
                    pending.transferred(is_direct);
                    result.map_err(|error| located("write", &path, error))
                }
                // The shard has ended during the write. Its outcome is unknown, so this never
                // resolves.
                Err(_canceled) => std::future::pending().await,
            }
        }
    }

    /// Reads `len` bytes at `position`, with any alignment. Returns fewer only at the end of the
    /// file.
    pub async fn read_at(&self, position: u64, len: usize) -> io::Result<Bytes> {
        let pending = self.pending.begin(&self.path, Access::Read);
        let read = on_file!(self, "read", file => file.read_at(position, len));
        pending.transferred(self.direct);
        read
    }

    /// Reads like [`File::read_at`], but in steps. Before each step, `next` returns how many bytes
    /// it may read (whole blocks), and a value that is kept until the step is done, such as a
    /// permit. This lets readers take turns.
    pub async fn read_in_steps<T>(
        &self,
        position: u64,
        len: usize,
        next: impl AsyncFn() -> (usize, T),
    ) -> io::Result<Bytes> {
        let buf = Buf::allocate((position % BLOCK_BYTES as u64) as usize + len);
        self.read_steps_into(buf, position, len, next).await
    }

    pub(crate) async fn read_steps_into<T>(
        &self,
        mut buf: Buf,
        position: u64,
        len: usize,
        next: impl AsyncFn() -> (usize, T),
    ) -> io::Result<Bytes> {
        let skip = (position % BLOCK_BYTES as u64) as usize;
        let start = position - skip as u64;
        assert!(buf.is_empty() && buf.capacity() >= skip + len, "the buffer takes the whole read");
        while buf.len() < skip + len {
            let before = buf.len();
            let (step_bytes, held) = next().await;
            let whole = step_bytes > 0 && step_bytes.is_multiple_of(BLOCK_BYTES);
            assert!(whole, "a step of {step_bytes} bytes is not a multiple of 4096");
            let at = start + before as u64;
            let pending = self.pending.begin(&self.path, Access::Read);
            let read = match &self.inner {
                FileInner::Uring(file) => file.read_more(buf, at, step_bytes).await,
                FileInner::Sim(file) => file.read_more(buf, at, step_bytes).await,
            };
            pending.transferred(self.direct);
            drop(held);
            buf = read.map_err(|error| located("read", &self.path, error))?;
            // Direct reads begin at a block and end within one only at the end of the file.
            if buf.len() == before || !buf.len().is_multiple_of(BLOCK_BYTES) {
                break;
            }
        }
        let end = buf.len().min(skip + len);
        Ok(if end <= skip { Bytes::new() } else { buf.freeze().slice(skip..end) })
    }

    /// Makes all completed writes durable (fdatasync).
    ///
    /// Never repeat a failed sync: the kernel may have dropped the unwritten pages, and would
    /// report success.
    pub async fn sync(&self) -> io::Result<()> {
        let pending = self.pending.begin(&self.path, Access::Write);
        on_file!(self, "sync", file => file.sync()).inspect(|()| pending.synced())
    }

    pub async fn size(&self) -> io::Result<u64> {
        let _pending = self.pending.begin(&self.path, Access::Read);
        on_file!(self, "size", file => file.size())
    }

    /// Whether a directory still has a name for this file. Without one, its space is freed when it is
    /// closed.
    pub async fn is_named(&self) -> io::Result<bool> {
        let _pending = self.pending.begin(&self.path, Access::Read);
        on_file!(self, "examine", file => file.is_named())
    }

    /// Truncates the file, or extends it with zeros.
    pub async fn set_len(&self, len: u64) -> io::Result<()> {
        let _pending = self.pending.begin(&self.path, Access::Write);
        on_file!(self, "resize", file => file.set_len(len))
    }

    /// Reserves disk space for the first `len` bytes, so that writing them cannot fail for lack of
    /// space. Extends a shorter file with zeros. Fails with `Unsupported` on a file system that can
    /// only do this by writing.
    pub async fn allocate(&self, len: u64) -> io::Result<()> {
        let _pending = self.pending.begin(&self.path, Access::Write);
        on_file!(self, "allocate", file => file.allocate(len))
    }

    /// Ensures that overwriting the file needs no further disk space, as far as the file system can
    /// promise that. A copy of a file may be sparse, or share its blocks with the original.
    pub async fn reserve(&self) -> io::Result<()> {
        let _pending = self.pending.begin(&self.path, Access::Write);
        match on_file!(self, "allocate", file => file.reserve()) {
            Err(error) if error.kind() == io::ErrorKind::Unsupported => Ok(()),
            reserved => reserved,
        }
    }

    /// Closes this handle. Dropping the last clone closes the file as well.
    pub async fn close(self) -> io::Result<()> {
        drop(self);
        Ok(())
    }
}

/// The bytes of a file, see [`Dir::map`].
pub struct Mapped {
    inner: MappedInner,
}

enum MappedInner {
    Map(memmap2::Mmap),
    Heap(Bytes),
}

impl From<Vec<u8>> for Mapped {
    fn from(bytes: Vec<u8>) -> Mapped {
        Mapped { inner: MappedInner::Heap(bytes.into()) }
    }
}

impl Deref for Mapped {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match &self.inner {
            MappedInner::Map(map) => map,
            MappedInner::Heap(bytes) => bytes,
        }
    }
}
