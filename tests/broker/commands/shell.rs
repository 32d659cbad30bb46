//! `help`, `version`, `completion` and `man`. None of them needs a broker.

use std::process::Command;

use serde_json::{json, Value};

use super::{printed, refusal};
use crate::support::{output, run};

fn has(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|directory| directory.join(program).exists())
}

#[test]
fn help_and_version_say_what_their_flags_say() {
    for names in [&[][..], &["standalone"], &["topic"], &["topic", "create"], &["help"]] {
        let by_flag = printed(run(&[names, &["--help"]].concat()));
        assert_eq!(printed(run(&[&["help"], names].concat())), by_flag);
    }
    for (line, hint) in [
        (&["help", "topc"][..], "did you mean `topic`?"),
        (&["help", "topic", "craete"], "did you mean `create`?"),
        (&["man", "topic", "zzz"], "`chronik-server topic --help` lists"),
        (&["help", "produce", "orders"], "leave out `orders`"),
        (&["completion", "csh"], "bash, zsh, fish"),
    ] {
        let (code, message) = refusal(run(line));
        assert!(code == 2 && message.contains(hint), "{code}: {message}");
    }

    let text = printed(run(&["version"]));
    assert_eq!(text, printed(run(&["--version"])));
    let fields: Value =
        serde_json::from_str(&printed(run(&["version", "--output", "json"]))).unwrap();
    let level = &fields["format_level_max"];
    assert!(text.ends_with(&format!("0 to {level})\n")), "{text}");
    let version = env!("CARGO_PKG_VERSION");
    assert_eq!(
        fields,
        json!({"name": "chronik-server", "version": version, "format_level_min": 0, "format_level_max": level})
    );
}

#[test]
fn shells_complete_commands_flags_and_values() {
    let directory = tempfile::tempdir().unwrap();
    let script = |shell: &str| {
        let path = directory.path().join(shell);
        std::fs::write(&path, printed(run(&["completion", shell]))).unwrap();
        path
    };
    let (bash, zsh, fish) = (script("bash"), script("zsh"), script("fish"));
    // Calls the function that the script has registered, as bash does at a tab.
    let tab = r#"source "$0"; COMP_WORDS=(chronik-server "$@"); COMP_CWORD=$#
        [[ $(complete -p chronik-server) =~ -F\ ([^ ]+) ]]
        "${BASH_REMATCH[1]}" chronik-server "${COMP_WORDS[-1]}" "${COMP_WORDS[-2]}"
        echo "${COMPREPLY[*]}""#;
    for (line, completed) in [
        ("top", "topic"),
        ("topic cr", "create"),
        ("topic create orders --replication-f", "--replication-factor"),
        ("group reset-offsets --bootstrap-s", "--bootstrap-server"),
        ("bench --output j", "json"),
        ("help stand", "standalone"),
    ] {
        let mut command = Command::new("bash");
        command.args(["-c", tab]).arg(&bash).args(line.split(' '));
        assert_eq!(printed(output(&mut command)).trim(), completed, "{line}");
    }
    for (shell, script) in [("zsh", zsh), ("fish", fish)] {
        assert!(std::fs::read_to_string(&script).unwrap().contains("replication-factor"));
        if has(shell) {
            printed(output(Command::new(shell).arg("-n").arg(script)));
        }
    }
}

#[test]
fn every_command_has_a_page_that_renders() {
    let directory = tempfile::tempdir().unwrap();
    let pages = directory.path().join("man/man1");
    printed(run(&["man", "--dir", pages.to_str().unwrap()]));
    let read = |name: &str| std::fs::read_to_string(pages.join(format!("{name}.1"))).unwrap();
    assert_eq!(read("chronik-server-topic-create"), printed(run(&["man", "topic", "create"])));
    assert_eq!(read("chronik-server"), printed(run(&["man"])));
    let paths = Vec::from_iter(std::fs::read_dir(&pages).unwrap().map(|it| it.unwrap().path()));
    for path in &paths {
        let page = std::fs::read_to_string(path).unwrap().replace("\\-", "-");
        let named = page.lines().filter_map(|line| line.strip_suffix("(1)"));
        named.filter(|name| !name.contains(' ')).for_each(|name| drop(read(name)));
    }

    let (code, message) = refusal(run(&["man", "--dir", paths[0].to_str().unwrap()]));
    assert!(code == 1 && message.contains("cannot be written"), "{code}: {message}");

    if has("groff") {
        let mut groff = Command::new("groff");
        let rendered =
            output(groff.args(["-man", "-k", "-Tutf8", "-P-cbou", "-ww", "-Wbreak"]).args(&paths));
        assert_eq!(String::from_utf8_lossy(&rendered.stderr), "");
        let text = printed(rendered);
        assert!(text.contains("CHRONIK-SERVER-TOPIC-CREATE(1)"), "{text}");
        assert!(text.contains("2  invalid usage or configuration\n"), "{text}");
    }
}
