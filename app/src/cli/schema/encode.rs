//! `produce --schema`: validates JSON keys and values, and writes them in Confluent's wire format.
//!
//! The schemas are read once, before the first line. It registers none, and null stays null.

use clap::{Arg, ArgMatches};
use schemas::{Format, Schema};

use super::registry::Registry;
use super::{address, Named};
use crate::cli::convert::{with_stack, Encoder};
use crate::failure::{Exit, Failure};

const DESCRIBE: &str = "`chronik-server schema describe` shows the schema";

pub(crate) fn produce_flags() -> [Arg; 5] {
    let schema = |name, help| Named::argument(name, help).long(name);
    let message = |name: &'static str, help: &'static str| {
        Arg::new(name).long(name).value_name("NAME").help(help)
    };
    [
        schema("schema", "Read each value as JSON, and encode it with this schema; the latest version by default"),
        schema("key-schema", "The same for each key"),
        message("message", "The Protobuf message of --schema [default: its first]").requires("schema"),
        message("key-message", "The Protobuf message of --key-schema [default: its first]").requires("key-schema"),
        address::flag(),
    ]
}

pub(crate) fn encoder(matches: &ArgMatches, has_keys: bool) -> Result<Option<Encoder>, Failure> {
    let wrong = |message: &str, hint: &str| Err(Failure::new(Exit::Usage, message).hint(hint));
    match ["key-schema", "schema", "schema-registry"].map(|name| matches.contains_id(name)) {
        [false, false, false] => return Ok(None),
        [false, false, true] => {
            return wrong("--schema-registry needs a schema", "add --schema SUBJECT")
        }
        [true, ..] if !has_keys => {
            return wrong("--key-schema needs keys", "add --key-separator or --input json")
        }
        _ => {}
    }
    let mut registry = Registry::of(matches)?;
    let mut load = |field, schema, message| match matches.get_one::<Named>(schema) {
        Some(named) => {
            Encoding::load(&mut registry, field, named, matches.get_one(message)).map(Some)
        }
        None => Ok(None),
    };
    let both = [load("key", "key-schema", "key-message")?, load("value", "schema", "message")?];
    Ok(Some(Box::new(move |fields: [Option<&[u8]>; 2]| {
        let encode =
            |at: usize| both[at].as_ref().zip(fields[at]).map(|(it, json)| it.encode(json));
        Ok([encode(0).transpose()?, encode(1).transpose()?])
    })))
}

struct Encoding {
    /// `key` or `value`.
    field: &'static str,
    named: Named,
    id: i32,
    schema: Schema,
    message: Option<String>,
}

impl Encoding {
    fn load(
        registry: &mut Registry,
        field: &'static str,
        named: &Named,
        message: Option<&String>,
    ) -> Result<Encoding, Failure> {
        let (id, schema) = with_stack(|| registry.load(&named.version_path()))???;
        let id = id.ok_or_else(|| Failure::new(Exit::Failed, format!("{named} has no id")))?;
        if message.is_some() && schema.format() != Format::Protobuf {
            let text = format!("{named} is not a Protobuf schema, so it has no messages");
            return Err(Failure::new(Exit::Usage, text).hint("leave out the name of the message"));
        }
        let trial = schema.encode("{}", message.map(String::as_str)).err().map(|it| it.to_string());
        if let Some(reason) = trial.filter(|it| it.starts_with("the schema has no message")) {
            return Err(Failure::new(Exit::Usage, format!("{named}: {reason}")).hint(DESCRIBE));
        }
        Ok(Encoding { field, named: named.clone(), id, schema, message: message.cloned() })
    }

    fn encode(&self, json: &[u8]) -> Result<Vec<u8>, Failure> {
        let Encoding { field, named, id, schema, message } = self;
        let json = str::from_utf8(json).map_err(|_| {
            Failure::new(Exit::Failed, format!("has a {field} that is not UTF-8"))
                .hint("save the file as UTF-8")
        })?;
        let payload = schema.encode(json, message.as_deref()).map_err(|error| {
            let text = format!("has a {field} that does not match {named}: {error}");
            let form = match *field {
                "key" => "that does not contain the key separator",
                _ => "on one line",
            };
            Failure::new(Exit::Failed, text)
                .hint(format!("write the {field} as JSON {form}; {DESCRIBE}"))
        })?;
        Ok(schemas::frame(*id, &payload))
    }
}
