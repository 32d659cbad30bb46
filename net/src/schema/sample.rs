//! Generates valid bodies of every request, response and version from their definitions.
//!
//! For tests, which truncate, extend and change the bodies to see them refused. The broker itself
//! writes no requests. Pure; the same choices give the same bytes.

use bytes::{BufMut, Bytes, BytesMut};

use super::{request, Field, Kind};
use crate::registry::Api;

/// The values for strings and byte fields. Neither list may be empty.
#[derive(Debug, Clone, Copy)]
pub struct Palette<'a> {
    pub strings: &'a [&'a str],
    pub blobs: &'a [&'a [u8]],
}

/// Generates a body of that version; `None` for an API that is not served. `choices` determines
/// counts and values, and is repeated if it is too short.
pub fn sample(api: &Api, version: i16, choices: &[u8], palette: &Palette<'_>) -> Option<Bytes> {
    Some(of_fields(request(api.key)?, (api, version), choices, palette))
}

/// The same for a response.
pub fn response(api: &Api, version: i16, choices: &[u8], palette: &Palette<'_>) -> Option<Bytes> {
    Some(of_fields(super::responses::fields(api.key)?, (api, version), choices, palette))
}

fn of_fields(
    fields: &'static [Field],
    (api, version): (&Api, i16),
    choices: &[u8],
    palette: &Palette<'_>,
) -> Bytes {
    let (flexible, out) = (api.is_flexible(version), BytesMut::new());
    let mut author = Author { choices, taken: 0, palette, version, flexible, out, shapes: None };
    author.structure(fields);
    author.out.freeze()
}

/// How many elements an array has, and whether each begins with its number. If not, they are all the same.
#[derive(Debug, Clone, Copy)]
pub struct Shape {
    pub count: usize,
    pub is_numbered: bool,
}

/// As [`sample`], with small numbers, and with arrays of these shapes in the order of the definition. Further arrays
/// have one element. Also returns how many arrays it has met.
pub fn stretched(
    (api, version): (&Api, i16),
    choices: &[u8],
    palette: &Palette<'_>,
    shapes: &[Shape],
) -> Option<(Bytes, usize)> {
    let (flexible, out) = (api.is_flexible(version), BytesMut::new());
    let shapes = Some(Shapes { all: shapes, taken: 0, number: None });
    let mut author = Author { choices, taken: 0, palette, version, flexible, out, shapes };
    author.structure(request(api.key)?);
    Some((author.out.freeze(), author.shapes?.taken))
}

#[derive(Clone, Copy)]
struct Shapes<'a> {
    all: &'a [Shape],
    taken: usize,
    /// For the next field.
    number: Option<usize>,
}

/// The maximum number of elements in an array.
const ELEMENTS_MAX: usize = 3;

struct Author<'a> {
    choices: &'a [u8],
    taken: usize,
    palette: &'a Palette<'a>,
    version: i16,
    flexible: bool,
    out: BytesMut,
    shapes: Option<Shapes<'a>>,
}

impl Author<'_> {
    fn choose(&mut self, below: usize) -> usize {
        let choice = self.choices.get(self.taken % self.choices.len().max(1));
        self.taken += 1;
        usize::from(choice.copied().unwrap_or(0)) % below
    }

    fn structure(&mut self, fields: &'static [Field]) {
        for field in fields.iter().filter(|field| field.tag.is_none()) {
            if field.is_in(self.version) {
                self.value(field.kind);
            }
        }
        if self.flexible {
            self.tagged_section(fields);
        }
    }

    /// Writes every known tagged field, and one unknown field.
    fn tagged_section(&mut self, fields: &'static [Field]) {
        let known = fields.iter().filter(|field| field.is_in(self.version));
        let known: Vec<_> = known.filter_map(|field| Some((field.tag?, field.kind))).collect();
        self.varint(known.len() + 1);
        for (tag, kind) in known {
            let before = std::mem::take(&mut self.out);
            self.value(kind);
            let inner = std::mem::replace(&mut self.out, before);
            self.varint(tag as usize);
            self.varint(inner.len());
            self.out.put_slice(&inner);
        }
        self.out.put_slice(&[99, 3, 1, 2, 3]);
    }

    fn value(&mut self, kind: Kind) {
        match kind {
            Kind::Fixed(bytes) => self.fixed(bytes),
            Kind::String => {
                let strings = self.palette.strings;
                let string = strings[self.choose(strings.len())];
                let number =
                    self.number().filter(|it| *it > 0).map(|it| it.to_string()).unwrap_or_default();
                let string = &string.as_bytes()[number.len().min(string.len())..];
                self.length(number.len() + string.len(), false);
                self.out.put_slice(number.as_bytes());
                self.out.put_slice(string);
            }
            Kind::Bytes => {
                let blobs = self.palette.blobs;
                let blob = blobs[self.choose(blobs.len())];
                self.length(blob.len(), true);
                self.out.put_slice(blob);
            }
            Kind::FixedArray(element_bytes) => self.array(Kind::Fixed(element_bytes)),
            Kind::Strings => self.array(Kind::String),
            Kind::Array(element) => self.array(Kind::Structure(element)),
            Kind::Structure(fields) => self.structure(fields),
            Kind::Maybe(fields) => {
                let is_there = self.choose(2) == 1;
                self.out.put_i8(if is_there { 1 } else { -1 });
                if is_there {
                    self.structure(fields);
                }
            }
        }
    }

    /// Writes a number: zero, minus one, a small or any other one.
    fn fixed(&mut self, bytes: usize) {
        if let Some(number) = self.number() {
            return self.out.put_slice(&(number as u128).to_be_bytes()[16 - bytes..]);
        }
        match self.choose(if self.shapes.is_some() { 3 } else { 4 }) {
            0 => self.out.put_bytes(0, bytes),
            1 => self.out.put_bytes(0xff, bytes),
            2 => {
                self.out.put_bytes(0, bytes - 1);
                let small = self.choose(8);
                self.out.put_u8(small as u8);
            }
            _ => {
                for _ in 0..bytes {
                    let byte = self.choose(256);
                    self.out.put_u8(byte as u8);
                }
            }
        }
    }

    fn number(&mut self) -> Option<usize> {
        self.shapes.as_mut()?.number.take()
    }

    fn array(&mut self, element: Kind) {
        let Some(shapes) = self.shapes else {
            let count = self.choose(ELEMENTS_MAX + 1);
            self.length(count, true);
            return (0..count).for_each(|_| self.value(element));
        };
        let one = Shape { count: 1, is_numbered: true };
        let (shape, taken) = (shapes.all.get(shapes.taken).unwrap_or(&one), self.taken);
        self.length(shape.count, true);
        for number in 0..shape.count {
            let number = Some(if shape.is_numbered { number } else { 0 });
            (self.shapes, self.taken) =
                (Some(Shapes { taken: shapes.taken + 1, number, ..shapes }), taken);
            self.value(element);
        }
    }

    fn length(&mut self, length: usize, wide: bool) {
        match (self.flexible, wide) {
            (true, _) => self.varint(length + 1),
            (false, true) => self.out.put_i32(length as i32),
            (false, false) => self.out.put_i16(length as i16),
        }
    }

    fn varint(&mut self, value: usize) {
        let mut rest = value;
        while rest >= 0x80 {
            self.out.put_u8(rest as u8 | 0x80);
            rest >>= 7;
        }
        self.out.put_u8(rest as u8);
    }
}
