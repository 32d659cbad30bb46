//! The tests of the crate, through its public interface.
//!
//! Random tests are seeded. `CHRONIK_LONG=1` runs more seeds and the largest hostile inputs.
//! Tests run on threads with 2 MiB of stack, as the crate does in the broker.

mod checks;
mod errors;
mod identity;
mod java;
mod json_validation;
mod limits;
mod protobuf;
mod random_avro;
mod random_json;
mod random_protobuf;
mod records;
mod values;
mod verdicts;

use schemas::{Format, Import, Schema};

fn parse(format: Format, text: &str) -> Schema {
    parse_with(format, text, &[])
}

fn parse_with(format: Format, text: &str, imports: &[(&str, &str)]) -> Schema {
    let imports: Vec<_> = imports.iter().map(|(name, text)| Import { name, text }).collect();
    Schema::parse(format, text, &imports).unwrap_or_else(|error| panic!("{error}\n{text}"))
}

fn proto3(text: &str) -> String {
    format!("syntax = \"proto3\";\n{text}")
}

/// An Avro record named R.
fn record(fields: &str) -> String {
    format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#)
}

fn short_or_long<T>(short: T, long: T) -> T {
    if std::env::var_os("CHRONIK_LONG").is_some() {
        long
    } else {
        short
    }
}

fn pick<T: Clone>(random: &mut fastrand::Rng, choices: &[T]) -> T {
    choices[random.usize(..choices.len())].clone()
}

/// What a property test has seen. One-sided verdicts would make it prove nothing.
#[derive(Debug, Default)]
struct Tally {
    compatible: usize,
    incompatible: usize,
    /// The records or verdicts that a judge has confirmed.
    checked: usize,
}

impl Tally {
    fn count(&mut self, reader: &Schema, writer: &Schema) -> bool {
        let compatible = reader.problems_reading(writer).is_empty();
        // Equal schemas are trivially compatible.
        self.compatible += usize::from(compatible && reader.text(false) != writer.text(false));
        self.incompatible += usize::from(!compatible);
        compatible
    }

    fn assert_balanced(&self, pairs: u64) {
        println!("{pairs} pairs: {self:?}");
        assert!(self.compatible.min(self.incompatible) as u64 >= pairs / 6, "{self:?}");
        assert!(self.checked >= self.compatible, "{self:?}");
    }
}
