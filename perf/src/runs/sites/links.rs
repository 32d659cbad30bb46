//! The network of three sites: a namespace for each, and links between them that delay and can be blocked.
//!
//! `links.py` passes the packets, and this file sends it commands. While [`Links`] exists, the thread
//! that made it is in the clients' namespace, and so are the threads and processes that it starts.
//! They reach every site without delay, also one that is isolated. The machine's own network is
//! never changed.

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::os::fd::AsFd;
use std::process::{Child, ChildStdout, Command, Stdio};

use rustix::thread::{move_into_link_name_space, LinkNameSpaceType};

use crate::error::PerfError;
use crate::runs::lab::run;

const PROGRAM: &str = include_str!("links.py");
const CLIENTS_HOST: &str = "10.77.0.254";

pub struct Links {
    process: Child,
    responses: BufReader<ChildStdout>,
    /// The paths of the namespaces of sites 1, 2, …
    namespaces: Vec<String>,
    /// The namespace to which this thread returns.
    home: File,
}

impl Links {
    /// Fails if this process may not make namespaces and TUN devices.
    pub fn check_machine() -> Result<(), PerfError> {
        let tun = File::options().read(true).write(true).open("/dev/net/tun");
        tun.map_err(PerfError::io("the links between sites need root and /dev/net/tun"))?;
        run(Command::new("unshare").args(["--net", "true"])).map(drop)
    }

    /// Makes sites with these addresses, joined by links without delay.
    pub(crate) fn start(hosts: &[&str]) -> Result<Links, PerfError> {
        Links::check_machine()?;
        let home = open("/proc/thread-self/ns/net")?;
        let mut command = Command::new("unshare");
        command.args(["--net", "python3", "-c", PROGRAM, CLIENTS_HOST]).args(hosts);
        let process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut process = process.map_err(PerfError::io("starting the links"))?;
        let responses = BufReader::new(process.stdout.take().expect("it is piped"));
        let mut links = Links { process, responses, namespaces: Vec::new(), home };
        links.namespaces = links.read_response()?.split_whitespace().map(str::to_owned).collect();
        enter(&open(&format!("/proc/{}/ns/net", links.process.id()))?)?;
        Ok(links)
    }

    /// The paths of the sites' namespaces, for `nsenter`.
    pub(crate) fn namespaces(&self) -> &[String] {
        &self.namespaces
    }

    pub(crate) fn set_round_trip(
        &mut self,
        a: i32,
        b: i32,
        round_trip_ms: u32,
    ) -> Result<(), PerfError> {
        self.send_command(&format!("delay {a} {b} {round_trip_ms}")).map(drop)
    }

    /// Drops all packets between two sites, without telling the sender.
    pub(crate) fn block(&mut self, a: i32, b: i32) -> Result<(), PerfError> {
        self.send_command(&format!("cut {a} {b}")).map(drop)
    }

    pub(crate) fn heal(&mut self, a: i32, b: i32) -> Result<(), PerfError> {
        self.send_command(&format!("heal {a} {b}")).map(drop)
    }

    /// The bytes of all packets that one site has passed to another.
    pub(crate) fn passed_bytes(&mut self, from: i32, to: i32) -> Result<u64, PerfError> {
        let response = self.send_command(&format!("bytes {from} {to}"))?;
        response.trim().parse().map_err(|_| PerfError::Malformed("a command to the links"))
    }

    fn send_command(&mut self, line: &str) -> Result<String, PerfError> {
        let input = self.process.stdin.as_mut().expect("it is piped");
        let sent = input.write_all(format!("{line}\n").as_bytes());
        sent.map_err(PerfError::io("a command to the links"))?;
        self.read_response()
    }

    fn read_response(&mut self) -> Result<String, PerfError> {
        let mut line = String::new();
        match self.responses.read_line(&mut line).map_err(PerfError::io("the links"))? {
            0 => Err(PerfError::Unfit(
                "the links have ended, and have said why above; they need python3 and ip".into(),
            )),
            _ => Ok(line),
        }
    }
}

impl Drop for Links {
    fn drop(&mut self) {
        // Later rows would otherwise run in a namespace with other settings.
        enter(&self.home).expect("a thread can return to its former namespace");
        // This closes the input first, which ends the process.
        let _ = self.process.wait();
    }
}

fn open(namespace: &str) -> Result<File, PerfError> {
    File::open(namespace).map_err(PerfError::io(namespace))
}

fn enter(namespace: &File) -> Result<(), PerfError> {
    let entered = move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network));
    entered.map_err(|error| PerfError::io("entering a network namespace")(error.into()))
}
