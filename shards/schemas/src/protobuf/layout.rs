//! Checks that bytes are one message of a Protobuf file, without building that message.
//!
//! As for any reader, unknown fields and unknown values of an enum are valid. A known field must have
//! the wire type of its declaration, a string must be UTF-8, and a required field must be present.

use indexmap::IndexMap;
use prost_reflect::{Kind, MessageDescriptor};

use super::stand_in::declared;
use super::{indexes, Protobuf, FIELD_NUMBER_MAX};
use crate::walk::{invalid, nest, take, text, varint, within, Budget, Walked};
use crate::Framed;

const VARINT: u64 = 0;
const EIGHT_BYTES: u64 = 1;
const SIZED: u64 = 2;
const GROUP_START: u64 = 3;
const GROUP_END: u64 = 4;
const FOUR_BYTES: u64 = 5;

/// The messages that a record can have. They refer to each other by their position.
pub(crate) struct Layout {
    messages: Vec<Message>,
    /// Those at the top of the file.
    outermost: Vec<usize>,
}

#[derive(Default)]
struct Message {
    name: Box<str>,
    /// With its extensions, by number.
    fields: Vec<Field>,
    nested: Vec<usize>,
    has_required: bool,
}

struct Field {
    number: u64,
    name: Box<str>,
    shape: Shape,
    is_list: bool,
    is_required: bool,
}

#[derive(Clone, Copy)]
enum Shape {
    /// With its wire type.
    Number(u64),
    Bytes,
    String,
    Message(usize),
    Group(usize),
}

/// The messages that have a position so far, by their full names.
#[derive(Default)]
struct Found(IndexMap<String, MessageDescriptor>);

impl Found {
    fn position(&mut self, message: MessageDescriptor) -> usize {
        self.0.insert_full(message.full_name().to_owned(), message).0
    }

    fn shape(&mut self, kind: Kind, is_group: bool) -> Shape {
        match kind {
            Kind::Message(message) if is_group => Shape::Group(self.position(message)),
            Kind::Message(message) => Shape::Message(self.position(message)),
            Kind::String => Shape::String,
            Kind::Bytes => Shape::Bytes,
            Kind::Double | Kind::Fixed64 | Kind::Sfixed64 => Shape::Number(EIGHT_BYTES),
            Kind::Float | Kind::Fixed32 | Kind::Sfixed32 => Shape::Number(FOUR_BYTES),
            _ => Shape::Number(VARINT),
        }
    }

    fn message(&mut self, message: &MessageDescriptor) -> Message {
        let mut fields = Vec::from_iter(message.fields().map(|it| Field {
            number: it.number().into(),
            name: declared(it.name()).into(),
            shape: self.shape(it.kind(), it.is_group()),
            is_list: it.is_list(),
            is_required: it.is_required(),
        }));
        fields.extend(message.extensions().map(|it| Field {
            number: it.number().into(),
            name: it.json_name().into(),
            shape: self.shape(it.kind(), it.is_group()),
            is_list: it.is_list(),
            is_required: false,
        }));
        fields.sort_unstable_by_key(|it| it.number);
        Message {
            name: message.full_name().into(),
            has_required: fields.iter().any(|it| it.is_required),
            nested: message.child_messages().map(|it| self.position(it)).collect(),
            fields,
        }
    }
}

impl Layout {
    pub(crate) fn new(protobuf: &Protobuf) -> Layout {
        let (mut found, mut messages) = (Found::default(), Vec::new());
        let outermost = protobuf.indexed.messages().map(|it| found.position(it)).collect();
        while let Some(next) = found.0.get_index(messages.len()).map(|(_, it)| it.clone()) {
            messages.push(found.message(&next));
        }
        // The default for a map's missing value is an empty message, which lacks its required fields.
        for (entry, _) in found.0.values().enumerate().filter(|(_, it)| it.is_map_entry()) {
            if let [_, Field { shape: Shape::Message(value), .. }] = messages[entry].fields[..] {
                let is_required = messages[value].has_required;
                messages[entry].fields[1].is_required |= is_required;
                messages[entry].has_required |= is_required;
            }
        }
        Layout { messages, outermost }
    }

    pub(crate) fn size_bytes(&self) -> usize {
        let fields = self.messages.iter().flat_map(|it| &it.fields);
        let fields = fields.map(|it| size_of_val(it) + it.name.len());
        fields.chain(self.messages.iter().map(|it| size_of_val(it) + it.name.len())).sum()
    }

    pub(crate) fn name(&self, record: &Framed<'_>) -> Option<&str> {
        self.split(record).map(|(message, _)| &*message.name)
    }

    pub(crate) fn check(&self, record: &Framed<'_>, budget: &mut Budget) -> Walked {
        let (message, mut rest) = self.split(record).ok_or_else(|| invalid(indexes::UNKNOWN))?;
        self.fields((message, None), &mut rest, budget, 1)
    }

    /// The message that a record names, and its bytes. The cases are those of `Protobuf::decode`.
    fn split<'a>(&self, record: &Framed<'a>) -> Option<(&Message, &'a [u8])> {
        let first = || Some((&self.messages[*self.outermost.first()?], record.payload));
        let mut rest = record.payload;
        match record.indexes {
            Some([]) => first(),
            Some(mut indexes) => Some((self.indexed(&mut indexes)?, rest)),
            None => match self.indexed(&mut rest) {
                Some(message) => Some((message, rest)),
                None => first().filter(|_| indexes::may_be_absent(record.payload)),
            },
        }
    }

    fn indexed(&self, bytes: &mut &[u8]) -> Option<&Message> {
        let count = indexes::next(bytes)?;
        let first = if count == 0 { 0 } else { indexes::next(bytes)? };
        let mut message = &self.messages[*self.outermost.get(first)?];
        for _ in 1..count {
            message = &self.messages[*message.nested.get(indexes::next(bytes)?)?];
        }
        Some(message)
    }

    /// Reads to the end of the bytes, or of the group with this number.
    fn fields(
        &self,
        (message, group): (&Message, Option<u64>),
        rest: &mut &[u8],
        budget: &mut Budget,
        depth: usize,
    ) -> Walked {
        nest(depth)?;
        let mut are_present = vec![false; usize::from(message.has_required) * message.fields.len()];
        budget.spend(1 + are_present.len())?;
        while group.is_some() || !rest.is_empty() {
            budget.spend(2)?;
            let key = varint(rest)?;
            let (number, wire_type) = (key >> 3, key & 7);
            if !(1..=FIELD_NUMBER_MAX as u64).contains(&number) {
                return Err(invalid(format_args!("a field cannot have the number {number}")));
            }
            if wire_type == GROUP_END && group == Some(number) {
                break;
            }
            let Ok(at) = message.fields.binary_search_by_key(&number, |it| it.number) else {
                let skipped = self.unknown((number, wire_type), rest, budget, depth);
                skipped.map_err(|error| within(error, number))?;
                continue;
            };
            let field = &message.fields[at];
            let value = self.value((field, wire_type), rest, budget, depth);
            value.map_err(|error| within(error, &field.name))?;
            are_present.get_mut(at).into_iter().for_each(|it| *it = true);
        }
        match message.fields.iter().zip(are_present).find(|(it, is)| it.is_required && !is) {
            Some((field, _)) => Err(within(invalid("the required field is missing"), &field.name)),
            None => Ok(()),
        }
    }

    #[inline(always)]
    fn value(
        &self,
        (field, wire_type): (&Field, u64),
        rest: &mut &[u8],
        budget: &mut Budget,
        depth: usize,
    ) -> Walked {
        match (field.shape, wire_type) {
            (Shape::Number(own), _) if own == wire_type => number(own, rest),
            (Shape::Number(own), SIZED) if field.is_list => {
                let mut packed = sized(rest)?;
                budget.spend(packed.len())?;
                while !packed.is_empty() {
                    number(own, &mut packed)?;
                }
                Ok(())
            }
            (Shape::Bytes, SIZED) => sized(rest).map(drop),
            (Shape::String, SIZED) => text(sized(rest)?),
            (Shape::Message(id), SIZED) => {
                self.fields((&self.messages[id], None), &mut sized(rest)?, budget, depth + 1)
            }
            (Shape::Group(id), GROUP_START) => {
                self.fields((&self.messages[id], Some(field.number)), rest, budget, depth + 1)
            }
            _ => Err(invalid(format_args!("the field's type cannot have wire type {wire_type}"))),
        }
    }

    fn unknown(
        &self,
        (field, wire_type): (u64, u64),
        rest: &mut &[u8],
        budget: &mut Budget,
        depth: usize,
    ) -> Walked {
        match wire_type {
            SIZED => sized(rest).map(drop),
            GROUP_START => self.fields((&Message::default(), Some(field)), rest, budget, depth + 1),
            _ => number(wire_type, rest),
        }
    }
}

#[inline(always)]
fn number(wire_type: u64, rest: &mut &[u8]) -> Walked {
    match wire_type {
        VARINT => varint(rest).map(drop),
        EIGHT_BYTES => take(rest, 8).map(drop),
        FOUR_BYTES => take(rest, 4).map(drop),
        _ => Err(invalid(format_args!("no value can begin with wire type {wire_type}"))),
    }
}

#[inline(always)]
fn sized<'a>(rest: &mut &'a [u8]) -> Walked<&'a [u8]> {
    let length = varint(rest)?;
    take(rest, length)
}
