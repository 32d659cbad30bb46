//! Which lines of an input are written, in a form that a user can give to the next run.
//!
//! Batches for several partitions are sent together, and a broker may store only some. One line number
//! would then lose records or repeat them, so a partition that got further has a number of its own:
//! `17,2:941` means line 17, but line 941 for partition 2.

use std::collections::BTreeMap;
use std::fmt;

/// The name of the lines that have neither key nor partition. Each run spreads them in another way.
const KEYLESS: &str = "keyless";

/// The partition that a line goes to in every run, or none for a line that may go to any.
pub(crate) type Lane = Option<i32>;

/// The lines that are still to be written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resume {
    line: u64,
    /// The lanes that go on later; each number is above `line`.
    later: BTreeMap<Lane, u64>,
}

/// A text is not a place in the input.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("write a line number from 1, or what a failed run has printed, such as 17,2:941")]
pub struct NoResume;

impl Resume {
    /// All lines from this one on. The first line is 1.
    pub fn at(line: u64) -> Resume {
        Resume { line, later: BTreeMap::new() }
    }

    /// Reads what `Display` writes.
    pub fn parse(text: &str) -> Result<Resume, NoResume> {
        let line = |text: &str| text.parse().ok().filter(|line| *line > 0).ok_or(NoResume);
        let mut parts = text.split(',').map(str::trim);
        let mut resume = Resume::at(line(parts.next().unwrap_or_default())?);
        for part in parts {
            let (lane, later) = part.split_once(':').ok_or(NoResume)?;
            let lane = match lane {
                KEYLESS => None,
                number => Some(number.parse().ok().filter(|it| *it >= 0).ok_or(NoResume)?),
            };
            resume.advance_lane(lane, line(later)?);
        }
        Ok(resume)
    }

    /// Notes that the lines of a lane before `line` are written.
    pub(crate) fn advance_lane(&mut self, lane: Lane, line: u64) {
        if line > self.line {
            self.later.insert(lane, line);
        }
    }

    /// Notes that all lines before `line` are written.
    pub(crate) fn advance(&mut self, line: u64) {
        self.line = self.line.max(line);
        self.later.retain(|_, later| *later > self.line);
    }

    /// The first line that is not written.
    pub fn line(&self) -> u64 {
        self.line
    }

    /// The last line that is written, if it comes after one that is not.
    pub fn last_line_ahead(&self) -> Option<u64> {
        self.later.values().max().map(|line| line - 1)
    }

    pub(crate) fn is_written(&self, lane: Lane, line: u64) -> bool {
        line < self.later.get(&lane).copied().unwrap_or(self.line)
    }
}

impl fmt::Display for Resume {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.line)?;
        self.later.iter().try_for_each(|(lane, line)| match lane {
            Some(partition) => write!(f, ",{partition}:{line}"),
            None => write!(f, ",{KEYLESS}:{line}"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_is_read_as_it_is_printed() {
        for text in ["1", "17,2:941", "17,keyless:20,0:18"] {
            assert_eq!(Resume::parse(text).unwrap().to_string(), text);
        }
        for wrong in ["", "0", "-1", "17,", "17,2", "17,-1:20", "17,2:x", "2:941"] {
            assert_eq!(Resume::parse(wrong), Err(NoResume), "{wrong}");
        }
    }
}
