//! `inspect --export-segment`: a copy of a segment that Kafka's tools can read. It needs no metadata.

use std::io::BufWriter;
use std::path::{Path, PathBuf};

use clap::{value_parser, Arg};

use crate::cli::client::connect::on_shard;
use crate::failure::{Exit, Failure};

pub const FLAG: &str = "export-segment";

pub fn flag() -> Arg {
    Arg::new(FLAG)
        .long(FLAG)
        .value_names(["FILE", "COPY"])
        .value_parser(value_parser!(PathBuf))
        .conflicts_with("part")
        .help("Copy a segment to a new file, including its records in kept WAL files")
}

pub fn run(source: PathBuf, target: PathBuf) -> Result<(), Failure> {
    on_shard(move |shard| async move {
        let export = async {
            let source = source.canonicalize()?;
            let dir = shard.open_dir(source.parent().unwrap_or(Path::new("/"))).await?;
            let name = source.file_name().unwrap_or_default().to_string_lossy();
            let mut out = BufWriter::new(std::fs::File::create_new(&target)?);
            shards::log::export_segment(&dir, &name, &mut out).await?;
            out.get_ref().sync_all()
        };
        export.await.map_err(|error| {
            Failure::new(
                Exit::DataFolder,
                format!("cannot copy all of {source:?} to {target:?}: {error}"),
            )
        })
    })
}
