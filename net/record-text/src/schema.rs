//! Where the conversions of a schema registry meet records and lines.
//!
//! Each pair is a key and a value. The callers convert them; this crate reads no schema.

use net::records::Record;

use crate::output::Enough;

/// Gives the JSON of a key and a value, or None for one that stays as it is. After an error, the
/// record is not printed.
pub type Decode<'a> = &'a mut dyn FnMut(&Record<'_>) -> Result<[Option<String>; 2], Enough>;

/// Gives the bytes for a key and a value, or None for one that stays as it is. After an error, the
/// round ends before the line.
pub type Encode<'a> = &'a mut dyn FnMut([Option<&[u8]>; 2]) -> Result<[Option<Vec<u8>>; 2], Enough>;

/// The header that can name the schema of a key.
pub const KEY_HEADER: &str = "__key_schema_id";

/// A key or value, and the header that names its schema.
pub type Field<'a> = (&'a [u8], Option<&'a [u8]>);

/// The key and the value, unless they are null or certainly have no schema.
pub fn fields<'a>(record: &Record<'a>) -> [Option<Field<'a>>; 2] {
    [(record.key, KEY_HEADER), (record.value, "__value_schema_id")].map(|(data, name)| {
        let headers = record.headers().map_while(Result::ok);
        let header = headers.filter(|it| it.key == name.as_bytes()).last().and_then(|it| it.value);
        // No schema has the id 0, and small 64-bit integers, which are common keys, begin like it.
        data.filter(|data| header.is_some() || !data.starts_with(&[0; 5])).map(|it| (it, header))
    })
}
