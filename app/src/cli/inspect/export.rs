//! `inspect --export-segment`: a copy of a segment that Kafka's tools can read. It needs no metadata.

use std::io::BufWriter;
use std::path::{Path, PathBuf};

use clap::{value_parser, Arg};
use shards::log::{inspect_segment, Offset};

use crate::cli::client::connect::on_shard;
use crate::cli::output::note;
use crate::failure::{Exit, Failure};

pub(crate) const FLAG: &str = "export-segment";

pub(crate) fn flag() -> Arg {
    Arg::new(FLAG)
        .long(FLAG)
        .value_names(["FILE", "COPY"])
        .value_parser(value_parser!(PathBuf))
        .conflicts_with("part")
        .help("Copy a segment to a new file, including its records in kept WAL files")
}

pub(crate) fn run(source: PathBuf, target: PathBuf) -> Result<(), Failure> {
    on_shard(move |shard| async move {
        let export = async {
            let source = source.canonicalize()?;
            let dir = shard.open_dir(source.parent().unwrap_or(Path::new("/"))).await?;
            let name = source.file_name().unwrap_or_default().to_string_lossy();
            let mut out = BufWriter::new(std::fs::File::create_new(&target)?);
            shards::log::export_segment(&dir, &name, &mut out).await?;
            out.get_ref().sync_all()?;
            warn_if_incomplete(&dir, &name).await
        };
        export.await.map_err(|error| {
            Failure::new(
                Exit::DataDirectory,
                format!("cannot copy all of {source:?} to {target:?}: {error}"),
            )
        })
    })
}

/// A segment gets only whole blocks until it is closed, so its last batches are in the WAL alone.
async fn warn_if_incomplete(dir: &rt::Dir, name: &str) -> std::io::Result<()> {
    let base = Offset(name.trim_end_matches(".log").parse().map_err(std::io::Error::other)?);
    let report = inspect_segment(dir, None, base, None, |_| {}).await?;
    if report.map.as_ref().is_ok_and(|map| map.closed.is_some()) {
        if !report.is_intact() {
            note("warning: this segment is damaged, and so is its copy; `chronik-server inspect segments` says where");
        }
        return Ok(());
    }
    note(&format!(
        "warning: this segment is not closed, so its last records may be only in the write-ahead log. The copy \
         has the records before offset {}, and may end in a partial batch. Read later records from the running \
         broker with `chronik-server consume`",
        report.next_offset
    ));
    Ok(())
}
