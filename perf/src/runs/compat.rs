//! Public items of earlier releases, at their released paths.
//!
//! They keep programs working that were written against those releases.

use std::io;
use std::net::TcpListener;
use std::process::{Child, Stdio};
use std::time::Duration;

use super::kafka::{java, producer_result, ProducerResult};
use super::kernel_setting::KernelSetting;
use super::lab::Tools;
use super::subject::{Brokers, Running};
use crate::process::Usage;
use crate::PerfError;

/// The former names of [`super::kernel_setting`].
pub mod congestion {
    pub use crate::runs::kernel_setting::KernelSetting as Congestion;
}

impl KernelSetting {
    #[deprecated(note = "use `KernelSetting::steady_congestion`")]
    pub fn steady() -> io::Result<KernelSetting> {
        KernelSetting::steady_congestion()
    }
}

/// For callers that do not import [`Brokers`]. These methods take precedence over the trait's, so
/// deprecating them would warn every caller.
impl Running {
    pub fn address(&self) -> String {
        Brokers::address(self)
    }

    pub fn usage(&self) -> Result<Usage, PerfError> {
        Brokers::usage(self)
    }

    pub fn rest(&self, quiet: Duration) -> Result<u64, PerfError> {
        Brokers::rest(self, quiet)
    }
}

/// A port on which nothing listens. Another process may take it before the caller does.
#[deprecated(note = "use `Seat::alone`")]
pub fn free_port() -> Result<u16, PerfError> {
    let address = TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr());
    Ok(address.map_err(PerfError::io("finding a free port"))?.port())
}

/// Runs `kafka-producer-perf-test` once for each list of arguments, all at the same time.
#[deprecated(note = "use `JavaProducer`, which keeps its JVM between runs")]
pub fn producers(
    tools: &Tools,
    arguments: &[Vec<String>],
) -> Result<Vec<ProducerResult>, PerfError> {
    let start = |arguments: &Vec<String>| {
        let mut command = java(tools, &["-Xmx512M"])?;
        command.arg("org.apache.kafka.tools.ProducerPerformance").args(arguments);
        command.stdout(Stdio::piped()).stderr(Stdio::null());
        command.spawn().map_err(PerfError::io("starting kafka-producer-perf-test"))
    };
    let finish = |child: Child| {
        let output = child.wait_with_output().map_err(PerfError::io("kafka-producer-perf-test"))?;
        let text = String::from_utf8_lossy(&output.stdout);
        text.lines().rev().find_map(producer_result).ok_or_else(|| {
            PerfError::Codec(format!("kafka-producer-perf-test printed no result:\n{text}"))
        })
    };
    let children: Vec<Child> = arguments.iter().map(start).collect::<Result<_, _>>()?;
    children.into_iter().map(finish).collect()
}

#[cfg(test)]
#[allow(deprecated)]
mod tests {
    use crate::connection::Connection;
    use crate::runs::lab::Tools;
    use crate::runs::{congestion, kafka, subject};
    use crate::PerfError;

    #[test]
    fn released_functions_keep_their_paths() {
        assert_ne!(subject::free_port().unwrap(), 0);
        let tools = Tools::beside("measure".as_ref(), None, None, "work".into());
        assert!(kafka::producers(&tools, &[]).unwrap().is_empty());
        assert!(matches!(kafka::producers(&tools, &[vec![]]), Err(PerfError::Unfit(_))));
        // Calls of these would change a kernel setting, or need a broker.
        let _ = (congestion::Congestion::steady, congestion::Congestion::in_force);
        let _ = (subject::Running::address, subject::Running::usage, subject::Running::rest);
        let _: &dyn Sync = &None::<Connection>;
    }
}
