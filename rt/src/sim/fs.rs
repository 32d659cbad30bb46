//! Files and directories of a simulated shard: adds latency, errors and crash points to the
//! simulated disk.

use std::future::Future;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use bytes::Bytes;

use super::disk::{Code, Disk, Open, Outcome, WriteFailure};
use super::host::{Cost, Host};
use super::state::{Event, State};
use super::volume::Device;
use super::{DiskState, NodeId, Operation, Removal};
use crate::local::oneshot::{oneshot, Receiver};
use crate::{Buf, DirEntry, FileOptions, Space};

fn error(code: Code) -> io::Error {
    io::Error::from_raw_os_error(code)
}

#[derive(Clone)]
pub(crate) struct Dir {
    host: Host,
    device: Device,
    inode: u64,
}

impl Dir {
    pub(crate) fn device(&self) -> u64 {
        self.device.number as u64
    }

    pub(crate) async fn open(host: &Host, path: &Path) -> io::Result<Dir> {
        let (device, path) = (device_of(host, path), path.to_owned());
        let inode =
            disk(host, device, move |disk| disk.find(&path).and_then(|i| disk.list(i).map(|_| i)));
        Ok(Dir { host: host.clone(), device, inode: inode.await? })
    }

    pub(crate) async fn create(host: &Host, path: &Path) -> io::Result<Dir> {
        let (device, path) = (device_of(host, path), path.to_owned());
        let inode = change(host, device, move |disk| disk.create_dir_all(&path)).await?;
        Ok(Dir { host: host.clone(), device, inode })
    }

    pub(crate) async fn file(
        &self,
        name: &str,
        options: FileOptions,
        create: bool,
    ) -> io::Result<File> {
        let (dir, name) = (self.inode, name.to_owned());
        let open = if create {
            change(&self.host, self.device, move |disk| disk.create_file(dir, &name)).await?
        } else {
            disk(&self.host, self.device, move |disk| disk.open_file(dir, &name)).await?
        };
        Ok(File { host: self.host.clone(), device: self.device, open, options })
    }

    pub(crate) async fn open_subdir(&self, name: &str) -> io::Result<Dir> {
        let (dir, name) = (self.inode, name.to_owned());
        let inode = disk(&self.host, self.device, move |disk| disk.open_dir(dir, &name)).await?;
        Ok(Dir { inode, ..self.clone() })
    }

    pub(crate) async fn create_subdir(&self, name: &str) -> io::Result<Dir> {
        let (dir, name) = (self.inode, name.to_owned());
        let inode =
            change(&self.host, self.device, move |disk| disk.create_dir(dir, &name)).await?;
        Ok(Dir { inode, ..self.clone() })
    }

    pub(crate) async fn rename(&self, from: &str, target: &Dir, to: &str) -> io::Result<()> {
        let (dir, target) = (self.inode, self.on_same_disk(target)?);
        let (from, to) = (from.to_owned(), to.to_owned());
        let replaced = Doomed::Entry(target, to.clone());
        let rename = move |disk: &mut Disk| disk.rename(dir, &from, target, &to);
        remove(&self.host, self.device, Some(replaced), rename).await
    }

    pub(crate) async fn link(&self, name: &str, target: &Dir, to: &str) -> io::Result<()> {
        let (dir, target) = (self.inode, self.on_same_disk(target)?);
        let (name, to) = (name.to_owned(), to.to_owned());
        change(&self.host, self.device, move |disk| disk.link(dir, &name, target, &to)).await
    }

    fn on_same_disk(&self, target: &Dir) -> io::Result<u64> {
        let is_same = self.device.number == target.device.number;
        is_same.then_some(target.inode).ok_or_else(|| error(libc::EXDEV))
    }

    pub(crate) async fn unlink(&self, name: &str) -> io::Result<()> {
        let (dir, name) = (self.inode, name.to_owned());
        let doomed = Some(Doomed::Entry(dir, name.clone()));
        remove(&self.host, self.device, doomed, move |disk| disk.unlink(dir, &name)).await
    }

    pub(crate) async fn remove_subdir_all(&self, name: &str) -> io::Result<()> {
        let (dir, name) = (self.inode, name.to_owned());
        let doomed = Some(Doomed::Entry(dir, name.clone()));
        remove(&self.host, self.device, doomed, move |disk| disk.remove_dir_all(dir, &name)).await
    }

    pub(crate) async fn list(&self) -> io::Result<Vec<DirEntry>> {
        let dir = self.inode;
        disk(&self.host, self.device, move |disk| disk.list(dir)).await
    }

    pub(crate) async fn sync(&self) -> io::Result<()> {
        let (dir, device) = (self.inode, self.device);
        begin(&self.host);
        let done = self.host.submit((device, true), Cost::Sync, move |state| {
            state.disk_step(device.node);
            match sync_error(state, device) {
                Some(code) => Err(code),
                None => state.volume(device).disk.sync_dir(dir),
            }
        });
        done.await
    }

    pub(crate) async fn read(&self, name: &str) -> io::Result<Bytes> {
        let file = self.file(name, FileOptions::READ, false).await?;
        let len = file.size().await?;
        file.read_at(0, len as usize).await
    }

    /// Removes an old temporary file first.
    pub(crate) async fn replace(
        &self,
        name: &str,
        temporary: &str,
        content: &[u8],
    ) -> io::Result<()> {
        let (dir, new, content) = (self.inode, temporary.to_owned(), content.to_vec());
        let open = change(&self.host, self.device, move |disk| {
            if disk.lookup(dir, &new).is_ok() {
                disk.unlink(dir, &new)?;
            }
            let open = disk.create_file(dir, &new)?;
            disk.write_now(open.inode, 0, &content)?;
            Ok(open)
        });
        let open = open.await?;
        File { host: self.host.clone(), device: self.device, open, options: FileOptions::READ }
            .sync()
            .await?;
        self.rename(temporary, self, name).await?;
        self.sync().await
    }

    pub(crate) async fn exists(&self, name: &str) -> io::Result<bool> {
        let (dir, name) = (self.inode, name.to_owned());
        disk(&self.host, self.device, move |disk| Ok(disk.lookup(dir, &name).is_ok())).await
    }

    pub(crate) async fn space(&self) -> io::Result<Space> {
        disk(&self.host, self.device, |disk| Ok(disk.space())).await
    }
}

#[derive(Clone)]
pub(crate) struct File {
    host: Host,
    device: Device,
    open: Rc<Open>,
    options: FileOptions,
}

impl File {
    pub(crate) fn device(&self) -> u64 {
        self.device.number as u64
    }

    pub(crate) fn write_at(&self, buf: Buf, position: u64) -> Receiver<io::Result<Buf>> {
        let (sender, receiver) = oneshot();
        if !self.host.is_alive() {
            return receiver;
        }
        if !self.options.write {
            // The receiver exists, because it is returned below.
            let _ = sender.send(Err(error(libc::EBADF)));
            return receiver;
        }
        let (node, dsync, inode) = (self.host.node(), self.options.dsync, self.open.inode);
        let device = self.device;
        let mut state = self.host.simulation().state.borrow_mut();
        let state = &mut *state;
        state.trace.add(&[5, node as u64, inode, position]);
        state.trace.add_bytes(&buf);
        let bytes = buf.len() as u64;
        state.nodes[node].written_bytes += bytes;
        self.host.note_transfer(bytes);
        let is_unwritten = state.volume(device).disk.take_unwritten(inode, position + bytes);
        let cost = Cost::Write(Operation { bytes, is_durable: dsync, is_unwritten });
        let at = state.finish_time(device, cost, self.host.simulation().now.get());
        let id = state.volume(device).disk.start_write(inode, position, buf, dsync);
        state.disk_step(node);
        let act = Box::new(move |state: &mut State, now| {
            state.trace.add(&[6, node as u64, id, now]);
            let failure = write_error(state, device).map(WriteFailure::Write);
            let sync_fails = |state: &mut State| sync_error(state, device).map(WriteFailure::Sync);
            let failure = failure.or_else(|| dsync.then(|| sync_fails(state)).flatten());
            let disk = &mut state.nodes[node].volumes[device.number].disk;
            let result = disk.finish_write(id, failure, &mut state.rng);
            state.disk_step(node);
            // The result is dropped if the caller no longer waits.
            let _ = sender.send(result.map_err(error));
        });
        state.complete_at(at, (device, true), Event { owner: self.host.owner(), act });
        receiver
    }

    pub(crate) async fn read_at(&self, position: u64, len: usize) -> io::Result<Bytes> {
        let (open, device) = (Rc::clone(&self.open), self.device);
        let done =
            self.host.submit((device, false), Cost::Read { bytes: len as u64 }, move |state| {
                let faults = &mut state.volume(device).faults;
                let chance = faults.read_error_per_million;
                if let Some(code) = faults.fail_next_read.take() {
                    return Err(code);
                }
                if chance > 0 && state.rng.u32(..1_000_000) < chance {
                    return Err(libc::EIO);
                }
                let bytes = state.volume(device).disk.read(open.inode, position, len)?;
                let skipped = position as usize % crate::BLOCK_BYTES;
                let blocks = (skipped + bytes.len()).next_multiple_of(crate::BLOCK_BYTES);
                state.nodes[device.node].read_bytes += blocks as u64;
                Ok(bytes)
            });
        done.await.map(Bytes::from)
    }

    /// Reads once, at most `most` bytes, and appends them to `buf`.
    pub(crate) async fn read_more(
        &self,
        mut buf: Buf,
        position: u64,
        most: usize,
    ) -> io::Result<Buf> {
        let space = buf.capacity() - buf.len();
        buf.extend_from_slice(&self.read_at(position, most.min(space)).await?);
        Ok(buf)
    }

    pub(crate) async fn sync(&self) -> io::Result<()> {
        let (open, device) = (Rc::clone(&self.open), self.device);
        begin(&self.host);
        let mark =
            self.host.simulation().state.borrow_mut().volume(device).disk.sync_mark(open.inode);
        let done = self.host.submit((device, true), Cost::Sync, move |state| {
            let failure = sync_error(state, device);
            let disk = &mut state.nodes[device.node].volumes[device.number].disk;
            let result = disk.finish_sync(open.inode, mark, failure, &mut state.rng);
            state.disk_step(device.node);
            result
        });
        done.await
    }

    pub(crate) async fn size(&self) -> io::Result<u64> {
        let open = Rc::clone(&self.open);
        disk(&self.host, self.device, move |disk| disk.size(open.inode)).await
    }

    pub(crate) async fn is_named(&self) -> io::Result<bool> {
        let open = Rc::clone(&self.open);
        disk(&self.host, self.device, move |disk| Ok(disk.is_named(open.inode))).await
    }

    pub(crate) async fn set_len(&self, len: u64) -> io::Result<()> {
        let open = Rc::clone(&self.open);
        let doomed = Some(Doomed::Tail(open.inode, len));
        remove(&self.host, self.device, doomed, move |disk| disk.set_len(open.inode, len)).await
    }

    pub(crate) async fn allocate(&self, len: u64) -> io::Result<()> {
        let open = Rc::clone(&self.open);
        change(&self.host, self.device, move |disk| disk.allocate(open.inode, len)).await
    }

    pub(crate) async fn reserve(&self) -> io::Result<()> {
        let inode = self.open.inode;
        let sparse =
            self.host.simulation().state.borrow_mut().volume(self.device).disk.sparse_len(inode);
        match sparse {
            Some(len) => self.allocate(len).await,
            None => Ok(()),
        }
    }
}

fn device_of(host: &Host, path: &Path) -> Device {
    host.device(host.simulation().state.borrow().nodes[host.node()].volume_of(path))
}

/// Runs an operation that changes nothing.
fn disk<T: 'static>(
    host: &Host,
    device: Device,
    act: impl FnOnce(&mut Disk) -> Outcome<T> + 'static,
) -> impl Future<Output = io::Result<T>> {
    host.submit((device, false), Cost::Metadata, move |state| act(&mut state.volume(device).disk))
}

/// Runs an operation that changes a directory or a length, and destroys no bytes.
fn change<T: 'static>(
    host: &Host,
    device: Device,
    act: impl FnOnce(&mut Disk) -> Outcome<T> + 'static,
) -> impl Future<Output = io::Result<T>> {
    remove(host, device, None, act)
}

/// The bytes that an operation destroys.
enum Doomed {
    /// The file of this name in a directory, or all files below that name.
    Entry(u64, String),
    /// A file from this position on.
    Tail(u64, u64),
}

/// Runs an operation that changes a directory or a length, and reports the watched bytes that it
/// destroys.
fn remove<T: 'static>(
    host: &Host,
    device: Device,
    doomed: Option<Doomed>,
    act: impl FnOnce(&mut Disk) -> Outcome<T> + 'static,
) -> impl Future<Output = io::Result<T>> {
    begin(host);
    host.submit((device, true), Cost::Metadata, move |state| {
        let removals = doomed.and_then(|doomed| removals(state, device, doomed));
        let result = match write_error(state, device) {
            Some(code) => Err(code),
            None => act(&mut state.volume(device).disk),
        };
        state.removals.extend(removals.filter(|_| result.is_ok()).into_iter().flatten());
        state.disk_step(device.node);
        result
    })
}

fn removals(state: &mut State, device: Device, doomed: Doomed) -> Option<Vec<Removal>> {
    let (extension, disk) = (state.watched?, &state.volume(device).disk);
    let (top, position) = match doomed {
        Doomed::Entry(dir, name) => (disk.lookup(dir, &name).ok()?, 0),
        Doomed::Tail(inode, position) => (inode, position),
    };
    let removal = |(path, inode): (PathBuf, u64)| {
        let bytes =
            path.extension().filter(|it| *it == extension).and_then(|_| disk.salvage(inode));
        let bytes = bytes?.get(position as usize..).filter(|it| !it.is_empty())?.to_vec();
        Some(Removal { node: NodeId(device.node as u16), path, bytes })
    };
    Some(disk.files_below(top).into_iter().filter_map(removal).collect())
}

/// Counts the beginning of an operation. A crash may be planned for it.
fn begin(host: &Host) {
    if host.is_alive() {
        host.simulation().state.borrow_mut().disk_step(host.node());
    }
}

fn write_error(state: &mut State, device: Device) -> Option<Code> {
    if state.volume(device).state == DiskState::Failed {
        return Some(libc::EIO);
    }
    let faults = &mut state.volume(device).faults;
    let chance = faults.write_error_per_million;
    let once = faults.fail_next_write.take();
    once.or_else(|| (chance > 0 && state.rng.u32(..1_000_000) < chance).then_some(libc::EIO))
}

fn sync_error(state: &mut State, device: Device) -> Option<Code> {
    let faults = &mut state.volume(device).faults;
    let chance = faults.sync_error_per_million;
    let once = faults.fail_next_sync.take();
    once.or_else(|| (chance > 0 && state.rng.u32(..1_000_000) < chance).then_some(libc::EIO))
}
