//! What is known about client libraries that a subscription can harm, and how each is spared.
//!
//! A library that embeds librdkafka may report any name and version. So every client other than Java's
//! is treated as if it had librdkafka's faults, whose remedies harm nobody. Pure.

use super::subscriptions::Wanted;

const JAVA: &str = "apache-kafka-java";
/// librdkafka counts the interval in microseconds, in 32 bits, and adds a fifth. Beyond that it asks without a pause.
const LIBRDKAFKA_INTERVAL_MAX_MS: i32 = 20 * 60_000;
/// All its metrics begin so.
const LIBRDKAFKA_PREFIX: &str = "org.apache.kafka.";

enum Clients {
    /// These releases, with any vendor's suffix.
    Java(&'static [&'static str]),
    Others,
}

type Remedy = fn(&mut Wanted);

static REMEDIES: [(Clients, Remedy); 3] = [
    // A consumer that is asked for metrics blocks for 30 seconds in `close` (KAFKA-17731). Confluent numbers 3.7 as 7.7.
    (Clients::Java(&["3.7.0", "3.7.1", "3.8.0", "7.7.0", "7.7.1"]), ask_for_nothing),
    (Clients::Others, shorten_the_interval),
    // Releases such as 2.8.0 apply only the last prefix, and 2.5.0 aborts its application if none of its metrics matches that.
    (Clients::Others, ask_for_all_of_librdkafka),
];

/// Adapts a subscription to the software that a client has named in ApiVersions.
pub(super) fn spare(name: &str, version: &str, wanted: &mut Wanted) {
    let is_release = |release: &&str| {
        let suffix = version.strip_prefix(release);
        suffix.is_some_and(|it| !it.starts_with(|it: char| it.is_ascii_digit()))
    };
    for (clients, remedy) in &REMEDIES {
        let applies = match clients {
            Clients::Java(releases) => name == JAVA && releases.iter().any(is_release),
            Clients::Others => name != JAVA,
        };
        if applies {
            remedy(wanted);
        }
    }
}

fn ask_for_nothing(wanted: &mut Wanted) {
    wanted.prefixes.clear();
}

fn shorten_the_interval(wanted: &mut Wanted) {
    wanted.interval_ms = wanted.interval_ms.min(LIBRDKAFKA_INTERVAL_MAX_MS);
}

fn ask_for_all_of_librdkafka(wanted: &mut Wanted) {
    let is_narrower = |last: &String| last != "*" && !LIBRDKAFKA_PREFIX.starts_with(last);
    wanted.ignored = wanted.prefixes.last().is_some_and(is_narrower).then_some(LIBRDKAFKA_PREFIX);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_library_gets_only_its_own_remedies() {
        let asked = |name, version, prefix: &str| {
            let prefixes = Vec::from_iter(prefix.split_terminator(',').map(str::to_owned));
            let mut wanted = Wanted { prefixes, ignored: None, interval_ms: 3_600_000 };
            spare(name, version, &mut wanted);
            (wanted.prefixes.len(), wanted.ignored.iter().count(), wanted.interval_ms / 60_000)
        };
        for version in ["3.7.0", "3.8.0.redhat-00007", "7.7.1-ccs"] {
            assert_eq!(asked(JAVA, version, "*"), (0, 0, 60), "{version}");
        }
        for version in ["3.7.2", "3.7.10", "3.8.1", "4.4.0"] {
            assert_eq!(asked(JAVA, version, "a"), (1, 0, 60), "{version}");
        }
        assert_eq!(asked("any", "3.7.0", "a"), (1, 1, 20));
        assert_eq!(asked("any", "v1", "org.apache,zzz"), (2, 1, 20));
        assert_eq!(asked("any", "v1", "a,org.apache"), (2, 0, 20));
        assert_eq!([asked("any", "v1", "*"), asked("any", "v1", "")], [(1, 0, 20), (0, 0, 20)]);
    }
}
