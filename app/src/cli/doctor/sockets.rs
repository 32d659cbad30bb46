//! The doctor's checks of TCP for nodes that are far apart. Only reads files in /proc.
//!
//! A connection carries one buffer in each round trip. The broker sets no sizes, so the kernel's limits decide.

use shards::config::timings::{Timings, NEAR};

use super::check::{Check, Verdict};
use super::machine::text_of;

const KEEP: &str = "on every node, and keep the setting in /etc/sysctl.d";

/// There are none for nodes in one datacentre.
pub(crate) fn checks(timings: &Timings) -> Vec<Check> {
    if timings.round_trip <= NEAR {
        return Vec::new();
    }
    let setting = |name: &str| text_of(&format!("/proc/sys/net/ipv4/{name}"));
    vec![
        buffer("tcp_wmem", &setting("tcp_wmem"), timings),
        buffer("tcp_rmem", &setting("tcp_rmem"), timings),
        slow_start(&setting("tcp_slow_start_after_idle")),
    ]
}

/// `sizes` are the least, the first and the largest size of a buffer.
fn buffer(name: &'static str, sizes: &str, timings: &Timings) -> Check {
    let sizes: Vec<u64> = sizes.split_whitespace().filter_map(|it| it.parse().ok()).collect();
    let [least, first, largest] = sizes[..] else { return Check::ok(name, "unknown") };
    let (needed, ms) = (timings.socket_buffer_bytes(), timings.round_trip.as_millis() as u64);
    if largest >= needed {
        return Check::ok(name, format!("up to {largest} bytes, enough for {ms} ms"));
    }
    let found = format!(
        "up to {largest} bytes: at {ms} ms a connection carries at most {} MB/s",
        largest / ms / 1000
    );
    let change = format!(
        "run `sysctl net.ipv4.{name}='{least} {first} {}'` {KEEP}",
        needed.next_power_of_two()
    );
    Check::bad(name, Verdict::Warn, found, change)
}

fn slow_start(after_idle: &str) -> Check {
    const WHAT: &str = "slow start";
    match after_idle {
        "" => Check::ok(WHAT, "unknown"),
        "0" => Check::ok(WHAT, "connections keep their speed while they are idle"),
        _ => Check::bad(
            WHAT,
            Verdict::Warn,
            "after a short pause, a large batch needs several round trips",
            format!("run `sysctl net.ipv4.tcp_slow_start_after_idle=0` {KEEP}"),
        ),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_defaults_of_linux_are_enough_only_for_near_nodes() {
        let at = |ms| Timings::for_round_trip(Duration::from_millis(ms));
        let usual = "4096\t16384\t4194304";
        assert!(checks(&at(1)).is_empty());
        assert_eq!(buffer("tcp_wmem", usual, &at(5)).verdict, Verdict::Ok);
        let far = buffer("tcp_wmem", usual, &at(80));
        assert!(far.found.ends_with("at most 52 MB/s"), "{far:?}");
        assert!(far.change.contains("net.ipv4.tcp_wmem='4096 16384 67108864'"), "{far:?}");
        assert_eq!(buffer("tcp_wmem", "4096 16384 67108864", &at(80)).verdict, Verdict::Ok);
        assert_eq!(
            (slow_start("1").verdict, slow_start("0").verdict),
            (Verdict::Warn, Verdict::Ok)
        );
    }
}
