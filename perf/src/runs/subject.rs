//! The brokers under measurement: how each starts, when it is ready, how it ends.

use std::fmt;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use kafka_protocol::messages::ApiVersionsRequest;
use rustix::process::{kill_process, Pid, Signal};

use super::kafka;
use super::lab::Tools;
use super::seat::{Seat, SITES};
use crate::connection::Connection;
use crate::error::PerfError;
use crate::process::{self, Usage};

const READY_LIMIT: Duration = Duration::from_secs(180);
const STOP_LIMIT: Duration = Duration::from_secs(20);

/// Longer than the 2 s after its start at which ours begins to fill its log's spare files, which no
/// later run of it would see.
pub(crate) const REST_AFTER_START: Duration = Duration::from_millis(2_500);
/// Longer than the 5 s after which ours writes even the smallest remainder to its segments.
pub(crate) const REST_AFTER_LOAD: Duration = Duration::from_secs(6);
/// Next to nothing: Kafka's controller writes to its log twice a second for ever.
const REST_BYTES: u64 = 256 << 10;
const REST_LIMIT: Duration = Duration::from_secs(600);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    /// The client's own ceiling.
    Null,
    /// The same, but that it writes each Produce once, durably, before it responds.
    NullDurable,
    /// The same, and it writes as many bytes again in the background.
    NullTwice,
    /// As it comes: every acknowledged record durable.
    Chronik,
    /// `flush=relaxed`.
    ChronikRelaxed,
    /// With `CHRONIK_IO_BACKEND=epoll`.
    ChronikEpoll,
    /// Another binary of Chronik, such as the last release.
    ChronikOther,
    /// As it comes: no fsync.
    Kafka,
    /// `log.flush.interval.messages=1`.
    KafkaFlush,
}

impl Subject {
    pub const ALL: [Subject; 9] = [
        Subject::Null,
        Subject::NullDurable,
        Subject::NullTwice,
        Subject::Chronik,
        Subject::ChronikRelaxed,
        Subject::ChronikEpoll,
        Subject::ChronikOther,
        Subject::Kafka,
        Subject::KafkaFlush,
    ];
    /// These are measured only if they are named.
    pub(crate) const VARIANTS: [Subject; 2] = [Subject::ChronikEpoll, Subject::ChronikOther];

    pub fn is_kafka(self) -> bool {
        matches!(self, Subject::Kafka | Subject::KafkaFlush)
    }

    pub fn name(self) -> &'static str {
        match self {
            Subject::Null => "null",
            Subject::NullDurable => "null-durable",
            Subject::NullTwice => "null-twice",
            Subject::Chronik => "chronik",
            Subject::ChronikRelaxed => "chronik-relaxed",
            Subject::ChronikEpoll => "chronik-epoll",
            Subject::ChronikOther => "chronik-other",
            Subject::Kafka => "kafka",
            Subject::KafkaFlush => "kafka-flush",
        }
    }

    /// The head of its column.
    pub(crate) fn title(self) -> &'static str {
        match self {
            Subject::Null => "null broker",
            Subject::NullDurable => "null broker, durable",
            Subject::NullTwice => "null broker, writing twice",
            Subject::Chronik => "Chronik",
            Subject::ChronikRelaxed => "Chronik, write.caching",
            Subject::ChronikEpoll => "Chronik on epoll",
            Subject::ChronikOther => "Chronik, other binary",
            Subject::Kafka => "Kafka, no fsync",
            Subject::KafkaFlush => "Kafka, flush.messages=1",
        }
    }

    pub fn named(name: &str) -> Option<Subject> {
        Subject::ALL.into_iter().find(|subject| subject.name() == name)
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// What a load can be given to: one broker, or a cluster.
pub(crate) trait Brokers {
    /// Where clients begin.
    fn address(&self) -> String;

    /// Of all processes together.
    fn usage(&self) -> Result<Usage, PerfError>;

    /// What went wrong, with the last lines that the brokers wrote.
    fn fault(&self, what: &str) -> PerfError;

    /// Waits until the brokers have written next to nothing for so long; gives all that they have
    /// written.
    fn rest(&self, quiet: Duration) -> Result<u64, PerfError> {
        let begin = Instant::now();
        let (mut written, mut since) = (self.usage()?.written_bytes, begin);
        while since.elapsed() < quiet {
            thread::sleep(Duration::from_millis(50));
            let now = self.usage()?.written_bytes;
            if now - written > REST_BYTES {
                (written, since) = (now, Instant::now());
            }
            if begin.elapsed() > REST_LIMIT {
                return Err(self.fault(&format!("it still wrote after {REST_LIMIT:?}")));
            }
        }
        Ok(self.usage()?.written_bytes)
    }
}

/// A running broker, alone or in a cluster, with a data directory of its own. Dropping it kills the
/// process and removes the directory.
pub(crate) struct Running {
    subject: Subject,
    tools: Tools,
    child: Child,
    directory: PathBuf,
    seat: Seat,
    extra: Vec<String>,
}

impl Running {
    /// Starts a broker with an empty data directory, and waits until it responds.
    pub(crate) fn start(
        subject: Subject,
        tools: &Tools,
        extra: &[&str],
    ) -> Result<Running, PerfError> {
        let mut running = Running::begin(subject, tools, Seat::alone()?, extra)?;
        running.wait_until_ready()?;
        Ok(running)
    }

    /// Starts a broker with an empty data directory, and returns at once.
    pub(crate) fn begin(
        subject: Subject,
        tools: &Tools,
        seat: Seat,
        extra: &[&str],
    ) -> Result<Running, PerfError> {
        let name = format!("{subject}-{}-{}", std::process::id(), seat.node());
        let directory = tools.work.join(name);
        remove(&directory)?;
        fs::create_dir_all(&directory).map_err(PerfError::io(directory.display().to_string()))?;
        let extra: Vec<String> = extra.iter().map(|text| text.to_string()).collect();
        if subject.is_kafka() {
            kafka::format(tools, &directory, &seat, subject == Subject::KafkaFlush)?;
        }
        let child = spawn(subject, tools, &directory, &seat, &extra)?;
        Ok(Running { subject, tools: tools.clone(), child, directory, seat, extra })
    }

    /// Starts a broker, and waits until it is at rest.
    pub(crate) fn settled(
        subject: Subject,
        tools: &Tools,
        extra: &[&str],
    ) -> Result<Running, PerfError> {
        let running = Running::start(subject, tools, extra)?;
        running.rest(REST_AFTER_START)?;
        Ok(running)
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Where its records lie.
    pub(crate) fn directory(&self) -> &Path {
        &self.directory
    }

    /// Ends the process with a signal, and starts a new one on the same directory. Returns the time of
    /// that start, without waiting for the process to be ready.
    pub(crate) fn restart(&mut self, signal: Signal) -> Result<Instant, PerfError> {
        self.end(signal)?;
        self.begin_again()
    }

    /// Ends the process with a signal, and waits until it has ended.
    pub(crate) fn end(&mut self, signal: Signal) -> Result<(), PerfError> {
        let ended = kill_process(Pid::from_child(&self.child), signal).map_err(io::Error::from);
        ended.and_then(|()| self.child.wait()).map_err(PerfError::io("ending the broker"))?;
        Ok(())
    }

    /// Ends the process at once, unless it has ended.
    pub(crate) fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Replaces the further flags, for the next start.
    pub(crate) fn set_flags(&mut self, extra: &[&str]) {
        self.extra = extra.iter().map(|text| text.to_string()).collect();
    }

    /// The file with all that its processes have printed.
    pub(crate) fn log_path(&self) -> PathBuf {
        self.directory.join("log")
    }

    /// Deletes the log of a broker that has ended.
    pub(crate) fn forget_log(&self) -> Result<(), PerfError> {
        fs::remove_file(self.log_path()).map_err(PerfError::io("the broker's log"))
    }

    /// Deletes the data directory of a Chronik broker that has ended.
    pub(crate) fn lose_disk(&self) -> Result<(), PerfError> {
        remove(&self.directory.join("data"))
    }

    /// Starts a new process on the directory of one that has ended. Returns the time of that start.
    pub(crate) fn begin_again(&mut self) -> Result<Instant, PerfError> {
        let begin = Instant::now();
        self.child = spawn(self.subject, &self.tools, &self.directory, &self.seat, &self.extra)?;
        Ok(begin)
    }

    /// Waits for a response to ApiVersions.
    pub(crate) fn wait_until_ready(&mut self) -> Result<(), PerfError> {
        let deadline = Instant::now() + READY_LIMIT;
        while Instant::now() < deadline {
            let response = Connection::open(&self.address())
                .and_then(|mut connection| connection.call(&ApiVersionsRequest::default(), 0));
            if response.is_ok() {
                return Ok(());
            }
            if let Ok(Some(status)) = self.child.try_wait() {
                return Err(self.fault(&format!("it ended with {status}")));
            }
            thread::sleep(Duration::from_millis(2));
        }
        Err(self.fault(&format!("it was not ready within {READY_LIMIT:?}")))
    }
}

impl Brokers for Running {
    fn address(&self) -> String {
        self.seat.address()
    }

    fn usage(&self) -> Result<Usage, PerfError> {
        process::usage(self.pid())
    }

    fn fault(&self, what: &str) -> PerfError {
        let log = fs::read_to_string(self.log_path()).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        let tail = lines[lines.len().saturating_sub(20)..].join("\n");
        PerfError::Late(format!("{}: {what}\n{tail}", self.subject))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // The id of a process that has ended may be another one's by now.
        if matches!(self.child.try_wait(), Ok(None)) {
            let _ = kill_process(Pid::from_child(&self.child), Signal::TERM);
        }
        let deadline = Instant::now() + STOP_LIMIT;
        while matches!(self.child.try_wait(), Ok(None)) && Instant::now() < deadline {
            thread::sleep(Duration::from_millis(20));
        }
        self.kill();
        if let Err(error) = remove(&self.directory) {
            eprintln!("warning: {error}");
        }
    }
}

fn spawn(
    subject: Subject,
    tools: &Tools,
    directory: &Path,
    seat: &Seat,
    extra: &[String],
) -> Result<Child, PerfError> {
    let mut command = match subject {
        Subject::Null | Subject::NullDurable | Subject::NullTwice => {
            let mut command = Command::new(&tools.null_broker);
            command.args(["--port", &seat.port().to_string()]);
            if subject == Subject::NullTwice {
                command.arg("--twice");
            }
            if subject != Subject::Null {
                command.arg("--durable").arg(directory);
            }
            command
        }
        Subject::Chronik
        | Subject::ChronikRelaxed
        | Subject::ChronikEpoll
        | Subject::ChronikOther => {
            let server = tools.server_of(subject)?;
            let mut words = tools.server_prefix.iter().map(Path::new).chain([server]);
            let mut command = Command::new(words.next().expect("the server is among them"));
            command.args(words);
            command.arg("standalone").arg("--data-dir").arg(directory.join("data"));
            if !extra.iter().any(|flag| flag == "--listeners") {
                command.args([
                    "--bind-addr",
                    seat.host(),
                    "--kafka-port",
                    &seat.port().to_string(),
                ]);
            }
            join(&mut command, seat);
            if subject == Subject::ChronikRelaxed {
                command.args(["--flush", "relaxed"]);
            }
            if subject == Subject::ChronikEpoll {
                command.env("CHRONIK_IO_BACKEND", "epoll");
            }
            command.args(extra);
            command
        }
        Subject::Kafka | Subject::KafkaFlush => kafka::broker(tools, directory)?,
    };
    if let Some(namespace) = seat.namespace() {
        command = inside(namespace, &command);
    }
    let log_path = directory.join("log");
    let log = File::options().create(true).append(true).open(&log_path);
    let log = log.map_err(PerfError::io(log_path.display().to_string()))?;
    let errors = log.try_clone().map_err(PerfError::io("the broker's log"))?;
    command.stdin(Stdio::null()).stdout(log).stderr(errors);
    command.spawn().map_err(PerfError::io(format!("starting {subject}: {command:?}")))
}

/// Adds the flags with which one of our nodes finds the others: gossip between sites, or else a list.
fn join(command: &mut Command, seat: &Seat) {
    let (node, nodes) = (seat.node().to_string(), seat.nodes().to_string());
    if let Some(site) = seat.site() {
        let seeds = format!("{},{}", SITES[0].host, SITES[1].host);
        command.args(["--node-id", &node, "--rack", site.rack, "--advertised-addr", site.host]);
        command.args(["--gossip-join", &seeds, "--bootstrap-expect", &nodes]);
    } else if seat.nodes() > 1 {
        command.args(["--node-id", &node, "--peers", &seat.peers()]);
    }
}

/// The same command in a network namespace. Its process ends with the thread that starts it, because
/// it would keep the namespace alive where nobody can reach it.
fn inside(namespace: &str, command: &Command) -> Command {
    let mut inside = Command::new("setpriv");
    inside.args(["--pdeathsig", "KILL", "nsenter"]).arg(format!("--net={namespace}"));
    inside.arg(command.get_program()).args(command.get_args());
    inside.envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
    inside
}

fn remove(directory: &Path) -> Result<(), PerfError> {
    match fs::remove_dir_all(directory) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(PerfError::Io { what: directory.display().to_string(), error })
        }
        _ => Ok(()),
    }
}
