//! `data_dir` in the file of a broker that the systemd unit or the image starts, with the variables
//! that these two really set.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::{assert_records, line, screen, succeeds, write_records};
use crate::support::{ports, Broker};

/// The text of each, how it begins a variable, and its default directory.
const STARTERS: [(&str, &str, &str); 2] = [
    (include_str!("../../../deploy/chronik.service"), "Environment=", "/var/lib/chronik"),
    (include_str!("../../../deploy/Containerfile"), "ENV ", "/data"),
];

/// A machine on which the directory `default` stands for the default directory of a starter.
struct Installation {
    root: tempfile::TempDir,
    variables: Vec<(String, String)>,
}

impl Installation {
    fn new((text, prefix, default): (&str, &str, &str)) -> Installation {
        let root = tempfile::tempdir().unwrap();
        let path = |name| root.path().join(name).display().to_string();
        let set = text.lines().filter_map(|line| line.strip_prefix(prefix)?.split_once('='));
        let mut variables = Vec::from_iter(
            set.map(|(name, value)| (name.to_owned(), value.replace(default, &path("default")))),
        );
        variables.push(("CHRONIK_CONFIG".to_owned(), path("chronik.toml")));
        fs::write(path("chronik.toml"), "").unwrap();
        Installation { root, variables }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    fn set_data_dir(&self, name: &str) {
        fs::write(self.path("chronik.toml"), format!("data_dir = {:?}\n", self.path(name)))
            .unwrap();
    }

    fn host(&self) -> impl Fn(&mut Command) + Send + Sync + 'static {
        let variables = self.variables.clone();
        move |command| {
            command.envs(variables.clone());
        }
    }

    /// Every command works on this directory, which has the records of `write_records`.
    fn assert_commands_use(&self, directory: &Path) {
        let directory = directory.to_str().unwrap();
        let listed = succeeds(self.host(), &["config", "check"]);
        assert!(listed.contains(&format!("\ndata_dir = \"{directory}\"")), "{listed}");
        let said = succeeds(self.host(), &["doctor", "--disk-reserve-bytes", "0"]);
        assert_eq!(line(&said, "data directory"), format!("data directory ok {directory}"));
        let json = succeeds(self.host(), &["doctor", "--disk-reserve-bytes=0", "--output=json"]);
        assert!(json.contains("\"data folder\""), "a released name has changed: {json}");
        assert!(succeeds(self.host(), &["inspect"]).contains("kept"));
        fs::remove_file(Path::new(directory).join("lock")).unwrap();
        succeeds(self.host(), &["repair", "--yes"]);
        assert!(Path::new(directory).join("lock").exists(), "repair has locked another folder");
    }
}

#[test]
fn the_records_go_where_the_file_says() {
    for starter in STARTERS {
        let installation = Installation::new(starter);
        installation.set_data_dir("nvme");
        let mut broker = Broker::start_on(installation.host(), &[]);
        write_records(|_| {}, &broker);
        broker.kill();
        assert!(!installation.path("default").exists());
        installation.assert_commands_use(&installation.path("nvme"));
    }
}

#[test]
fn a_node_stays_with_its_records_until_they_are_moved_as_it_says() {
    let installation = Installation::new(STARTERS[0]);
    let (default, nvme) = (installation.path("default"), installation.path("nvme"));
    let mut broker = Broker::start_on(installation.host(), &[]);
    write_records(|_| {}, &broker);
    broker.kill();
    installation.assert_commands_use(&default);

    installation.set_data_dir("nvme");
    broker.restart();
    assert_records(|_| {}, &broker);
    assert!(broker.terminate().success());
    installation.assert_commands_use(&default);
    assert!(!nvme.exists());

    let log = broker.log();
    let copy = log.split('`').find(|part| part.starts_with("cp -a ")).expect("a command");
    assert!(Command::new("sh").args(["-c", copy]).status().unwrap().success());
    // The copy could be incomplete or stale, so the broker does not guess.
    assert_eq!(broker.try_restart().and_then(|status| status.code()), Some(4));
    broker.wait_for_line("two directories hold data");
    fs::rename(&default, installation.path("elsewhere")).unwrap();
    installation.assert_commands_use(&nvme);
    broker.restart();
    assert_records(|_| {}, &broker);
    assert!(!default.exists());
}

#[test]
fn what_overrules_the_file_is_named_at_the_start_without_any_secret() {
    let installation = Installation::new(STARTERS[0]);
    let file = format!(
        "data_dir = \"/nowhere\"\nnum_partitions = 2\nshards = 1\ngossip.key = \"secret-of-the-file\"\n\
         gossip.bind = \"127.0.0.1:{}\"\nbootstrap_expect = 1\nnode_id = 1\nadvertised_addr = \"127.0.0.1\"\n",
        ports::reserve()
    );
    // The Raft port is the next one.
    let mut reserved = std::iter::repeat_with(ports::reserve);
    let port = reserved.find(|port| ports::reserve() == port + 1).unwrap().to_string();
    fs::write(installation.path("chronik.toml"), file).unwrap();
    let (variables, other) = (installation.host(), installation.path("other"));
    let host = move |command: &mut Command| {
        variables(command.env("CHRONIK_DATA_DIR", &other).env("CHRONIK_NUM_PARTITIONS", "3"));
        command.env("CHRONIK_GOSSIP_KEY", "secret-of-the-variable");
    };
    let broker =
        Broker::start_on(host, &["--num-partitions", "4", "--shards", "1", "--kafka-port", &port]);
    let log = screen(&broker);
    assert!(installation.path("other/node").exists());
    for named in [
        "environment CHRONIK_DATA_DIR overrules data_dir in ",
        "flag --num-partitions overrules num_partitions in ",
        "chronik.toml:2: it is 4, not 2",
        "environment CHRONIK_GOSSIP_KEY overrules gossip.key in ",
    ] {
        assert!(log.contains(named), "no `{named}` in:\n{log}");
    }
    assert!(!log.contains("secret-of") && !log.contains("overrules shards"), "{log}");
}
