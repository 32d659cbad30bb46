//! Reads one record from a JSON object, in the form of `consume`, the HTTP API or `kcat -J`.
//!
//! A record that was printed incompletely is rejected. So is an unknown field, which may be a
//! misspelt one. `docs/reference/json.md` lists the forms.

use data_encoding::{BASE64, HEXLOWER_PERMISSIVE};
use serde::Deserialize;

use super::{raw, Header, NoRecord};

const PAIR_FIELDS: &[&str] = &["key", "key_encoding", "value", "value_encoding"];
/// `topic` and `offset` say where a record was read, and have no effect. Nor have the decoded
/// fields, so a copy has the original bytes.
const COMMON_FIELDS: &[&str] =
    &["key", "headers", "partition", "topic", "offset", "key_decoded", "value_decoded"];
const OWN_FIELDS: &[&str] =
    &["value", "key_encoding", "value_encoding", "timestamp_ms", "timestamp", "headers_incomplete"];
const KCAT_FIELDS: &[&str] = &["payload", "ts", "tstype", "broker"];

const WRONG_HEADERS: NoRecord = NoRecord::Wrong {
    field: "headers",
    expected: r#"{"NAME":"VALUE"}, [{"key":"NAME","value":"VALUE"}] or ["NAME","VALUE"], with names in UTF-8"#,
};

type Content = Result<Option<Vec<u8>>, NoRecord>;

/// A record that a JSON object describes.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Described {
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub headers: Vec<Header>,
    pub partition: Option<i32>,
    /// Milliseconds since 1970, or -1 for a record without a timestamp.
    pub timestamp_ms: Option<i64>,
}

/// Where a record comes in. Both inputs read every printed form alike. They differ only in what
/// scripts already rely on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Input {
    /// Any other JSON than a string is stored as it was written. The last of two equal fields counts.
    Lines,
    /// An object with only `encoding` and `data` is decoded. Other JSON and equal fields are rejected.
    Http,
}

/// The fields of an object, each as it was written.
struct Fields<'a>(Vec<(&'static str, &'a [u8])>);

/// A key or value of the HTTP API. A response has all four fields.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Data {
    encoding: String,
    data: String,
    size_bytes: Option<usize>,
    truncated: Option<bool>,
}

impl Input {
    /// Reads one of the records of a [`Listed`](super::Listed).
    pub fn record(self, object: &[u8]) -> Result<Described, NoRecord> {
        let fields = self.fields(object, &[COMMON_FIELDS, OWN_FIELDS, KCAT_FIELDS])?;
        let is_kcat = fields.has("payload");
        let foreign = if is_kcat { OWN_FIELDS } else { KCAT_FIELDS };
        if let Some(name) = foreign.iter().find(|name| fields.has(name)) {
            return Err(NoRecord::Unknown(name.to_string()));
        }
        if !is_kcat && str::from_utf8(object).is_err() {
            return Err(NoRecord::NotUtf8);
        }
        let value = if is_kcat { "payload" } else { "value" };
        // A forgotten value must not delete a key.
        if !fields.has(value) {
            return Err(NoRecord::NoValue);
        }
        if fields.given("headers_incomplete").is_some_and(|it| it != b"false") {
            return Err(NoRecord::IncompleteHeaders);
        }
        Ok(Described {
            key: self.encoded(&fields, "key", "key_encoding")?,
            value: self.encoded(&fields, value, "value_encoding")?,
            headers: fields.given("headers").map_or(Ok(Vec::new()), |it| self.headers(it))?,
            partition: fields.given("partition").map_or(Ok(None), partition)?,
            timestamp_ms: timestamp_ms(&fields)?,
        })
    }

    fn fields<'a>(
        self,
        object: &'a [u8],
        known: &[&[&'static str]],
    ) -> Result<Fields<'a>, NoRecord> {
        if !object.starts_with(b"{") {
            return Err(NoRecord::NoObject);
        }
        let mut fields = Vec::with_capacity(10);
        for (written, value) in raw::members(object) {
            let name = known.iter().copied().flatten().find(|name| raw::is_named(written, name));
            let name = *name.ok_or_else(|| raw::unknown(written))?;
            match fields.iter_mut().find(|(other, _)| *other == name) {
                Some(_) if self == Input::Http => return Err(NoRecord::Repeated(name)),
                Some(field) => *field = (name, value),
                None => fields.push((name, value)),
            }
        }
        Ok(Fields(fields))
    }

    /// The bytes of a key or value, whose encoding another field may name.
    fn encoded(self, fields: &Fields<'_>, field: &'static str, encoding: &'static str) -> Content {
        let text = fields.given(field).unwrap_or(b"null");
        let Some(name) = fields.given(encoding) else { return self.content(text, field) };
        match raw::string(name).as_deref() {
            Some(b"utf8" | b"utf-8") if self == Input::Lines && text.starts_with(b"{") => {
                Ok(Some(text.into()))
            }
            Some(b"utf8" | b"utf-8") => self.content(text, field),
            Some(b"base64") if text == b"null" => Ok(None),
            Some(b"base64") => {
                let decoded = raw::string(text).and_then(|text| BASE64.decode(&text).ok());
                decoded.map(Some).ok_or(NoRecord::Wrong { field, expected: "base64" })
            }
            _ => Err(NoRecord::Wrong { field: encoding, expected: "\"utf8\" or \"base64\"" }),
        }
    }

    fn content(self, text: &[u8], field: &'static str) -> Content {
        let data = match text {
            b"null" => return Ok(None),
            [b'"', ..] => {
                let wrong = NoRecord::Wrong { field, expected: "valid Unicode" };
                return raw::string(text).map(Some).ok_or(wrong);
            }
            [b'{', ..] => serde_json::from_slice::<Data>(text).ok(),
            _ => None,
        };
        match (data.filter(|data| self == Input::Http || data.is_printed()), self) {
            (Some(data), _) => data.decode(field).map(Some),
            (None, Input::Lines) => Ok(Some(text.into())),
            (None, Input::Http) => Err(NoRecord::NoContent(field)),
        }
    }

    fn headers(self, text: &[u8]) -> Result<Vec<Header>, NoRecord> {
        let name = |name: Option<Vec<u8>>| {
            name.and_then(|name| String::from_utf8(name).ok()).ok_or(WRONG_HEADERS)
        };
        if !matches!(text, [b'[' | b'{', ..]) {
            return Err(WRONG_HEADERS);
        }
        let (mut items, mut headers) = (raw::items(text), Vec::new());
        while let Some(item) = items.next() {
            headers.push(match item {
                // The items of an object, and those of kcat's array, are names and values in turn.
                [b'"', ..] => {
                    let value = items.next().ok_or(WRONG_HEADERS)?;
                    (name(raw::string(item))?, self.content(value, "headers")?)
                }
                [b'{', ..] => {
                    let fields = self.fields(item, &[PAIR_FIELDS])?;
                    let part = |field, encoding| match Input::Http.encoded(&fields, field, encoding)
                    {
                        Err(NoRecord::Truncated(_)) => Err(NoRecord::Truncated("headers")),
                        other => other,
                    };
                    (name(part("key", "key_encoding")?)?, part("value", "value_encoding")?)
                }
                _ => return Err(NoRecord::NoHeader),
            });
        }
        Ok(headers)
    }
}

impl<'a> Fields<'a> {
    fn has(&self, name: &str) -> bool {
        self.0.iter().any(|(other, _)| *other == name)
    }

    /// None if the field is absent or null.
    fn given(&self, name: &str) -> Option<&'a [u8]> {
        self.0.iter().find(|(other, text)| *other == name && *text != b"null").map(|it| it.1)
    }
}

impl Data {
    fn is_printed(&self) -> bool {
        self.size_bytes.is_some()
            && self.truncated.is_some()
            && matches!(&*self.encoding, "text" | "base64")
    }

    fn decode(self, field: &'static str) -> Result<Vec<u8>, NoRecord> {
        let decode = |alphabet: &data_encoding::Encoding, encoding| {
            let digits = String::from_iter(self.data.split_whitespace());
            alphabet.decode(digits.as_bytes()).or(Err(NoRecord::Undecodable { field, encoding }))
        };
        let bytes = match &*self.encoding {
            "text" => self.data.into_bytes(),
            "base64" => decode(&BASE64, "base64")?,
            "hex" => decode(&HEXLOWER_PERMISSIVE, "hex")?,
            _ => {
                return Err(NoRecord::Wrong { field: "encoding", expected: "text, base64 or hex" })
            }
        };
        // A script that edits the data need not correct the size.
        match self.truncated.unwrap_or(self.size_bytes > Some(bytes.len())) {
            true => Err(NoRecord::Truncated(field)),
            false => Ok(bytes),
        }
    }
}

fn partition(text: &[u8]) -> Result<Option<i32>, NoRecord> {
    match serde_json::from_slice(text) {
        Ok(number @ 0..) => Ok(Some(number)),
        // Kafka's clients write -1 for any partition.
        Ok(-1) => Ok(None),
        _ => Err(NoRecord::Wrong { field: "partition", expected: "a whole number from 0" }),
    }
}

fn timestamp_ms(fields: &Fields<'_>) -> Result<Option<i64>, NoRecord> {
    let given = |field| Some((field, fields.given(field)?));
    let Some((field, time)) = ["timestamp_ms", "timestamp", "ts"].into_iter().find_map(given)
    else {
        return Ok(None);
    };
    let date = || zoned(str::from_utf8(&raw::string(time)?).ok()?);
    // This field names no unit. As milliseconds, ten digits are in 1970, and retention would delete the record.
    let is_seconds =
        |number| field == "timestamp" && (1_000_000_000..10_000_000_000).contains(&number);
    let ms = serde_json::from_slice::<i64>(time)
        .ok()
        .map(|it| if is_seconds(it) { it * 1_000 } else { it })
        .or_else(|| Some(date()?.timestamp_millis()));
    let expected = "milliseconds since 1970, or a time such as \"2026-03-01T14:30:00Z\"";
    // A record without a timestamp has -1.
    ms.filter(|ms| *ms >= -1).map(Some).ok_or(NoRecord::Wrong { field, expected })
}

/// RFC 3339. The seconds may be missing, and the offset may be written `+0100` or `+01`, as in ISO 8601.
fn zoned(text: &str) -> Option<chrono::DateTime<chrono::FixedOffset>> {
    let formats = ["%FT%T%.f %#z", "%F %T%.f %#z", "%FT%R %#z", "%F %R %#z"];
    let loose = || formats.iter().find_map(|it| chrono::DateTime::parse_from_str(text, it).ok());
    chrono::DateTime::parse_from_rfc3339(text).ok().or_else(loose)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_inputs_read_every_printed_form_alike() {
        let forms: [&[u8]; 3] = [
            br#"{"topic":"t","partition":2,"offset":9,"timestamp_ms":1500000000,"key":null,
                "key_encoding":"utf8","value":"/wAi","value_encoding":"base64","headers":[
                {"key":"a","value":"1"},{"key":"a","value":null}]}"#,
            br#"{"partition":2,"offset":9,"timestamp_ms":1500000000,"key":null,
                "value":{"encoding":"base64","data":"/wAi","size_bytes":3,"truncated":false},"headers":[
                {"key":"a","value":{"encoding":"text","data":"1","size_bytes":1,"truncated":false}},
                {"key":"a","value":null}]}"#,
            b"{\"topic\":\"t\",\"partition\":2,\"offset\":9,\"tstype\":\"create\",\"ts\":1500000000,\
              \"broker\":1,\"headers\":[\"a\",\"1\",\"a\",null],\"key\":null,\"payload\":\"\xff\\u0000\\\"\"}",
        ];
        let expected = Described {
            key: None,
            value: Some(b"\xff\0\"".into()),
            headers: vec![("a".into(), Some(b"1".into())), ("a".into(), None)],
            partition: Some(2),
            timestamp_ms: Some(1_500_000_000),
        };
        for input in [Input::Lines, Input::Http] {
            forms.iter().for_each(|form| assert_eq!(input.record(form).unwrap(), expected));
            assert_eq!(input.record(b"{\"value\":\"\xe9\"}"), Err(NoRecord::NotUtf8));
        }
    }

    #[test]
    fn an_object_that_no_response_has_keeps_the_meaning_of_its_input() {
        let value = |input: Input, fields: &str| {
            let record = input.record(format!("{{\"value\":{fields}}}").as_bytes());
            String::from_utf8(record.unwrap().value.unwrap()).unwrap()
        };
        let short = r#"{"encoding":"base64","data":"YQ=="}"#;
        assert_eq!([value(Input::Lines, short), value(Input::Http, short)], [short, "a"]);
        let printed = r#"{"encoding":"text","data":"edited","size_bytes":9,"truncated":false}"#;
        assert_eq!(value(Input::Lines, printed), "edited");
        assert_eq!(value(Input::Lines, &format!(r#"{printed},"value_encoding":"utf8""#)), printed);
    }
}
