//! The real binary under the same load, on loopback.

use std::cell::Cell;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::rc::Rc;
use std::time::Duration;

use crate::load::Load;
use crate::simulated::budget_bytes;

/// A new node creates its WAL files in this time.
const REST: Duration = Duration::from_millis(2_500);

pub(crate) struct Outcome {
    pub time: Duration,
    pub batches: u64,
    /// Of the broker's threads, with the kernel's workers for its rings.
    pub cpu: Duration,
}

/// Ends the process and removes its data when it is dropped.
struct Broker {
    process: Child,
    data: PathBuf,
}

impl Drop for Broker {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
        let _ = std::fs::remove_dir_all(&self.data);
    }
}

/// Runs the load for this many batches to warm up, and measures as many again.
pub(crate) fn run(
    binary: &Path,
    work: &Path,
    shards: u16,
    load: Load,
    batches: u64,
) -> io::Result<Outcome> {
    let address: SocketAddr = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
    let data = work.join(format!("hosts-{}", std::process::id()));
    std::fs::create_dir(&data)?;
    let flags = format!(
        "standalone --bind-addr 127.0.0.1 --advertised-addr 127.0.0.1 --kafka-port {} --shards {shards} \
         --wal-budget-bytes {bytes} --cache-memory-bytes {bytes} --data-dir",
        address.port(),
        bytes = budget_bytes(shards),
    );
    let mut command = Command::new(binary);
    command.args(flags.split(' ')).arg(&data).stdout(Stdio::null()).stderr(Stdio::null());
    let broker = Broker { process: command.spawn()?, data };
    let pid = broker.process.id();
    rt::uring::run_one(async move |shard| {
        shard.sleep(REST).await;
        let acknowledged = Rc::new(Cell::new(0));
        let _load = shard.spawn(load.run(shard.clone(), address, acknowledged.clone()));
        let totals_after = async |batches| {
            while acknowledged.get() < batches {
                shard.sleep(Duration::from_millis(5)).await;
            }
            io::Result::Ok((shard.now(), acknowledged.get(), cpu_time(pid)?))
        };
        let (before, after) = (totals_after(batches).await?, totals_after(2 * batches).await?);
        Ok(Outcome {
            time: after.0 - before.0,
            batches: after.1 - before.1,
            cpu: after.2 - before.2,
        })
    })
}

fn cpu_time(pid: u32) -> io::Result<Duration> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    let ticks: u64 = fields.skip(11).take(2).filter_map(|it| it.parse::<u64>().ok()).sum();
    Ok(Duration::from_millis(10 * ticks))
}
