//! The real binary under test: started on a port of its own with a data directory of its own, watched,
//! killed, restarted, and always cleaned up.
//!
//! Everything is bounded in time. A test that fails prints the broker's log.

pub mod confined;
pub mod device;
pub mod http;
pub mod length;
pub mod memory;
pub mod ports;
pub mod wire;

use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::sync::mpsc::{channel, Receiver, Sender};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{kill_process, Pid, Signal};

/// The longest wait for anything that must happen. A machine that also compiles and writes gigabytes may need
/// seconds for each sync, and for the turn of each process. No test judges speed.
pub const TIMEOUT: Duration = Duration::from_secs(120);

/// A command of the binary, in an environment without options. `CHRONIK_TEST_SERVER` names
/// another build of it.
pub fn chronik() -> Command {
    let other = std::env::var("CHRONIK_TEST_SERVER");
    command_of(Path::new(other.as_deref().unwrap_or(env!("CARGO_BIN_EXE_chronik-server"))))
}

/// The same of any release's binary, or of a program that starts one.
pub fn command_of(program: &Path) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os() {
        if ["CHRONIK_", "KAFKA_"].iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            command.env_remove(name);
        }
    }
    command.env_remove("RUST_LOG").env_remove("INVOCATION_ID").stdin(Stdio::null());
    command
}

/// Runs the binary to its end.
pub fn run(arguments: &[&str]) -> Output {
    output(chronik().args(arguments))
}

/// Runs a command to its end.
pub fn output(command: &mut Command) -> Output {
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let (mut stdout, mut stderr) = (child.stdout.take().unwrap(), child.stderr.take().unwrap());
    let errors = thread::spawn(move || {
        let mut text = Vec::new();
        stderr.read_to_end(&mut text).map(|_| text)
    });
    let printed = thread::spawn(move || {
        let mut text = Vec::new();
        stdout.read_to_end(&mut text).map(|_| text)
    });
    let status = wait(&mut child).unwrap_or_else(|| {
        let _ = child.kill();
        panic!("the command did not end within {TIMEOUT:?}");
    });
    let (stdout, stderr) = (printed.join().unwrap().unwrap(), errors.join().unwrap().unwrap());
    Output { status, stdout, stderr }
}

fn wait(child: &mut Child) -> Option<ExitStatus> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(status) = child.try_wait().unwrap() {
            return Some(status);
        }
        if Instant::now() >= deadline {
            return None;
        }
        thread::sleep(Duration::from_millis(5));
    }
}

/// Waits until something holds.
pub fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !holds() {
        assert!(Instant::now() < deadline, "not within {TIMEOUT:?}: {what}");
        thread::sleep(Duration::from_millis(10));
    }
}

/// Changes the command of a broker before each start, as the host that runs it would.
pub type Host = Box<dyn Fn(&mut Command) + Send + Sync>;

/// The host that runs this binary instead of the one under test.
pub fn running(program: &Path) -> Host {
    let program = program.to_owned();
    Box::new(move |command| {
        *command = command_of(&program);
        command.arg("standalone");
    })
}

/// A running broker. Dropping it kills the process and removes the directory.
pub struct Broker {
    child: Child,
    /// Gets the port once this process is ready.
    heard: Receiver<u16>,
    directory: tempfile::TempDir,
    host: Host,
    arguments: Vec<String>,
    port: u16,
    lines: Arc<Mutex<Vec<String>>>,
}

impl Broker {
    /// Starts a broker in a new directory, with a small log so that tests are quick.
    pub fn start() -> Broker {
        Broker::start_with(&[])
    }

    /// As [`Broker::start`], with further flags of `standalone`.
    pub fn start_with(arguments: &[&str]) -> Broker {
        Broker::start_in(&std::env::temp_dir(), arguments)
    }

    /// As [`Broker::start_with`], with a command that `host` has changed. If that names a
    /// configuration file in `CHRONIK_CONFIG`, no flag names the data directory.
    pub fn start_on(
        host: impl Fn(&mut Command) + Send + Sync + 'static,
        arguments: &[&str],
    ) -> Broker {
        let mut broker = Broker::begin(Box::new(host), &std::env::temp_dir(), arguments);
        broker.wait_until_ready();
        broker
    }

    /// As [`Broker::start_with`], with its directory in this one.
    pub fn start_in(parent: &Path, arguments: &[&str]) -> Broker {
        let mut broker = Broker::begin_in(parent, arguments);
        broker.wait_until_ready();
        broker
    }

    /// As [`Broker::start_in`], without waiting until it is ready: a member of a cluster may need others
    /// for that.
    pub fn begin_in(parent: &Path, arguments: &[&str]) -> Broker {
        Broker::begin(Box::new(|_| {}), parent, arguments)
    }

    pub fn begin(host: Host, parent: &Path, arguments: &[&str]) -> Broker {
        let directory =
            tempfile::Builder::new().prefix("chronik-test-").tempdir_in(parent).unwrap();
        Broker::begin_at(host, directory, arguments)
    }

    /// As [`Broker::begin`], with the data directory `data` in this directory.
    pub fn begin_at(host: Host, directory: tempfile::TempDir, arguments: &[&str]) -> Broker {
        let arguments: Vec<_> = arguments.iter().map(|argument| argument.to_string()).collect();
        let lines = Arc::new(Mutex::new(Vec::new()));
        let port = ports::reserve();
        let (child, heard) = spawn(&host, directory.path(), port, &arguments, &lines);
        Broker { child, heard, directory, host, arguments, port, lines }
    }

    /// Waits until the process that was begun serves clients.
    pub fn wait_until_ready(&mut self) {
        match self.heard.recv_timeout(TIMEOUT) {
            Ok(port) => self.port = port,
            Err(_) => {
                let _ = self.child.kill();
                let status = self.child.wait();
                panic!("the broker was not ready within {TIMEOUT:?} ({status:?})");
            }
        }
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    /// What a client is given as `bootstrap.servers`.
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    pub fn data_dir(&self) -> PathBuf {
        data_dir(self.directory.path())
    }

    pub fn process(&self) -> u32 {
        self.child.id()
    }

    /// Everything that the broker has printed, in all its incarnations.
    pub fn log(&self) -> String {
        self.lines.lock().unwrap().join("\n")
    }

    /// Waits for a line of the log that contains `text`.
    pub fn wait_for_line(&self, text: &str) {
        let deadline = Instant::now() + TIMEOUT;
        while !self.log().contains(text) {
            assert!(Instant::now() < deadline, "no line with `{text}` in:\n{}", self.log());
            thread::sleep(Duration::from_millis(10));
        }
    }

    /// SIGKILL: the process has no say in it.
    pub fn kill(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    /// SIGTERM, and the status that the process ends with.
    pub fn terminate(&mut self) -> ExitStatus {
        self.signal(Signal::TERM);
        self.wait_for_end()
    }

    /// Waits for the process to end by itself.
    pub fn wait_for_end(&mut self) -> ExitStatus {
        wait(&mut self.child)
            .unwrap_or_else(|| panic!("still there after {TIMEOUT:?}:\n{}", self.log()))
    }

    /// Starts the process again after it ended: the same directory, port and flags.
    pub fn restart(&mut self) {
        let port = self.port;
        self.begin_again();
        self.wait_until_ready();
        assert_eq!(self.port, port);
    }

    /// As [`Broker::restart`], without waiting until it is ready.
    pub fn begin_again(&mut self) {
        assert!(self.child.try_wait().unwrap().is_some(), "restart of a broker that runs");
        let (directory, port) = (self.directory.path(), self.port);
        (self.child, self.heard) = spawn(&self.host, directory, port, &self.arguments, &self.lines);
    }

    /// SIGKILL and a new start, without waiting for the end of the old process in between. Returns
    /// when the new one is ready.
    pub fn kill_and_restart_at_once(&mut self) {
        self.signal(Signal::KILL);
        let (directory, port) = (self.directory.path(), self.port);
        let (child, heard) = spawn(&self.host, directory, port, &self.arguments, &self.lines);
        let mut killed = std::mem::replace(&mut self.child, child);
        self.heard = heard;
        self.wait_until_ready();
        killed.wait().unwrap();
    }

    /// As [`Broker::restart`]; how the process ended, if it did so instead of serving.
    pub fn try_restart(&mut self) -> Option<ExitStatus> {
        self.begin_again();
        match self.heard.recv_timeout(TIMEOUT) {
            Ok(_) => None,
            Err(_) => Some(self.wait_for_end()),
        }
    }

    /// Starts the process again and kills it after `pause`; whether it had said by then that it
    /// was ready.
    pub fn kill_on_its_way(&mut self, pause: Duration) -> bool {
        self.begin_again();
        thread::sleep(pause);
        self.kill();
        self.heard.try_recv().is_ok()
    }

    /// Has later starts use another host.
    pub fn move_to(&mut self, host: Host) {
        self.host = host;
    }

    /// As [`Broker::restart`], with other flags from now on.
    pub fn restart_with(&mut self, arguments: &[&str]) {
        self.set_arguments(arguments);
        self.restart();
    }

    /// Has later starts use other flags.
    pub fn set_arguments(&mut self, arguments: &[&str]) {
        self.arguments = arguments.iter().map(|argument| argument.to_string()).collect();
    }

    /// Panics when the broker has ended by itself.
    pub fn assert_alive(&mut self) {
        let status = self.child.try_wait().unwrap();
        assert!(status.is_none(), "the broker ended with {status:?}:\n{}", self.log());
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if thread::panicking() {
            eprintln!("---- log of the broker ----\n{}\n----", self.log());
        }
    }
}

fn data_dir(directory: &Path) -> PathBuf {
    directory.join("data")
}

/// The process, and where its port will be heard once it is ready.
fn spawn(
    host: &Host,
    directory: &Path,
    port: u16,
    arguments: &[String],
    lines: &Arc<Mutex<Vec<String>>>,
) -> (Child, Receiver<u16>) {
    let mut command = chronik();
    host(command.arg("standalone"));
    // A host that removes `standalone` wants exactly the arguments that the test gives.
    if command.get_args().len() == 0 {
        command.current_dir(directory);
    } else {
        add_defaults(&mut command, directory, port, arguments);
    }
    command.args(arguments).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    if let Some(group) = std::env::var_os("CHRONIK_TEST_CGROUP") {
        let procs = Path::new(&group).join("cgroup.procs");
        std::fs::write(&procs, child.id().to_string())
            .unwrap_or_else(|error| panic!("{}: {error}", procs.display()));
    }
    let (ready, heard) = channel();
    collect(child.stdout.take().unwrap(), lines, None);
    collect(child.stderr.take().unwrap(), lines, Some(ready));
    (child, heard)
}

/// Adds the data directory, the port and a small log, unless the test has chosen them.
fn add_defaults(command: &mut Command, directory: &Path, port: u16, arguments: &[String]) {
    if !command.get_envs().any(|(name, value)| name == "CHRONIK_CONFIG" && value.is_some()) {
        command.arg("--data-dir").arg(data_dir(directory));
    }
    let set = |flag: &str| arguments.iter().any(|argument| argument.starts_with(flag));
    let port = port.to_string();
    let defaults = [
        ("--kafka-port", port.as_str()),
        ("--wal-budget-bytes", "64MiB"),
        // However little space this machine has left.
        ("--disk-reserve-bytes", "0"),
    ];
    for (flag, value) in defaults {
        if !(set(flag) || flag == "--kafka-port" && set("--listeners")) {
            command.args([flag, value]);
        }
    }
}

/// Keeps what the process prints, and hears the line that says where it serves.
fn collect(
    stream: impl Read + Send + 'static,
    lines: &Arc<Mutex<Vec<String>>>,
    ready: Option<Sender<u16>>,
) {
    let lines = lines.clone();
    thread::spawn(move || {
        for line in BufReader::new(stream).lines().map_while(Result::ok) {
            let port = ready_port(&line);
            lines.lock().unwrap().push(line);
            if let (Some(ready), Some(port)) = (&ready, port) {
                let _ = ready.send(port);
            }
        }
    });
}

/// The port of `Chronik server ready on 0.0.0.0:9092 (advertised: …)`.
fn ready_port(line: &str) -> Option<u16> {
    let (_, place) = line.split_once("Chronik server ready on ")?;
    place.split_whitespace().next()?.rsplit(':').next()?.parse().ok()
}
