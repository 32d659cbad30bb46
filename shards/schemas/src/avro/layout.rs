//! Checks that bytes are one value of an Avro schema, without building that value.
//!
//! Logical types count as the types that they annotate. Each field and each item costs a step, which
//! also bounds the values that take no bytes.

use super::{Avro, Kind};
use crate::walk::{invalid, nest, take, text, varint, within, Budget, Walked};

/// The types of a schema, at the same positions.
pub(crate) struct Layout {
    nodes: Vec<Node>,
    root: usize,
}

enum Node {
    Boolean,
    Int,
    Long,
    /// Also null, float and double.
    Fixed(u64),
    Bytes,
    String,
    /// The number of symbols.
    Enum(usize),
    Array(usize),
    Map(usize),
    Union(Box<[usize]>),
    Record(Box<[(usize, Box<str>)]>),
}

impl Layout {
    pub(crate) fn new(avro: &Avro) -> Layout {
        let node = |kind: &Kind| match kind {
            Kind::Null => Node::Fixed(0),
            Kind::Boolean => Node::Boolean,
            Kind::Int => Node::Int,
            Kind::Long => Node::Long,
            Kind::Float => Node::Fixed(4),
            Kind::Double => Node::Fixed(8),
            Kind::Bytes => Node::Bytes,
            Kind::String => Node::String,
            Kind::Array(items) => Node::Array(*items),
            Kind::Map(values) => Node::Map(*values),
            Kind::Union(ids) => Node::Union(ids.as_slice().into()),
            Kind::Record(fields) => {
                Node::Record(fields.iter().map(|(name, it)| (it.type_, (**name).into())).collect())
            }
            Kind::Enum { symbols, .. } => Node::Enum(symbols.len()),
            Kind::Fixed(size) => Node::Fixed(*size as u64),
        };
        Layout { nodes: avro.types.iter().map(|it| node(&it.kind)).collect(), root: avro.root }
    }

    pub(crate) fn size_bytes(&self) -> usize {
        let own_bytes = |node: &Node| match node {
            Node::Union(ids) => size_of_val(&**ids),
            Node::Record(all) => all.iter().map(|it| size_of_val(it) + it.1.len()).sum(),
            _ => 0,
        };
        self.nodes.iter().map(|it| size_of_val(it) + own_bytes(it)).sum()
    }

    pub(crate) fn check(&self, mut payload: &[u8], budget: &mut Budget) -> Walked {
        // Confluent's serializers write top-level bytes without a length.
        if matches!(self.nodes[self.root], Node::Bytes) {
            return Ok(());
        }
        self.value(self.root, &mut payload, budget, 1)?;
        match payload.len() {
            0 => Ok(()),
            rest => Err(invalid(format_args!("{rest} bytes follow the end of the record"))),
        }
    }

    /// Inlined, so that only a record, an array or a map costs a call.
    #[inline(always)]
    fn value(&self, id: usize, rest: &mut &[u8], budget: &mut Budget, depth: usize) -> Walked {
        let mut node = &self.nodes[id];
        if let Node::Union(ids) = node {
            node = &self.nodes[ids[position(rest, ids.len(), "branch")?]];
        }
        match node {
            Node::Boolean => match take(rest, 1)? {
                [0 | 1] => Ok(()),
                _ => Err(invalid("a boolean must be 0 or 1")),
            },
            Node::Int => match u32::try_from(varint(rest)?) {
                Ok(_) => Ok(()),
                Err(_) => Err(invalid("the number is too large for an int")),
            },
            Node::Long => varint(rest).map(drop),
            Node::Fixed(size) => take(rest, *size).map(drop),
            Node::Bytes => sized(rest).map(drop),
            Node::String => text(sized(rest)?),
            Node::Enum(symbols) => position(rest, *symbols, "symbol").map(drop),
            Node::Array(items) => self.blocks((*items, false), rest, budget, depth),
            Node::Map(values) => self.blocks((*values, true), rest, budget, depth),
            Node::Record(fields) => self.record(fields, rest, budget, depth),
            Node::Union(_) => Err(invalid("a union cannot be the branch of a union")),
        }
    }

    fn record(
        &self,
        fields: &[(usize, Box<str>)],
        rest: &mut &[u8],
        budget: &mut Budget,
        depth: usize,
    ) -> Walked {
        nest(depth)?;
        budget.spend(1 + fields.len())?;
        for (id, name) in fields {
            self.value(*id, rest, budget, depth + 1).map_err(|error| within(error, name))?;
        }
        Ok(())
    }

    /// The entries of a map appear in an error's path by their position too.
    fn blocks(
        &self,
        (id, has_keys): (usize, bool),
        rest: &mut &[u8],
        budget: &mut Budget,
        depth: usize,
    ) -> Walked {
        nest(depth)?;
        let mut place = 0_u64;
        loop {
            let count = long(rest)?;
            if count == 0 {
                return Ok(());
            }
            // Readers use this size to skip the block.
            let size = if count < 0 { Some(long(rest)?) } else { None };
            let before = rest.len();
            for _ in 0..count.unsigned_abs() {
                budget.spend(1)?;
                let key = if has_keys { sized(rest).and_then(text) } else { Ok(()) };
                let item = key.and_then(|()| self.value(id, rest, budget, depth + 1));
                item.map_err(|error| within(error, place))?;
                place += 1;
            }
            if size.is_some_and(|size| size != (before - rest.len()) as i64) {
                return Err(invalid("a block does not have the size that it states"));
            }
        }
    }
}

#[inline(always)]
fn long(rest: &mut &[u8]) -> Walked<i64> {
    let zigzag = varint(rest)?;
    Ok((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64))
}

#[inline(always)]
fn sized<'a>(rest: &mut &'a [u8]) -> Walked<&'a [u8]> {
    let length = u64::try_from(long(rest)?).map_err(|_| invalid("the length is negative"))?;
    take(rest, length)
}

#[inline(always)]
fn position(rest: &mut &[u8], count: usize, what: &str) -> Walked<usize> {
    let number = long(rest)?;
    let known = usize::try_from(number).ok().filter(|it| *it < count);
    known.ok_or_else(move || invalid(format_args!("the type has no {what} number {number}")))
}
