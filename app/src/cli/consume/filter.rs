//! The flags that name an exact key, and the decoder that records pass on their way to a command.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::sync::{Mutex, PoisonError};

use clap::{value_parser, Arg, ArgMatches};
use data_encoding::{BASE64, HEXLOWER_PERMISSIVE};
use net::records::Record;
use record_text::key::Key;
use record_text::output::Enough;
use record_text::schema::Decode;

use super::Partition;
use crate::cli::convert::{with_stack, Decoder};
use crate::failure::{Exit, Failure};

/// Which records a command wants. The default takes all.
#[derive(Default)]
pub(crate) struct Filter {
    pub key: Option<Key>,
    decoder: Option<Mutex<Decoder>>,
}

/// The result of some work, and why the decoder has ended it early.
pub(super) struct Decoded<T> {
    pub result: T,
    pub failure: Option<Failure>,
}

pub(crate) fn key_argument() -> Arg {
    Arg::new("key").value_name("KEY").value_parser(value_parser!(OsString))
}

pub(crate) fn key_encoding_flag() -> Arg {
    Arg::new("key-encoding")
        .long("key-encoding")
        .value_name("ENCODING")
        .value_parser(["utf8", "base64", "hex"])
        .requires("key")
        .help("How KEY is written; base64 and hex are for binary keys [default: utf8]")
}

pub(crate) fn key_of(matches: &ArgMatches) -> Result<Option<Key>, Failure> {
    let Some(text) = matches.get_one::<OsString>("key") else { return Ok(None) };
    let encoding = matches.get_one::<String>("key-encoding").map_or("utf8", String::as_str);
    let bytes = match encoding {
        "base64" => BASE64.decode(text.as_bytes()),
        "hex" => HEXLOWER_PERMISSIVE.decode(text.as_bytes()),
        _ => Ok(text.as_bytes().to_vec()),
    };
    bytes.map(|bytes| Some(Key::new(bytes))).map_err(|error| {
        Failure::new(Exit::Usage, format!("the key is not {encoding}: {error}"))
            .hint("`consume --output json` prints each key with its key_encoding")
    })
}

impl Filter {
    pub(crate) fn new(key: Option<Key>, decoder: Option<Decoder>) -> Filter {
        Filter { key, decoder: decoder.map(Mutex::new) }
    }

    /// Gives `work` the decoder for the records of this partition, if there is one.
    pub(super) fn decoding<T: Send>(
        &self,
        (topic, number): &Partition,
        work: impl FnOnce(Option<Decode<'_>>) -> T + Send,
    ) -> Result<Decoded<T>, Failure> {
        let mut failure = None;
        let result = match &self.decoder {
            None => work(None),
            Some(decoder) => with_stack(|| {
                let mut decoder = decoder.lock().unwrap_or_else(PoisonError::into_inner);
                work(Some(&mut |record: &Record<'_>| {
                    (*decoder)(topic, *number, record).map_err(|cause| {
                        failure = Some(cause);
                        Enough
                    })
                }))
            })?,
        };
        Ok(Decoded { result, failure })
    }
}
