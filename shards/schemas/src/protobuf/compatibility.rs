//! Whether one Protobuf file reads the data of another, by the rules of Confluent's registry.
//!
//! Messages are matched by name and fields by number. Imported messages are compared where fields
//! use them. The rules accept some changes that can break a reader: `bytes` to `string`, a repeated
//! number to one without a label, a string or message that becomes required, and merged oneofs.
//! Unlike Confluent's, they also compare groups, and the type of a field that changes its oneof.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use prost_reflect::{
    Cardinality, FieldDescriptor, Kind, MessageDescriptor, OneofDescriptor, Syntax,
};

use super::stand_in::declared;
use super::{type_name, Protobuf};
use crate::check::{Check, Checker, Verdict};

impl Protobuf {
    pub(crate) fn problems_reading(&self, writer: &Protobuf) -> Vec<String> {
        let mut comparison =
            Comparison { check: Check::new(), pending: VecDeque::new(), seen: BTreeSet::new() };
        let verdict = comparison.files(self, writer);
        comparison.check.finish(verdict)
    }
}

/// No rule has alternatives, so a queue replaces recursion.
struct Comparison {
    check: Check<()>,
    /// The reader's and the writer's message.
    pending: VecDeque<(MessageDescriptor, MessageDescriptor)>,
    seen: BTreeSet<(String, String)>,
}

impl Checker for Comparison {
    type Pair = ();

    fn check(&mut self) -> &mut Check<()> {
        &mut self.check
    }
}

impl Comparison {
    fn files(&mut self, reader: &Protobuf, writer: &Protobuf) -> Verdict {
        let (read, written) = (reader.file.package_name(), writer.file.package_name());
        if read != written {
            return self.fail(format_args!(
                "the reader's package is {read:?}, but the writer's is {written:?}"
            ));
        }
        let mut compatible = true;
        for written in writer.file.parent_pool().all_messages() {
            if written.parent_file() != writer.file || written.is_map_entry() {
                continue;
            }
            // A message that moved to an import has no message indexes any more.
            let read = reader.file.parent_pool().get_message_by_name(written.full_name());
            match read.filter(|read| read.parent_file() == reader.file) {
                Some(read) => self.enqueue(read, written),
                None => {
                    let rule = "the reader lacks the writer's message";
                    compatible &= self.at(written.full_name(), |this| this.fail(rule))?;
                }
            }
        }
        while let Some((read, written)) = self.pending.pop_front() {
            compatible &= self.at(read.full_name(), |this| this.messages(&read, &written))?;
        }
        Ok(compatible)
    }

    fn enqueue(&mut self, read: MessageDescriptor, written: MessageDescriptor) {
        if self.seen.insert((read.full_name().to_string(), written.full_name().to_string())) {
            self.pending.push_back((read, written));
        }
    }

    fn messages(&mut self, reader: &MessageDescriptor, writer: &MessageDescriptor) -> Verdict {
        let mut compatible = true;
        for read in reader.fields() {
            compatible &=
                self.at(declared(read.name()), |this| match writer.get_field(read.number()) {
                    Some(written) => this.fields(&read, &written),
                    None => {
                        this.require(!read.is_required(), "the writer lacks this required field")
                    }
                })?;
        }
        for written in writer.fields().filter(|it| reader.get_field(it.number()).is_none()) {
            let rule = "the reader lacks this required field";
            compatible &= self
                .at(declared(written.name()), |this| this.require(!written.is_required(), rule))?;
        }
        let oneofs = writer.oneofs().filter(|oneof| !oneof.is_synthetic());
        let oneofs: BTreeMap<_, _> = oneofs.map(|it| (it.name().to_string(), it)).collect();
        for read in reader.oneofs().filter(|oneof| !oneof.is_synthetic()) {
            compatible &= self.at(declared(read.name()), |this| {
                this.oneof(&read, oneofs.get(read.name()), writer)
            })?;
        }
        Ok(compatible)
    }

    fn fields(&mut self, reader: &FieldDescriptor, writer: &FieldDescriptor) -> Verdict {
        let (read, written) = (reader.kind(), writer.kind());
        let has_same_type = match (&read, &written) {
            (Kind::Message(read), Kind::Message(written)) => {
                let are_maps = read.is_map_entry() && written.is_map_entry();
                let is_same = are_maps || local_name(read) == local_name(written);
                if is_same {
                    self.enqueue(read.clone(), written.clone());
                }
                is_same && reader.is_group() == writer.is_group()
            }
            _ => family(&read) == family(&written),
        };
        if !has_same_type {
            let (read, written) = (type_name(&read), type_name(&written));
            return self
                .fail(format_args!("the reader's {read} cannot read the writer's {written}"));
        }
        let repeats = |field: &FieldDescriptor| field.cardinality() == Cardinality::Repeated;
        let is_number = !matches!(read, Kind::String | Kind::Bytes | Kind::Message(_));
        if is_number && has_label(reader) && has_label(writer) && repeats(reader) != repeats(writer)
        {
            return self.fail("a number cannot change between single and repeated");
        }
        let rule = "the field is required for the reader, but not for the writer";
        let is_checked = is_in_oneof(writer) || (is_number && has_label(writer));
        self.require(!is_checked || !reader.is_required() || writer.is_required(), rule)
    }

    fn oneof(
        &mut self,
        read: &OneofDescriptor,
        namesake: Option<&OneofDescriptor>,
        writer: &MessageDescriptor,
    ) -> Verdict {
        let numbers: BTreeSet<_> = read.fields().map(|field| field.number()).collect();
        let mut members = namesake.into_iter().flat_map(|oneof| oneof.fields());
        if let Some(lost) = members.find(|field| !numbers.contains(&field.number())) {
            return self.fail(format_args!(
                "the reader's oneof lacks the field {}",
                declared(lost.name())
            ));
        }
        let written = Vec::from_iter(numbers.iter().filter_map(|it| writer.get_field(*it)));
        let rule = "the reader's oneof has several fields that the writer can set together";
        self.require(written.len() <= 1 || written.iter().all(is_in_oneof), rule)
    }
}

/// The name without the package, which an imported type may change.
fn local_name(message: &MessageDescriptor) -> &str {
    message.full_name()[message.package_name().len()..].trim_start_matches('.')
}

fn is_in_oneof(field: &FieldDescriptor) -> bool {
    field.containing_oneof().is_some_and(|it| !it.is_synthetic())
}

/// Whether the text says `optional`, `required` or `repeated`.
fn has_label(field: &FieldDescriptor) -> bool {
    match field.parent_file().syntax() {
        Syntax::Proto2 => !is_in_oneof(field),
        Syntax::Proto3 => field.is_list() || field.field_descriptor_proto().proto3_optional(),
    }
}

/// The types of one family have the same encoding.
fn family(kind: &Kind) -> &'static str {
    match kind {
        Kind::Int32 | Kind::Int64 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => {
            "int"
        }
        Kind::Sint32 | Kind::Sint64 => "sint",
        Kind::String | Kind::Bytes => "bytes",
        Kind::Fixed32 | Kind::Sfixed32 => "fixed32",
        Kind::Fixed64 | Kind::Sfixed64 => "fixed64",
        Kind::Float => "float",
        Kind::Double => "double",
        Kind::Message(_) => "message",
    }
}
