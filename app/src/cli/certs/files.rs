//! Writes the files of `certs init` and `setup`, and reports what has become of each.
//!
//! A file appears in one step, so a command that was interrupted can be repeated. Main thread.

use std::error::Error;
use std::fs::Permissions;
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use clap::ArgMatches;
use serde_json::{json, Value};
use tempfile::NamedTempFile;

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
        let is_created = !path.exists();
        if is_created {
            // This fails if another run has been faster, whose files would not fit ours.
            staged(path, mode, text)?.persist_noclobber(path)?;
        }
        self.0.push(File { path: path.to_owned(), is_created, purpose: purpose.to_owned() });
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
        directory: &Path,
        done: Result<String, Box<dyn Error>>,
    ) -> Result<(), Failure> {
        if !self.0.is_empty() {
            let json = json!({ "files": self.0.iter().map(File::json).collect::<Value>() });
            let text = String::from_iter(self.0.iter().map(File::text));
            Format::of(matches).show(&(text + done.as_deref().unwrap_or_default()), &json);
        }
        done.map(drop).map_err(|error| {
            Failure::new(Exit::Failed, format!("{}: {error}", directory.display()))
        })
    }
}

/// The same without a report.
pub(crate) fn write(path: &Path, mode: u32, text: &str) -> io::Result<()> {
    staged(path, mode, text)?.persist(path)?;
    Ok(())
}

/// A durable file beside `path`, which is deleted unless it gets that name.
fn staged(path: &Path, mode: u32, text: &str) -> io::Result<NamedTempFile> {
    let mut file = tempfile::Builder::new()
        .permissions(Permissions::from_mode(mode))
        .tempfile_in(path.with_file_name(""))?;
    file.write_all(text.as_bytes())?;
    file.as_file().sync_all()?;
    Ok(file)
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
