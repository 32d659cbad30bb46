//! Links, anchors and paths in the Markdown files lead somewhere, and the manual's index leads to every
//! page of the manual.
//!
//! A path is a word of code that begins with a top directory of the repository, or that ends like a
//! source file and has a slash. The second kind may be the end of a longer path.

use std::collections::BTreeSet;
use std::path::Path;

use super::{read, root};

/// Directories that builds and the README's examples make.
const UNTRACKED: [&str; 7] = ["target", "node_modules", "data", "data1", "data2", "data3", "certs"];
const SOURCE_ENDINGS: [&str; 4] = [".rs", ".md", ".sh", ".py"];

/// All files and directories, relative to the root.
fn tree() -> BTreeSet<String> {
    let (mut found, mut directories) = (BTreeSet::new(), vec![root().to_owned()]);
    while let Some(directory) = directories.pop() {
        for entry in std::fs::read_dir(directory).unwrap().map(Result::unwrap) {
            let name = entry.file_name().to_string_lossy().into_owned();
            if UNTRACKED.contains(&&*name) || name.starts_with('.') && name != ".ci" {
                continue;
            }
            found.insert(entry.path().strip_prefix(root()).unwrap().display().to_string());
            directories.extend(entry.file_type().unwrap().is_dir().then(|| entry.path()));
        }
    }
    found
}

/// The text of a page outside of code, and the code in it: spans and the lines of blocks.
fn prose_and_code(page: &str) -> (String, Vec<&str>) {
    let (mut prose, mut code) = (String::new(), Vec::new());
    for (nth, part) in page.split("```").enumerate() {
        if nth % 2 == 1 {
            code.extend(part.lines());
            continue;
        }
        prose.extend(part.split('`').step_by(2));
        code.extend(part.split('`').skip(1).step_by(2));
    }
    (prose, code)
}

/// The anchors of a page's headings, as GitHub makes them.
fn anchors(page: &str) -> Vec<String> {
    let lines = page.split("```").step_by(2).flat_map(str::lines);
    let titles = lines.filter(|line| line.starts_with('#')).map(|it| it.trim_start_matches('#'));
    let is_kept = |c: &char| c.is_alphanumeric() || "-_ ".contains(*c);
    let kept = titles.map(|title| title.trim().chars().filter(is_kept).collect::<String>());
    kept.map(|title| title.to_lowercase().replace(' ', "-")).collect()
}

fn links(prose: &str) -> impl Iterator<Item = &str> {
    let targets = prose.split("](").skip(1).filter_map(|rest| Some(rest.split_once(')')?.0));
    targets.filter(|target| !target.contains("://"))
}

/// The links and paths of `page` that lead nowhere, if it is stored as the file `name`.
fn dead_ends(name: &str, page: &str, tree: &BTreeSet<String>) -> Vec<String> {
    let directory = root().join(name).parent().unwrap().to_owned();
    let is_good_link = |link: &&str| match link.split_once('#') {
        None => directory.join(link).exists(),
        Some(("", anchor)) => anchors(page).iter().any(|found| found == anchor),
        Some((file, anchor)) => std::fs::read_to_string(directory.join(file))
            .is_ok_and(|other| anchors(&other).iter().any(|found| found == anchor)),
    };
    let (prose, code) = prose_and_code(page);
    let words = code.iter().flat_map(|code| code.split([' ', '(', ')', '"', '\'', ',', ':']));
    let dead_paths = words.filter(|word| is_dead_path(word, &directory, tree));
    links(&prose).filter(|link| !is_good_link(link)).chain(dead_paths).map(str::to_owned).collect()
}

fn is_dead_path(word: &str, directory: &Path, tree: &BTreeSet<String>) -> bool {
    let is_plain = word.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c));
    let Some((first, _)) = word.split_once('/').filter(|_| is_plain) else { return false };
    let path = word.trim_end_matches('/');
    let is_path = tree.contains(first) || SOURCE_ENDINGS.iter().any(|end| path.ends_with(end));
    let ending = format!("/{path}");
    is_path
        && !tree.contains(path)
        && !directory.join(path).exists()
        && !tree.iter().any(|found| found.ends_with(&ending))
}

#[test]
fn links_anchors_and_paths_exist() {
    let tree = tree();
    assert!(tree.contains("docs/monitoring.md"));
    let pages = tree.iter().filter(|name| name.ends_with(".md"));
    let of_page = |name: &String| {
        let dead = dead_ends(name, &read(name), &tree);
        (!dead.is_empty()).then(|| format!("{name}: {}", dead.join(", ")))
    };
    let problems: Vec<String> = pages.filter_map(of_page).collect();
    assert!(problems.is_empty(), "these lead nowhere:\n{}", problems.join("\n"));
}

#[test]
fn the_index_links_to_every_page() {
    let (prose, _) = prose_and_code(&read("docs/README.md"));
    let linked = Vec::from_iter(links(&prose).chain(["README.md"]).map(|it| format!("docs/{it}")));
    let is_page = |name: &String| name.starts_with("docs/") && name.ends_with(".md");
    let missing: Vec<String> =
        tree().into_iter().filter(|name| is_page(name) && !linked.contains(name)).collect();
    assert!(missing.is_empty(), "the table in docs/README.md lacks {missing:?}");
}

#[test]
fn each_kind_of_dead_end_is_found() {
    let page = "# A `first` page\n\
                [good](limits.md#sizes) [good](#a-first-page) [good](https://example.com/gone)\n\
                [bad](gone.md) [bad](limits.md#gone) [bad](#gone) `[code](ignored.md)`\n\
                `src/main.rs` `broker/main.rs` `src/gone` `broker/gone.rs` `records/s`\n\
                ```sh\n# gone\ntests/gone.sh target/debug/x\n```\n";
    let expected =
        ["gone.md", "limits.md#gone", "#gone", "src/gone", "broker/gone.rs", "tests/gone.sh"];
    assert_eq!(dead_ends("docs/page.md", page, &tree()), expected);
}
