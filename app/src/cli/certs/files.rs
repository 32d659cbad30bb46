//! Writes the files of `certs init` and `setup`, and reports what has become of each.
//!
//! A file appears in one step, so a command that was interrupted can be repeated. Main thread.

use std::error::Error;
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use clap::ArgMatches;
use serde_json::{json, Value};

use crate::cli::report::Format;
use crate::failure::{Exit, Failure};

pub(crate) const PRIVATE: u32 = 0o600;
pub(crate) const PUBLIC: u32 = 0o644;

#[derive(Default)]
pub(crate) struct Files(Vec<File>);

impl Files {
    /// Keeps a file that exists.
    pub(crate) fn create(
        &mut self,
        path: &Path,
        mode: u32,
        text: &str,
        purpose: &str,
    ) -> io::Result<()> {
        if !path.exists() {
            return self.replace(path, mode, text, purpose);
        }
        self.0.push(File { path: path.to_owned(), is_created: false, purpose: purpose.to_owned() });
        Ok(())
    }

    pub(crate) fn replace(
        &mut self,
        path: &Path,
        mode: u32,
        text: &str,
        purpose: &str,
    ) -> io::Result<()> {
        write(path, mode, text)?;
        self.0.push(File { path: path.to_owned(), is_created: true, purpose: purpose.to_owned() });
        Ok(())
    }

    /// Also lists what was created before a failure. `done` has the text that follows the list.
    pub(crate) fn report(
        self,
        matches: &ArgMatches,
        folder: &Path,
        done: Result<String, Box<dyn Error>>,
    ) -> Result<(), Failure> {
        if !self.0.is_empty() {
            let json = json!({ "files": self.0.iter().map(File::json).collect::<Value>() });
            let text = String::from_iter(self.0.iter().map(File::text));
            Format::of(matches).show(&(text + done.as_deref().unwrap_or_default()), &json);
        }
        done.map(drop)
            .map_err(|error| Failure::new(Exit::Failed, format!("{}: {error}", folder.display())))
    }
}

/// The same without a report.
pub(crate) fn write(path: &Path, mode: u32, text: &str) -> io::Result<()> {
    let new = path.with_file_name(format!(".new-{}", std::process::id()));
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(&new)?;
    let written = file.write_all(text.as_bytes()).and_then(|()| file.sync_all());
    written.and_then(|()| fs::rename(&new, path)).inspect_err(|_| _ = fs::remove_file(&new))
}

struct File {
    path: PathBuf,
    is_created: bool,
    purpose: String,
}

impl File {
    fn text(&self) -> String {
        let done = if self.is_created { "created" } else { "kept" };
        format!("{done} {}: {}\n", self.path.display(), self.purpose)
    }

    fn json(&self) -> Value {
        let path = self.path.to_string_lossy();
        json!({ "path": path, "created": self.is_created, "purpose": self.purpose })
    }
}
