//! `bug-report local`: the report of a node that does not start, from its settings and its files.
//!
//! It lists the data directories, and reads no file in them beyond what `doctor` reads
//! and the log of a run that has failed.

use std::collections::VecDeque;
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Arg, ArgMatches, Command};
use serde_json::{json, Value};

use super::{in_time, Node, Report};
use crate::cli::{doctor, options};
use crate::input::{path, text};
use crate::logging::last_run;
use crate::logging::recent::{kept_bytes, LINES_MAX, LINE_MAX_BYTES};

const FILES_MAX: usize = 2000;
/// For each part. A disk may hang.
const TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) fn command(common: impl IntoIterator<Item = Arg>) -> Command {
    let log = Arg::new("log-file").long("log-file").value_name("FILE").value_parser(path::parser());
    let command = Command::new("local")
        .about("Collect a report from the files of a node that does not start")
        .args(common)
        .arg(log.help("A file with the node's log, whose last lines are included"));
    options::with_options(command)
}

pub(super) fn collect(matches: &ArgMatches) -> Report {
    let (mut node, mut missing) = (json!({ "version": super::version() }), Vec::new());
    let mut node_id = None;
    match options::resolve(&options::sources(matches)) {
        Ok(resolved) => {
            node = super::of_settings(&resolved);
            node_id = (!resolved.config.lacks_node_id).then_some(resolved.config.node_id);
            let directories = Vec::from_iter(resolved.config.data_dirs().map(Path::to_owned));
            let files = in_time(TIMEOUT, move || files(directories));
            let saved = resolved.config.broker.data_dir.join(last_run::FILE);
            let saved = in_time(TIMEOUT, move || last_run::read(&saved).unwrap_or_default().into());
            if let Some(lines) = saved.filter(|lines| *lines != json!([])) {
                node["last_run"] = json!({ "log": lines });
            }
            let findings = in_time(TIMEOUT, move || doctor::findings(&resolved, true));
            for (name, part) in [("files", files), ("doctor", findings)] {
                missing.extend(
                    part.is_none().then(|| format!("The part {name}: a disk does not respond.")),
                );
                node[name] = part.into();
            }
        }
        // The error may quote a line with a secret.
        Err(_) => missing.push("The settings are invalid: `config check` says why.".to_owned()),
    }
    match matches.get_one::<PathBuf>("log-file").map(|it| (it.display(), last_lines(it))) {
        Some((_, Ok(lines))) => node["log"] = lines,
        Some((file, Err(error))) => missing.push(format!("The log {file}: {error}.")),
        None => {
            missing.push("The log: save it in a file, and name that with --log-file.".to_owned())
        }
    }
    Report {
        nodes: vec![Node { node_id, parts: node, ..Node::default() }],
        missing,
        ..Report::default()
    }
}

/// The upper levels come first.
fn files(directories: Vec<PathBuf>) -> Value {
    let (mut waiting, mut rows) = (VecDeque::from(directories), Vec::new());
    while let Some(path) = waiting.pop_front().filter(|_| rows.len() < FILES_MAX) {
        let found = match path.metadata() {
            Ok(it) if it.is_dir() => std::fs::read_dir(&path).map(|entries| {
                waiting.extend(
                    entries
                        .flatten()
                        .take(FILES_MAX - waiting.len().min(FILES_MAX))
                        .map(|it| it.path()),
                );
                "directory".to_owned()
            }),
            other => other.map(|it| format!("{} bytes", it.len())),
        };
        rows.push(format!("{}: {}", path.display(), found.unwrap_or_else(|it| it.to_string())));
    }
    json!({ "is_complete": rows.len() < FILES_MAX, "rows": rows })
}

fn last_lines(path: &Path) -> std::io::Result<Value> {
    let (mut file, mut bytes) = (std::fs::File::open(path)?, Vec::new());
    let size_max = (LINES_MAX * LINE_MAX_BYTES) as u64;
    // The first bytes tell the encoding, and an even number of others keeps that of UTF-16.
    let skipped = file.metadata()?.len().saturating_sub(size_max) & !3;
    (&file).take(4).read_to_end(&mut bytes)?;
    if skipped > 0 {
        file.seek(SeekFrom::Start(skipped + 4))?;
    }
    file.take(size_max).read_to_end(&mut bytes)?;
    let text = text::decode(&bytes).replace(text::FOREIGN, "\u{fffd}");
    if bytes.starts_with(b"\x1f\x8b") || text.matches('\0').count() > text.len() / 4 {
        return Err(std::io::Error::other("it is no text; decompress it, or save it as UTF-8"));
    }
    let lines = text.lines().skip((skipped > 0).into());
    let lines = Vec::from_iter(lines.map(|it| &it[..kept_bytes(it.as_bytes())]));
    Ok(json!(lines[lines.len().saturating_sub(LINES_MAX)..]))
}
