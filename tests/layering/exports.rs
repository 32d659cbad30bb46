//! The crates are internal, so they export only what another crate of this tree uses.
//!
//! The lint `unreachable_pub` covers private modules. This covers the public ones, by names: types
//! are left out, because a caller can use one without naming it.

use std::collections::{BTreeMap, BTreeSet};

use super::text::{code_only, shipped};
use super::{is_test_file, report, sources};

/// The directory of the library that has this file.
fn library_of(file: &str) -> Option<&str> {
    let is_program = file.contains("/src/bin/") || file.starts_with("tests/differential/");
    file.split_once("/src/").map(|(directory, _)| directory).filter(|_| !is_program)
}

/// The name of the function or constant that this line exports.
fn exported(line: &str) -> Option<&str> {
    let mut words = line.trim_start().strip_prefix("pub ")?.split(|it| !is_of_name(it));
    let is_keyword = |word: &str| ["const", "static", "async", "unsafe", "fn"].contains(&word);
    words.next().filter(|word| is_keyword(word))?;
    words.find(|word| !is_keyword(word)).filter(|it| !it.is_empty())
}

fn is_of_name(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

#[test]
fn another_crate_names_each_exported_function_and_constant() {
    let all = sources(|_| true);
    let mut users = BTreeMap::<&str, BTreeSet<Option<&str>>>::new();
    for (file, source) in &all {
        // With the literals, because a format string can name a constant.
        for word in source.split(|it| !is_of_name(it)) {
            users.entry(word).or_default().insert(library_of(file));
        }
    }
    let mut problems = Vec::new();
    // raft-rs uses `raft/proto`.
    for (file, source) in
        all.iter().filter(|(file, _)| !is_test_file(file) && !file.starts_with("raft/proto/"))
    {
        let Some(library) = library_of(file) else { continue };
        let code = shipped(source);
        let unused = code
            .lines()
            .filter_map(exported)
            .filter(|name| users[name].iter().all(|user| *user == Some(library)));
        problems.extend(
            unused.map(|name| format!("{file}: no other crate uses {name}; make it private")),
        );
    }
    report(problems);
}

#[test]
fn no_item_is_hidden_or_kept_for_old_callers() {
    let mut problems = Vec::new();
    for (file, source) in sources(|_| true) {
        let code = code_only(&source);
        let found = ["[doc(hidden)]", "#[deprecated"].into_iter().filter(|it| code.contains(it));
        problems.extend(found.map(|it| format!("{file} has {it}: change the callers instead")));
    }
    report(problems);
}
