//! Files and directories on io_uring.
//!
//! Files are opened, read, written and synced through the shard's own reactor. All other operations on
//! files and directories run on a plain thread of their disk, with the standard library.

use std::ffi::CString;
use std::fs;
use std::io::{self, Read as _, Write as _};
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use bytes::Bytes;

use super::disk_threads::{Descriptor, DiskThreads};
use super::Host;
use crate::buf::BLOCK_BYTES;
use crate::linux::file_call::FILE_MODE;
use crate::local::oneshot::Receiver;
use crate::pool::{PerDisk, Pool};
use crate::shard::Backend;
use crate::{Buf, DirEntry, FileOptions, Shard, Space};

/// Only the owner may use a new directory.
const DIR_MODE: u32 = 0o700;

fn host(shard: &Shard) -> &Host {
    match &shard.0.backend {
        Backend::Uring(host) => host,
        Backend::Sim(_) => unreachable!("this leaf belongs to io_uring"),
    }
}

fn disks(shard: &Shard) -> &DiskThreads {
    &host(shard).node.disks
}

async fn run<T: Send + 'static>(
    threads: &Pool,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    threads.run(work).await.map_err(io::Error::other)?
}

#[derive(Clone)]
pub(crate) struct Dir {
    shard: Shard,
    path: Rc<PathBuf>,
    device: u64,
}

impl Dir {
    pub(crate) fn device(&self) -> u64 {
        self.device
    }

    pub(crate) async fn io<T: Send + 'static>(
        &self,
        path: &Path,
        work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        self.on(&disks(&self.shard).calls, path, work).await
    }

    async fn on<T: Send + 'static>(
        &self,
        threads: &PerDisk,
        path: &Path,
        work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let path = path.to_owned();
        run(&threads.of(self.device), move || work(&path)).await
    }

    pub(crate) async fn open(shard: &Shard, path: &Path) -> io::Result<Dir> {
        Dir::find(shard, &disks(shard).lookups, path, |path| fs::read_dir(path).map(drop)).await
    }

    pub(crate) async fn create(shard: &Shard, path: &Path) -> io::Result<Dir> {
        Dir::find(shard, &disks(shard).calls, path, create_dir).await
    }

    /// Calls `prepare`, and then finds out which disk has the directory.
    async fn find(
        shard: &Shard,
        threads: &PerDisk,
        path: &Path,
        prepare: fn(&Path) -> io::Result<()>,
    ) -> io::Result<Dir> {
        let device = disks(shard).guess(path);
        let guessed = Dir { shard: shard.clone(), path: Rc::new(path.to_owned()), device };
        let find = move |path: &Path| prepare(path).and_then(|()| fs::metadata(path));
        let device = guessed.on(threads, path, find).await?.dev();
        if device != guessed.device {
            disks(shard).note(path, device);
        }
        Ok(Dir { device, ..guessed })
    }

    pub(crate) async fn file(
        &self,
        path: &Path,
        options: FileOptions,
        create: bool,
    ) -> io::Result<File> {
        let mut flags = match (options.read || !options.write, options.write) {
            (true, true) => libc::O_RDWR,
            (false, _) => libc::O_WRONLY,
            (true, false) => libc::O_RDONLY,
        };
        if options.dsync {
            flags |= libc::O_DSYNC;
        }
        let exclusive = if create { libc::O_CREAT | libc::O_EXCL } else { 0 };
        let direct = if options.direct { libc::O_DIRECT } else { 0 };
        let opened = match self.open_fd(path, flags | exclusive | direct).await {
            // The file system does not support direct I/O. The page cache works too, and syncs have
            // the same effect. Some kernels create the file before they report this error.
            Err(error) if options.direct && error.raw_os_error() == Some(libc::EINVAL) => {
                let create = if create { libc::O_CREAT } else { 0 };
                self.open_fd(path, flags | create).await.map(|fd| (fd, false))
            }
            opened => opened.map(|fd| (fd, options.direct)),
        };
        let (fd, direct) = opened?;
        let fd = Rc::new(Descriptor::new(fd, disks(&self.shard)));
        Ok(File { shard: self.shard.clone(), fd, direct })
    }

    async fn open_fd(&self, path: &Path, flags: i32) -> io::Result<OwnedFd> {
        let path = CString::new(path.as_os_str().as_bytes()).map_err(io::Error::other)?;
        match host(&self.shard).reactor().open(self.device, path, flags).await {
            Ok(opened) => opened,
            // The shard has ended during the operation. Its outcome is unknown, so this never
            // resolves.
            Err(_canceled) => std::future::pending().await,
        }
    }

    pub(crate) async fn open_subdir(&self, path: &Path) -> io::Result<Dir> {
        Dir::open(&self.shard, path).await
    }

    pub(crate) async fn create_subdir(&self, path: &Path) -> io::Result<Dir> {
        self.io(path, |path| fs::DirBuilder::new().mode(DIR_MODE).create(path)).await?;
        Ok(Dir { path: Rc::new(path.to_owned()), ..self.clone() })
    }

    pub(crate) async fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let to = to.to_owned();
        self.io(from, move |from| fs::rename(from, to)).await
    }

    pub(crate) async fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        let to = to.to_owned();
        self.io(from, move |from| fs::hard_link(from, to)).await
    }

    pub(crate) async fn unlink(&self, path: &Path) -> io::Result<()> {
        self.io(path, |path| fs::remove_file(path)).await
    }

    pub(crate) async fn remove_subdir_all(&self, path: &Path) -> io::Result<()> {
        self.io(path, |path| fs::remove_dir_all(path)).await
    }

    pub(crate) async fn list(&self) -> io::Result<Vec<DirEntry>> {
        self.io(&self.path, list).await
    }

    pub(crate) async fn sync(&self) -> io::Result<()> {
        self.io(&self.path, |path| fs::File::open(path)?.sync_all()).await
    }

    pub(crate) async fn read(&self, path: &Path) -> io::Result<Bytes> {
        self.io(path, |path| fs::read(path).map(Bytes::from)).await
    }

    /// All steps run in one job, because moving to another thread and back takes as long as one
    /// step.
    pub(crate) async fn replace(
        &self,
        path: &Path,
        temporary: &Path,
        content: &[u8],
    ) -> io::Result<()> {
        let (dir, temporary) = (self.path.to_path_buf(), temporary.to_owned());
        let content = content.to_vec();
        let replace = move |path: &Path| {
            let mut options = fs::OpenOptions::new();
            options.write(true).create(true).truncate(true).mode(FILE_MODE);
            let mut file = options.open(&temporary)?;
            file.write_all(&content)?;
            file.sync_all()?;
            fs::rename(&temporary, path)?;
            fs::File::open(dir)?.sync_all()
        };
        self.io(path, replace).await
    }

    pub(crate) async fn exists(&self, path: &Path) -> io::Result<bool> {
        self.on(&disks(&self.shard).lookups, path, |path| path.try_exists()).await
    }

    pub(crate) async fn space(&self) -> io::Result<Space> {
        self.on(&disks(&self.shard).measurements, &self.path, space).await
    }

    pub(crate) async fn map(&self, path: &Path) -> io::Result<memmap2::Mmap> {
        self.io(path, map).await
    }
}

/// Creates a directory and its missing parents, accessible only to this user. On return the entries
/// of all of them are durable, even of those that existed before: the process that created them may
/// have been killed before it synced them.
pub fn create_dir(path: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(DIR_MODE).create(path)?;
    // If the path contains a symbolic link, the parents of its target must be synced.
    let path = path.canonicalize()?;
    let mut below = fs::File::open(&path)?;
    for parent in path.ancestors().skip(1) {
        let dir = match fs::File::open(parent) {
            // A directory that this user may traverse but not read cannot be synced separately.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                return sync_file_system(&below);
            }
            opened => opened?,
        };
        if dir.metadata()?.dev() != below.metadata()?.dev() {
            // This is a mount point. The operator created its name.
            break;
        }
        dir.sync_all()?;
        below = dir;
    }
    Ok(())
}

fn sync_file_system(of: &fs::File) -> io::Result<()> {
    // SAFETY: no pointers; the descriptor is open.
    match unsafe { libc::syncfs(of.as_raw_fd()) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

fn list(path: &Path) -> io::Result<Vec<DirEntry>> {
    let mut entries = Vec::new();
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        let metadata = match entry.metadata() {
            Ok(metadata) => metadata,
            // The file was removed between the two calls.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => return Err(error),
        };
        let is_dir = metadata.is_dir();
        let name = entry.file_name().to_string_lossy().into_owned();
        entries.push(DirEntry { name, is_dir, len: if is_dir { 0 } else { metadata.len() } });
    }
    Ok(entries)
}

/// The size and the free space of a directory's file system. This blocks.
pub fn space(path: &Path) -> io::Result<Space> {
    let dir = fs::File::open(path)?;
    // SAFETY: all-zero is a valid value of this plain structure.
    let mut stat: libc::statvfs = unsafe { std::mem::zeroed() };
    // SAFETY: the descriptor is open and `stat` is valid for writes.
    if unsafe { libc::fstatvfs(dir.as_raw_fd(), &mut stat) } != 0 {
        return Err(io::Error::last_os_error());
    }
    let block = stat.f_frsize;
    Ok(Space { total_bytes: stat.f_blocks * block, available_bytes: stat.f_bavail * block })
}

/// Copies the file into anonymous memory. Reading a page that is mapped from the file would end the
/// process with SIGBUS if the disk has a bad sector there, or if the file has been truncated.
fn map(path: &Path) -> io::Result<memmap2::Mmap> {
    let mut file = fs::File::open(path)?;
    let len = usize::try_from(file.metadata()?.len()).map_err(io::Error::other)?;
    let mut map = memmap2::MmapMut::map_anon(len)?;
    file.read_exact(&mut map)?;
    map.make_read_only()
}

pub(super) fn status(fd: RawFd) -> io::Result<libc::stat> {
    // SAFETY: all-zero is a valid value of this plain structure.
    let mut stat: libc::stat = unsafe { std::mem::zeroed() };
    // SAFETY: the caller keeps the descriptor open, and `stat` is valid for writes. The inode is in
    // memory while the file is open, so this does not block.
    if unsafe { libc::fstat(fd, &mut stat) } != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(stat)
}

fn allocate(fd: RawFd, mode: libc::c_int, len: u64) -> io::Result<()> {
    let len = libc::off_t::try_from(len).map_err(io::Error::other)?;
    loop {
        // SAFETY: no pointers; the caller keeps the descriptor open.
        if unsafe { libc::fallocate(fd, mode, 0, len) } == 0 {
            return Ok(());
        }
        let error = io::Error::last_os_error();
        if error.kind() != io::ErrorKind::Interrupted {
            return Err(error);
        }
    }
}

#[derive(Clone)]
pub(crate) struct File {
    shard: Shard,
    fd: Rc<Descriptor>,
    /// Positions, lengths and memory are multiples of a block.
    direct: bool,
}

impl File {
    pub(crate) fn device(&self) -> u64 {
        self.fd.device
    }

    fn hold(&self) -> Rc<Descriptor> {
        Rc::clone(&self.fd)
    }

    pub(crate) fn write_at(&self, buf: Buf, position: u64) -> Receiver<io::Result<Buf>> {
        host(&self.shard).reactor().write(self.hold(), buf, position)
    }

    pub(crate) async fn read_at(&self, position: u64, len: usize) -> io::Result<Bytes> {
        let first = self.read_once(position, len).await?;
        if first.len() == len || first.is_empty() {
            return Ok(first);
        }
        // This is the end of the file, or a short read before it. The next read shows which.
        let mut whole = first.to_vec();
        while whole.len() < len {
            let at = position + whole.len() as u64;
            let next = self.read_once(at, len - whole.len()).await?;
            if next.is_empty() {
                break;
            }
            whole.extend_from_slice(&next);
        }
        if whole.len() == first.len() {
            return Ok(first);
        }
        Ok(Bytes::from(whole))
    }

    async fn read_once(&self, position: u64, len: usize) -> io::Result<Bytes> {
        if len == 0 {
            return Ok(Bytes::new());
        }
        let block = BLOCK_BYTES as u64;
        let skip = if self.direct { (position % block) as usize } else { 0 };
        let target = Buf::allocate(skip + len);
        let read = self.read_more(target, position - skip as u64, usize::MAX).await?;
        let end = read.len().min(skip + len);
        Ok(if end <= skip { Bytes::new() } else { read.freeze().slice(skip..end) })
    }

    /// Reads once, at most `most` bytes, and appends them to `buf`.
    pub(crate) async fn read_more(&self, buf: Buf, position: u64, most: usize) -> io::Result<Buf> {
        match host(&self.shard).reactor().read(self.hold(), buf, position, most).await {
            Ok(read) => read,
            // The shard has ended during the read.
            Err(_canceled) => std::future::pending().await,
        }
    }

    pub(crate) async fn sync(&self) -> io::Result<()> {
        match host(&self.shard).reactor().sync(self.hold()).await {
            Ok(result) => result,
            // The shard has ended during the sync. Its outcome is unknown, so this never resolves.
            Err(_canceled) => std::future::pending().await,
        }
    }

    pub(crate) async fn size(&self) -> io::Result<u64> {
        Ok(self.status()?.st_size as u64)
    }

    pub(crate) async fn is_named(&self) -> io::Result<bool> {
        Ok(self.status()?.st_nlink > 0)
    }

    fn status(&self) -> io::Result<libc::stat> {
        status(self.fd.as_raw_fd())
    }

    pub(crate) async fn set_len(&self, len: u64) -> io::Result<()> {
        let copy = self.fd.fd().try_clone()?;
        run(&self.fd.threads, move || fs::File::from(copy).set_len(len)).await
    }

    pub(crate) async fn allocate(&self, len: u64) -> io::Result<()> {
        let copy = self.fd.fd().try_clone()?;
        run(&self.fd.threads, move || allocate(copy.as_raw_fd(), 0, len)).await
    }

    pub(crate) async fn reserve(&self) -> io::Result<()> {
        let copy = self.fd.fd().try_clone()?;
        let status = self.status()?;
        let len = status.st_size as u64;
        let is_sparse = status.st_blocks as u64 * 512 < len;
        let reserve = move || {
            // On a full disk, XFS refuses both calls even if nothing is missing. So only the
            // result for a sparse file counts. Most other file systems lack the first call.
            let _ = allocate(copy.as_raw_fd(), libc::FALLOC_FL_UNSHARE_RANGE, len);
            if is_sparse {
                allocate(copy.as_raw_fd(), 0, len)
            } else {
                Ok(())
            }
        };
        run(&self.fd.threads, reserve).await
    }
}
