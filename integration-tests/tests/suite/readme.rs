//! The README and the manual: their commands work as written (`integration-tests/usage/manual/run`), and their links resolve.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::Command,
    sync::Mutex,
    thread,
};

use integration_tests::binary;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// Returns the Markdown files in and below a directory, except hidden ones and build output.
pub(crate) fn pages(dir: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).expect("a directory").flatten() {
        let (path, name) = (entry.path(), entry.file_name());
        if name == "target" || name.as_encoded_bytes().starts_with(b".") || path.join("CACHEDIR.TAG").exists() {
            continue;
        }
        if entry.file_type().expect("a file type").is_dir() {
            found.extend(pages(&path));
        } else if path.extension().is_some_and(|extension| extension == "md") {
            found.push(path);
        }
    }
    found
}

pub(crate) fn read(page: &Path) -> String {
    fs::read_to_string(page).unwrap_or_else(|error| panic!("{}: {error}", page.display()))
}

fn has_commands(page: &Path) -> bool {
    let text = read(page);
    text.lines().any(|line| ["```sh", "```bash", "```console"].iter().any(|fence| line.trim().starts_with(fence)))
}

/// Runs a page. The error has its transcript.
fn run(page: &Path, options: &[&str]) -> Result<(), String> {
    let mut runner = Command::new(Path::new(ROOT).join("integration-tests/usage/manual/run"));
    let output = runner.arg(binary()).arg(page).args(options).output().expect("the runner starts");
    if output.status.success() {
        return Ok(());
    }
    Err(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

#[test]
#[ignore = "needs user namespaces, kubectl, etcd, Helm"]
fn commands_work_as_written() {
    let pages: Vec<_> = pages(Path::new(ROOT)).into_iter().filter(|page| has_commands(page)).collect();
    let has_tour = pages.contains(&Path::new(ROOT).join("README.md"));
    let queue = Mutex::new(pages);
    let next = || queue.lock().expect("not poisoned").pop();
    let work = || std::iter::from_fn(next).filter_map(|page| run(&page, &[]).err()).collect::<Vec<_>>();
    let failures = thread::scope(|scope| {
        [(); 2].map(|()| scope.spawn(work)).map(|worker| worker.join().expect("no panic")).concat()
    });
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
    assert!(has_tour, "the README has no sh fence");
}

#[test]
#[ignore = "needs user namespaces"]
fn wrong_pages_fail() {
    let dir = tempfile::tempdir().expect("a directory");
    let page = dir.path().join("page.md");
    for (fence, commands, output, error) in [
        ("sh", "false\necho a", "a", ":1: the commands ended with status 1"),
        ("sh fails", "echo a", "a", "the commands succeeded, but must fail"),
        ("sh", "echo ab", "a", "the output lacks the line 'a'"),
        ("sh", "echo b; echo a", "a\nb", "the output lacks the line 'b'"),
        ("sh", "sleep 1000", "a", "seconds are over"),
        ("sh", "true", "", "the page checks nothing"),
        ("bash", "echo a", "a", "would not be tested"),
    ] {
        fs::write(&page, format!("```{fence}\n{commands}\n```\n```output\n{output}\n```\n")).expect("written");
        let options: &[&str] = if commands.starts_with("sleep") { &["--timeout=0.2"] } else { &[] };
        let said = run(&page, options).expect_err(commands);
        assert!(said.contains(error), "{commands}: {said}");
    }
}

/// Returns a page without its fenced blocks.
fn prose(page: &Path) -> String {
    let mut fenced = false;
    let text = read(page);
    let lines = text.lines().filter(|line| {
        let fence = line.trim_start().starts_with("```");
        fenced ^= fence;
        !fenced && !fence
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// Returns the targets of a page's relative links.
fn links(page: &Path) -> Vec<String> {
    let prose = prose(page);
    let outside_code: String = prose.split("\n\n").flat_map(|paragraph| paragraph.split('`').step_by(2)).collect();
    let targets = outside_code.split("](").skip(1).filter_map(|rest| rest.split([')', ' ']).next());
    targets.filter(|target| !target.contains(':')).map(str::to_owned).collect()
}

/// Returns the anchors of a page's headings, as GitHub makes them.
fn anchors(page: &Path) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for heading in prose(page).lines().filter(|line| line.starts_with('#')) {
        let words = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        let slug = words.replace(|c: char| !c.is_alphanumeric() && !"-_".contains(c), "");
        let (mut anchor, mut repeats) = (slug.clone(), 0);
        while !anchors.insert(anchor) {
            repeats += 1;
            anchor = format!("{slug}-{repeats}");
        }
    }
    anchors
}

/// Checks every Markdown file as a git host shows it. `tools/manual` checks the book's HTML.
#[test]
fn links_resolve() {
    let mut broken = Vec::new();
    for page in pages(Path::new(ROOT)) {
        for link in links(&page) {
            let (file, anchor) = link.split_once('#').unwrap_or((link.as_str(), ""));
            let target = if file.is_empty() { page.clone() } else { page.parent().expect("a directory").join(file) };
            if !target.exists() || !(anchor.is_empty() || anchors(&target).contains(anchor)) {
                broken.push(format!("{}: {link}", page.strip_prefix(ROOT).expect("inside").display()));
            }
        }
    }
    assert!(broken.is_empty(), "broken links:\n{}", broken.join("\n"));
}

/// mdBook leaves out a page that its summary does not list.
#[test]
fn summary_lists_every_page() {
    let docs = Path::new(ROOT).join("docs");
    let summary = docs.join("SUMMARY.md");
    let listed: Vec<_> = links(&summary).iter().map(|link| docs.join(link)).collect();
    let missing: Vec<_> = pages(&docs).into_iter().filter(|page| *page != summary && !listed.contains(page)).collect();
    assert!(missing.is_empty(), "docs/SUMMARY.md does not list {missing:?}");
}
