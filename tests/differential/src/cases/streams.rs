//! The commands of streams groups. Like `raw`, they share nothing with the broker's code.
//!
//! `streams-beat MEMBER EPOCH` sends the member's last epoch if `EPOCH` is left out. A join has the topology: subtopology 0
//! reads `from=`; with `via=` it writes that repartition topic, which subtopology 1 reads; the last one has the changelog
//! `log=`. `owns=01,1` lists the active partitions of each subtopology.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::ApiKey;

use super::line::number;
use super::newest::{put_text, structure};
use super::{Line, Request, Side};
use crate::tree::Node;

const NO_TAGS: u8 = 0;
const TASKS: &str = "[ subtopology:s partitions:numbers ]";

pub(super) fn build_request(side: &Side, line: &Line) -> Option<Request> {
    let (version, mut body) = (line.number("v", 1), BytesMut::new());
    let key = match line.command {
        "streams-beat" => {
            heartbeat(side, line, &mut body);
            ApiKey::StreamsGroupHeartbeat
        }
        "streams-group" => {
            list(&mut body, &[side.group(line)], |body, name| put_text(body, name));
            body.put_slice(&[1, 1][..=version as usize]);
            ApiKey::StreamsGroupDescribe
        }
        _ => return None,
    };
    body.put_u8(NO_TAGS);
    Some(Request { key, version, body, decode })
}

fn list<T>(body: &mut BytesMut, items: &[T], put: impl Fn(&mut BytesMut, &T)) {
    body.put_u8(items.len() as u8 + 1);
    items.iter().for_each(|item| put(body, item));
}

fn nullable(body: &mut BytesMut, text: Option<&str>) {
    match text {
        Some(text) => put_text(body, text),
        None => body.put_u8(0),
    }
}

fn heartbeat(side: &Side, line: &Line, body: &mut BytesMut) {
    let member = line.word(0);
    let epoch: i32 = number(if line.word(1).parse::<i32>().is_ok() {
        line.word(1)
    } else {
        &side.ids[&side.name(&format!("epoch-{member}"))]
    });
    let joins = epoch == 0;
    put_text(body, side.group(line));
    put_text(body, member);
    body.put_i32(epoch);
    body.put_i32(0);
    nullable(body, line.value("instance"));
    nullable(body, None);
    body.put_i32(if joins { 60_000 } else { -1 });
    body.put_i8(if line.value("from").is_some() { 1 } else { -1 });
    if line.value("from").is_some() {
        topology(side, line, body);
    }
    match line.value("owns").or(joins.then_some("")) {
        None => body.put_slice(&[0; 3]),
        Some(owned) => {
            list(
                body,
                &Vec::from_iter(owned.split_terminator(',').enumerate()),
                |body, (at, digits)| {
                    put_text(body, &at.to_string());
                    list(body, digits.as_bytes(), |body, digit| {
                        body.put_i32((digit - b'0').into())
                    });
                    body.put_u8(NO_TAGS);
                },
            );
            body.put_slice(&[1; 2]);
        }
    }
    nullable(body, joins.then_some(member));
    body.put_i8(if line.has("endpoint") { 1 } else { -1 });
    if line.has("endpoint") {
        put_text(body, member);
        body.put_slice(&[0, 80, NO_TAGS]);
    }
    body.put_slice(&[joins.into(), 0, 0, line.has("shutdown").into()]);
}

fn topology(side: &Side, line: &Line, body: &mut BytesMut) {
    let names = |key| side.each(line.text(key, ""), |name, _, _| name.to_owned());
    let (from, via, log, none) = (names("from"), names("via"), names("log"), Vec::new());
    let subtopologies = match via.is_empty() {
        true => vec![("0", [&from, &log, &none, &none])],
        false => vec![("0", [&from, &none, &via, &none]), ("1", [&none, &log, &none, &via])],
    };
    let text = |body: &mut BytesMut, name: &String| put_text(body, name);
    let internal = |body: &mut BytesMut, name: &String| {
        put_text(body, name);
        body.put_slice(&[0, 0, 0, 0, 0, 0, 1, NO_TAGS]);
    };
    body.put_i32(line.number("topology", 1));
    list(body, &subtopologies, |body, (id, [sources, changelogs, sinks, repartitions])| {
        put_text(body, id);
        list(body, sources, text);
        list(body, &none, text);
        list(body, changelogs, internal);
        list(body, sinks, text);
        list(body, repartitions, internal);
        list(body, &[()][..usize::from(sources.len() > 1)], |body, ()| {
            list(body, &Vec::from_iter(0..sources.len() as i16), |body, at| body.put_i16(*at));
            body.put_slice(&[1, 1, NO_TAGS]);
        });
        body.put_u8(NO_TAGS);
    });
    body.put_u8(NO_TAGS);
}

fn decode(key: ApiKey, version: i16, body: &mut Bytes) -> Node {
    let since_1 = |old, new| if version == 0 { old } else { new };
    let layout = if key == ApiKey::StreamsGroupHeartbeat {
        let (lag, asks) =
            (since_1("lag:4 interval:4", "interval:4 lag:8"), since_1("", "asks_description:1"));
        let partitions = "[ topic:s partitions:numbers ]";
        format!(
            "throttle:4 error_code:2 error_message:s member_id:s member_epoch:4 heartbeat_interval:4 {lag} \
             status:[ status_code:1 status_error_message:s ] active:{TASKS} standby:{TASKS} warmup:{TASKS} {asks} \
             endpoint_epoch:4 endpoints:[ host:s port:2 tags:1 active:{partitions} standby:{partitions} ]"
        )
    } else {
        let topics = "[ name:s partitions:4 replicas:2 configs:[ key:s value:s ] ]";
        let (offsets, tasks) = (
            "[ subtopology:s partition:4 offset:8 ]",
            format!("active:{TASKS} standby:{TASKS} warmup:{TASKS}"),
        );
        let more = since_1("", "description:{ ] description_status:1 assignor:s");
        format!(
            "throttle:4 groups:[ error_code:2 error_message:s group_id:s state:s group_epoch:4 assignment_epoch:4 \
             topology:{{ epoch:4 subtopologies:[ id:s sources:texts sinks:texts changelogs:{topics} repartitions:{topics} ] ] \
             members:[ member_id:s member_epoch:4 instance:s rack:s client:s host:s topology_epoch:4 process:s \
             endpoint:{{ host:s port:2 ] client_tags:[ key:s value:s ] offsets:{offsets} end_offsets:{offsets} \
             {tasks} tags:1 {} target_tags:1 is_classic:1 ] operations:4 {more} ]",
            tasks.replace("active", "target_active").replace("standby", "target_standby").replace("warmup", "target_warmup")
        )
    };
    structure(layout.split_whitespace(), body)
}
