//! The metrics that a client pushes (KIP-714), in OpenTelemetry's encoding.

/// The name, the attributes and the value.
pub type Metric<'a> = (&'a str, &'a [(&'a str, &'a str)], f64);

/// One whose name ends with `.total` is a monotonic sum, and any other a gauge.
pub fn metrics(all: &[Metric<'_>]) -> Vec<u8> {
    let encoded = all.iter().flat_map(|(name, attributes, value)| {
        let mut point = [&[4 << 3 | 1][..], &value.to_le_bytes()].concat();
        for (key, text) in *attributes {
            let pair = [field(1, key.as_bytes()), field(2, &field(1, text.as_bytes()))];
            point.extend(field(7, &pair.concat()));
        }
        let data = match name.ends_with(".total") {
            true => field(7, &[field(1, &point), vec![3 << 3, 1]].concat()),
            false => field(5, &field(1, &point)),
        };
        field(1, &field(2, &field(2, &[field(1, name.as_bytes()), data].concat())))
    });
    encoded.collect()
}

fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
    let (mut field, mut length) = (vec![number << 3 | 2], bytes.len());
    while length > 127 {
        field.push(length as u8 | 128);
        length >>= 7;
    }
    [&field, &[length as u8][..], bytes].concat()
}
