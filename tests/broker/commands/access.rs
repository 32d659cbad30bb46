//! Users, ACLs, quotas and the settings of running brokers.

mod acls;
mod quotas;
mod settings;
mod users;

use serde_json::Value;

use super::Subject;

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// For command lines whose words have no spaces.
impl Subject {
    fn text_of(&self, line: &str) -> String {
        self.run(&words(line))
    }

    fn json_of(&self, line: &str) -> Value {
        self.json(&words(line))
    }

    #[track_caller]
    fn refuses(&self, line: &str, code: i32, said: &str) {
        let (ended, errors) = self.refused(&words(line));
        assert!(ended == code && errors.contains(said), "{line}: exit code {ended}: {errors}");
    }
}

/// The rows of a table, with one space between cells.
fn rows(table: &str) -> Vec<String> {
    table.lines().skip(1).map(|row| Vec::from_iter(row.split_whitespace()).join(" ")).collect()
}
