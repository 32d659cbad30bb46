//! The rules for principals against Kafka's own classes.
//!
//! A line of a table has a kind, the rules, a principal or subject, and Kafka's name, or `!` for its
//! error. `tests/security/names.sh` has Kafka check `names.tsv`, and generate a much longer table.

use x509_cert::der::Decode;

use crate::sasl::kerberos::Rules;
use crate::tls::{written_subject, PrincipalRules};

/// Our name and Kafka's. A kind with `?` marks a line on which we must fail.
fn names(line: &str) -> (Option<String>, &str) {
    let [kind, rules, input, of_kafka] = Vec::from_iter(line.split('\t'))[..] else {
        panic!("a line needs four columns: {line}");
    };
    let ours = match kind.trim_end_matches('?') {
        "kerberos" => Rules::parse(rules).ok().and_then(|it| it.user(input, "HOME")),
        "ssl" => PrincipalRules::parse(rules).ok().and_then(|it| it.user(input)),
        "subject" => {
            let der = data_encoding::HEXLOWER.decode(input.as_bytes()).unwrap();
            written_subject(&x509_cert::name::Name::from_der(&der).unwrap())
        }
        other => panic!("unknown kind {other}"),
    };
    (ours, of_kafka)
}

#[test]
fn the_examples_get_the_names_that_kafka_gives() {
    for line in include_str!("names.tsv").lines().filter(|it| !it.starts_with('#')) {
        let (ours, of_kafka) = names(line);
        let expected = if line.contains("?\tRULE") { "!" } else { of_kafka };
        assert_eq!(ours.as_deref().unwrap_or("!"), expected, "{line}");
    }
}

#[test]
fn a_text_that_cannot_be_matched_as_in_java_does_not_reach_a_later_rule() {
    let rules = PrincipalRules::parse("RULE:^CN=(.*)$/$1/,DEFAULT").unwrap();
    assert_eq!(rules.user("CN=a\u{2028}"), None);
    assert!(PrincipalRules::parse(&format!("RULE:{}/a/", "(".repeat(100_000))).is_err());
}

#[test]
fn spellings_that_java_rejects_keep_their_meaning() {
    let rules = PrincipalRules::parse("RULE:^CN=(?P<a_b>[^,]+),O=(.*)$/${a_b}_${2}x/").unwrap();
    assert_eq!(rules.user("CN=al,O=shop").as_deref(), Some("al_shopx"));
}

#[test]
#[ignore = "tests/security/names.sh runs it with a table from Kafka"]
fn a_rule_gives_the_name_that_kafka_gives_or_an_error() {
    let table = std::fs::read_to_string(std::env::var("TABLE_OF_NAMES").unwrap()).unwrap();
    let (mut named, mut same, mut other) = (0, 0, Vec::new());
    for line in table.lines() {
        let (ours, of_kafka) = names(line);
        named += usize::from(of_kafka != "!");
        match ours {
            Some(name) if name == of_kafka => same += 1,
            Some(name) => other.push(format!("{line}\t{name}")),
            None => {}
        }
    }
    println!("{} lines; Kafka gives {named} names, and we give {same}", table.lines().count());
    other.sort_by_key(String::len);
    assert!(
        other.is_empty(),
        "{} others:\n{}",
        other.len(),
        other[..other.len().min(20)].join("\n")
    );
    // Refusing everything would pass too.
    assert!(same * 2 > named);
}
