//! Writes the records of `consume` to standard output, and says how far they are written.

use std::fs::File;
use std::io::{self, IsTerminal};
use std::os::fd::AsFd;

use record_text::output::{Enough, Fetched, Place, Printer, Problem};

use super::filter::{Decoded, Filter};
use super::job::Job;
use super::{named, Partition, Places};
use crate::cli::convert::Decoder;
use crate::failure::{Exit, Failure};

/// Standard output, and how records are printed to it.
pub(crate) struct Sink {
    pub printer: Printer,
    pub filter: Filter,
    out: File,
}

impl Sink {
    pub(crate) fn new(job: &Job, decoder: Option<Decoder>) -> Result<Sink, Failure> {
        // The standard library's handle would search all output for line ends, and ignore EBADF.
        let out = io::stdout().as_fd().try_clone_to_owned();
        let out = File::from(out.map_err(|error| unwritable(&error))?);
        let printer = Printer {
            style: job.style.clone(),
            is_terminal: out.is_terminal(),
            period: job.period,
            key: job.key.clone(),
        };
        Ok(Sink { printer, filter: Filter::new(job.key.clone(), decoder), out })
    }

    /// Prints the records of each partition, and notes in `reached` how far they are written.
    pub(crate) fn print(
        &self,
        work: Vec<(Partition, Place, Result<Fetched, Failure>)>,
        reached: &mut Places,
        left: &mut Option<u64>,
    ) -> Result<Result<(), Enough>, Failure> {
        for (partition, mut place, fetched) in work {
            let (topic, fetched) = (&partition.0, fetched?);
            let Decoded { result, failure } = self.filter.decoding(&partition, |decode| {
                self.printer.print(topic, fetched, &mut place, left, &mut &self.out, decode)
            })?;
            reached.insert(partition.clone(), place);
            match result {
                Ok(Ok(())) => {}
                Ok(Err(Enough)) => return failure.map_or(Ok(Err(Enough)), Err),
                Err(Problem::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => {
                    return Ok(Err(Enough))
                }
                Err(Problem::Output(error)) if error.raw_os_error() == Some(libc::EBADF) => {
                    return Err(Failure::new(Exit::Failed, "standard output is closed")
                        .hint("to discard the records, redirect the output to /dev/null"));
                }
                Err(Problem::Output(error)) => return Err(unwritable(&error)),
                Err(problem) => {
                    return Err(Failure::new(
                        Exit::Failed,
                        format!("{}: {problem}", named(&partition)),
                    ))
                }
            }
        }
        Ok(Ok(()))
    }
}

pub(crate) fn unwritable(error: &dyn std::fmt::Display) -> Failure {
    Failure::new(Exit::Failed, format!("standard output: {error}"))
        .hint("the output is incomplete; make room, or write it elsewhere")
}
