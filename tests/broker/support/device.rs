//! A simulated block device for tests of the real binary: its power can be cut, it can delay a write,
//! and it can have bad sectors. Needs root.
//!
//! It is a loop device on the only file of a FUSE file system, which a thread of this process serves.
//! So io_uring, the file system and the block layer are real, and this file sees every write and flush.
//! Fault model, as in `rt/src/sim/disk.rs`: a write is durable after a later flush. At a power cut every
//! other write survives completely, partly (in sectors of 512 bytes) or not at all. `tests/disks.sh`
//! removes what a killed test leaves behind.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{self, JoinHandle};

use super::eventually;

const SECTOR_BYTES: usize = 512;
/// The longest write that the kernel may send.
const WRITE_MAX_BYTES: u32 = 1 << 20;

/// A device with a mounted file system. Dropping it removes both.
pub struct Device {
    directory: tempfile::TempDir,
    state: Arc<Mutex<State>>,
    server: Option<JoinHandle<()>>,
    loop_device: Option<String>,
}

impl Device {
    /// Creates a device of this size and mounts a new file system of this kind (`ext4` or `xfs`).
    pub fn new(parent: &Path, kind: &str, bytes: usize) -> Device {
        let directory = tempfile::Builder::new().prefix("device-").tempdir_in(parent).unwrap();
        let (image, disk) = (directory.path().join("image"), directory.path().join("disk"));
        File::create(&image).unwrap();
        fs::create_dir(&disk).unwrap();
        let fuse = File::options().read(true).write(true).open("/dev/fuse").unwrap();
        let options = "fd=0,rootmode=100600,user_id=0,group_id=0";
        let mut mount = Command::new("mount");
        mount.args(["-i", "-t", "fuse", "-o", options, "chronik-test"]).arg(&image);
        done(mount.stdin(Stdio::from(fuse.try_clone().unwrap())));
        let state = Arc::new(Mutex::new(State::new(fuse.try_clone().unwrap(), bytes)));
        let served = state.clone();
        let server = Some(thread::spawn(move || serve(fuse, &served)));
        let mut device = Device { directory, state, server, loop_device: None };
        done(Command::new(format!("mkfs.{kind}")).arg("-q").arg(&image));
        device.mount();
        device
    }

    /// Where the file system is mounted.
    pub fn disk(&self) -> PathBuf {
        self.directory.path().join("disk")
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    fn mount(&mut self) {
        let image = self.directory.path().join("image");
        let mut attach = Command::new("losetup");
        attach.args(["--direct-io=on", "--find", "--show"]).arg(image);
        let attached = attach.output().unwrap();
        assert!(attached.status.success(), "{}", String::from_utf8_lossy(&attached.stderr));
        let name = String::from_utf8(attached.stdout).unwrap().trim().to_owned();
        self.loop_device = Some(name.clone());
        done(Command::new("mount").arg(name).arg(self.disk()));
    }

    fn unmount(&mut self) {
        let Some(name) = self.loop_device.take() else { return };
        // Operations of a killed process may still be in flight.
        unmount(&self.disk());
        done(Command::new("losetup").args(["--detach", &name]));
    }

    /// From now on every operation fails.
    pub fn cut_power(&self) {
        self.state().powered = false;
    }

    /// Mounts the device again. `seed` decides which unflushed writes have survived. No process may use
    /// the file system.
    pub fn restore_power(&mut self, seed: u64) {
        self.unmount();
        self.state().restart(seed);
        self.mount();
    }

    /// Delays the next write that begins with these bytes until [`Device::let_go`].
    pub fn hold_a_write(&self, magic: &'static [u8]) {
        self.state().hold = Some(magic);
    }

    /// Whether a write is being delayed.
    pub fn holds(&self) -> bool {
        self.state().held.is_some()
    }

    /// Executes the delayed write.
    pub fn let_go(&self) {
        let mut state = self.state();
        if let Some((unique, write)) = state.held.take() {
            state.write(unique, write);
        }
    }

    /// From now on reads of blocks that begin with these bytes fail.
    pub fn spoil(&self, magic: &'static [u8]) {
        self.state().unreadable = Some(magic);
    }

    /// Drops the cached pages of the file system.
    pub fn forget_pages(&mut self) {
        self.unmount();
        self.mount();
    }
}

impl Drop for Device {
    fn drop(&mut self) {
        self.let_go();
        self.unmount();
        // The kernel detaches the loop device only when nobody uses it any more.
        unmount(&self.directory.path().join("image"));
        self.server.take().map(JoinHandle::join);
    }
}

fn done(command: &mut Command) {
    assert!(command.status().unwrap().success(), "{command:?} failed");
}

/// As soon as nobody uses it.
fn unmount(place: &Path) {
    let what = format!("{} is unmounted", place.display());
    eventually(&what, || {
        Command::new("umount").arg(place).stderr(Stdio::null()).status().unwrap().success()
    });
}

struct Extent {
    start: usize,
    bytes: Vec<u8>,
}

struct State {
    fuse: File,
    /// The content as it is read.
    image: Vec<u8>,
    /// The writes since the last flush, oldest first, each with the bytes that it replaced.
    unflushed: Vec<(Extent, Vec<u8>)>,
    powered: bool,
    hold: Option<&'static [u8]>,
    held: Option<(u64, Extent)>,
    unreadable: Option<&'static [u8]>,
}

impl State {
    fn new(fuse: File, bytes: usize) -> State {
        State {
            fuse,
            image: vec![0; bytes],
            unflushed: Vec::new(),
            powered: true,
            hold: None,
            held: None,
            unreadable: None,
        }
    }

    fn restart(&mut self, seed: u64) {
        let mut random = seed.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mut below = |below: u64| {
            random = random.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
            (random >> 33) % below
        };
        let unflushed = std::mem::take(&mut self.unflushed);
        for (write, replaced) in unflushed.iter().rev() {
            self.put(write.start, replaced);
        }
        for (write, _) in unflushed {
            let fate = below(3);
            for (number, sector) in write.bytes.chunks(SECTOR_BYTES).enumerate() {
                if fate == 0 || (fate == 1 && below(2) == 0) {
                    self.put(write.start + number * SECTOR_BYTES, sector);
                }
            }
        }
        self.powered = true;
    }

    /// Returns the replaced bytes.
    fn put(&mut self, start: usize, bytes: &[u8]) -> Vec<u8> {
        let place = &mut self.image[start..start + bytes.len()];
        let replaced = place.to_vec();
        place.copy_from_slice(bytes);
        replaced
    }

    fn write(&mut self, unique: u64, write: Extent) {
        if !self.powered {
            return self.respond(unique, Err(EIO));
        }
        let length = write.bytes.len() as u64;
        let replaced = self.put(write.start, &write.bytes);
        self.unflushed.push((write, replaced));
        self.respond(unique, Ok(&length.to_le_bytes()));
    }

    fn flush(&mut self) -> Result<(), i32> {
        if !self.powered {
            return Err(EIO);
        }
        self.unflushed.clear();
        Ok(())
    }

    fn read(&self, start: usize, length: usize) -> Result<&[u8], i32> {
        let found =
            &self.image[start.min(self.image.len())..(start + length).min(self.image.len())];
        let is_bad = |magic: &[u8]| found.chunks(4096).any(|block| block.starts_with(magic));
        match self.powered && !self.unreadable.is_some_and(is_bad) {
            true => Ok(found),
            false => Err(EIO),
        }
    }

    /// `struct fuse_out_header`, and what follows it.
    fn respond(&self, unique: u64, response: Result<&[u8], i32>) {
        let (error, body) = match response {
            Ok(body) => (0, body),
            Err(code) => (-code, &[][..]),
        };
        let mut message = ((16 + body.len()) as u32).to_le_bytes().to_vec();
        message.extend_from_slice(&error.to_le_bytes());
        message.extend_from_slice(&unique.to_le_bytes());
        message.extend_from_slice(body);
        // Fails if the file system has been unmounted.
        let _ = (&self.fuse).write_all(&message);
    }

    /// `struct fuse_attr_out` of the only file.
    fn attributes(&self) -> Vec<u8> {
        let (valid_s, size) = (3600_u64, self.image.len() as u64);
        let mut out = [valid_s, 0, 1, size, size / 512, 0, 0, 0].map(u64::to_le_bytes).concat();
        let (mode, links) = (0o100600_u32, 1);
        out.extend([0, 0, 0, mode, links, 0, 0, 0, 4096, 0].map(u32::to_le_bytes).concat());
        out
    }
}

const EIO: i32 = 5;
const ENOSYS: i32 = 38;
const ENODEV: i32 = 19;

/// Numbers of `enum fuse_opcode`.
mod opcode {
    pub const FORGET: u32 = 2;
    pub const GETATTR: u32 = 3;
    pub const OPEN: u32 = 14;
    pub const READ: u32 = 15;
    pub const WRITE: u32 = 16;
    pub const RELEASE: u32 = 18;
    pub const FSYNC: u32 = 20;
    pub const FLUSH: u32 = 25;
    pub const INIT: u32 = 26;
    pub const INTERRUPT: u32 = 36;
    pub const DESTROY: u32 = 38;
}

/// Responds to the kernel until the file is unmounted.
fn serve(mut fuse: File, state: &Mutex<State>) {
    let mut buffer = vec![0; WRITE_MAX_BYTES as usize + 4096];
    loop {
        match fuse.read(&mut buffer) {
            Ok(length) => handle(&buffer[..length], &mut state.lock().unwrap()),
            Err(error) if error.raw_os_error() == Some(ENODEV) => return,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => panic!("/dev/fuse: {error}"),
        }
    }
}

/// One request: `struct fuse_in_header` of 40 bytes, and its arguments.
fn handle(request: &[u8], state: &mut State) {
    let u32_at = |at: usize| u32::from_le_bytes(request[at..at + 4].try_into().unwrap());
    let u64_at = |at: usize| u64::from_le_bytes(request[at..at + 8].try_into().unwrap());
    let (operation, unique) = (u32_at(4), u64_at(8));
    // Of reads and writes: after the file's handle.
    let extent = || (u64_at(48) as usize, u32_at(56) as usize);
    match operation {
        opcode::INIT => state.respond(unique, Ok(&greeting())),
        opcode::GETATTR => state.respond(unique, Ok(&state.attributes())),
        opcode::OPEN => {
            // FOPEN_DIRECT_IO and FOPEN_PARALLEL_DIRECT_WRITES: no page cache in between.
            let flags = 1_u64 | 1 << 6;
            state.respond(unique, Ok(&[1_u64.to_le_bytes(), flags.to_le_bytes()].concat()));
        }
        opcode::READ => {
            let (start, length) = extent();
            state.respond(unique, state.read(start, length));
        }
        opcode::WRITE => {
            let (start, length) = extent();
            let write = Extent { start, bytes: request[80..80 + length].to_vec() };
            if state.hold.take_if(|magic| write.bytes.starts_with(magic)).is_some() {
                state.held = Some((unique, write));
            } else {
                state.write(unique, write);
            }
        }
        opcode::FSYNC => {
            let flushed = state.flush();
            state.respond(unique, flushed.map(|()| &[][..]));
        }
        opcode::FLUSH | opcode::RELEASE | opcode::DESTROY => state.respond(unique, Ok(&[])),
        opcode::FORGET | opcode::INTERRUPT => {}
        _ => state.respond(unique, Err(ENOSYS)),
    }
}

/// `struct fuse_init_out` of version 7.31: asynchronous reads and direct writes, of up to 256 pages.
fn greeting() -> Vec<u8> {
    let (version, minor, read_ahead) = (7_u32, 31, WRITE_MAX_BYTES);
    let flags: u32 = 1 | 1 << 5 | 1 << 15 | 1 << 22;
    let (background, congestion) = (64_u32, 48_u32);
    let pages = WRITE_MAX_BYTES / 4096;
    let words = [version, minor, read_ahead, flags, background | congestion << 16];
    let rest = [WRITE_MAX_BYTES, 1, pages, 0, 0, 0, 0, 0, 0, 0, 0];
    words.iter().chain(&rest).flat_map(|word| word.to_le_bytes()).collect()
}
