//! Tests the links within the documentation, and the references to it in the source.

use super::{files, read, root};

fn without_code_blocks(page: &str) -> String {
    page.split("```").step_by(2).collect()
}

/// Returns the anchor that GitHub and mdBook generate for a heading.
fn anchor(heading: &str) -> String {
    let kept = heading.trim_start_matches('#').trim().chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
    kept.collect::<String>().to_lowercase().replace(' ', "-")
}

#[test]
fn every_link_resolves_and_every_page_is_in_the_book() {
    let manual = root().join("docs");
    let summary = read("docs/SUMMARY.md");
    let mut broken = Vec::new();
    let top = ["README.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md"].map(|name| root().join(name));
    let indexes = ["core-examples.md", "deployment-table.md", "destructive-operations.md", "known-bugs.md"];
    let indexes = indexes.map(|name| root().join("tests").join(name));
    for page in files("docs", "md").into_iter().chain(top).chain(indexes) {
        let in_manual = page.strip_prefix(&manual).ok();
        if in_manual
            .is_some_and(|name| !name.ends_with("SUMMARY.md") && !summary.contains(&format!("({})", name.display())))
        {
            broken.push(format!("{} is not in SUMMARY.md", page.display()));
        }
        let text = without_code_blocks(&read(&page));
        for link in
            text.split("](").skip(1).filter_map(|rest| rest.split(')').next()).filter(|link| !link.starts_with("http"))
        {
            let (file, section) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() { page.clone() } else { page.with_file_name(file) };
            let within =
                if in_manual.is_some() { &manual } else { root() }.canonicalize().expect("the path should exist");
            let has_section = || {
                without_code_blocks(&read(&target)).lines().any(|line| line.starts_with('#') && anchor(line) == section)
            };
            if !(target.canonicalize().is_ok_and(|target| target.starts_with(within))
                && (section.is_empty() || has_section()))
            {
                broken.push(format!("{}: {link}", page.display()));
            }
        }
    }
    assert!(broken.is_empty(), "{broken:?}");
}

#[test]
fn tests_cited_for_destructive_operations_exist() {
    let page = read("tests/destructive-operations.md");
    let tests: Vec<_> = page.split('`').skip(1).step_by(2).filter_map(|code| code.rsplit_once("::")).collect();
    assert!(!tests.is_empty());
    for (module, prefix) in tests {
        let root = if module.contains("::tests::") { "src" } else { "tests/it" };
        let source = read(format!("{root}/{}.rs", module.replace("::", "/")));
        assert!(source.contains(&format!("fn {prefix}")), "{module} has no test {prefix}");
    }
}

#[test]
fn pages_and_sections_mentioned_in_source_exist() {
    let kinds =
        [("src", "rs"), ("src", "toml"), ("examples", "toml"), ("deploy", "yaml"), ("docs", "yml"), ("docs", "toml")];
    for file in kinds.into_iter().flat_map(|(directory, extension)| files(directory, extension)) {
        let text = read(&file).replace(['\\', '`'], "");
        let words = text.split(|c: char| !c.is_ascii_alphanumeric() && !"/._-".contains(c));
        for page in words.filter(|word| word.starts_with("docs/")).map(|word| word.trim_end_matches('.')) {
            assert!(root().join(page).exists(), "{}: {page}", file.display());
            for (end, _) in text.match_indices(&format!("\" in {page}")) {
                let section = text.split_at(end).0.rsplit('"').next().unwrap();
                assert!(read(page).contains(&format!("# {section}\n")), "{}: {section}", file.display());
            }
        }
    }
}
