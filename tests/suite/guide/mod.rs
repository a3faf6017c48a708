//! The guide and the README: every command works and has the output on the page, tables match the code, and the Chinese
//! pages have the same commands as the English ones.
//!
//! The `console` blocks of a page are run one after the other, in one shell, in an empty folder, with a node of their
//! own. [`document`] describes their format.

mod document;
mod expect;
mod shell;
mod tables;
mod unusual_input;

use std::path::Path;

use document::{Document, Mark, Step};
use shell::Shell;
use tidegate_tests::oracle::{program, root};
use tidegate_tests::process::Process;
use tidegate_tests::skip::installed;

/// Pages with a translation, which must have the same commands.
const TRANSLATED: [(&str, &str); 2] =
    [("README.md", "README.zh-CN.md"), ("docs/guide/getting-started.md", "docs/guide/getting-started.zh-CN.md")];

/// All blocks that are not run, with their page and the reason.
const NOT_RUN: [(&str, &str); 21] = [
    ("README.md", "it builds and starts a node"),
    ("README.md", "it reads until it is stopped"),
    ("README.md", "it belongs to the loops above"),
    ("docs/guide/cluster.md", "it needs several nodes"),
    ("docs/guide/deploy.md", "it builds a binary for most of an hour"),
    ("docs/guide/deploy.md", "it needs Docker"),
    ("docs/guide/deploy.md", "it needs Docker"),
    ("docs/guide/deploy.md", "it installs a service"),
    ("docs/guide/getting-started.md", "it builds and starts a node"),
    ("docs/guide/getting-started.md", "it kills a node by its process id"),
    ("docs/guide/go.md", "`make test-outside` does these steps"),
    ("docs/guide/go.md", "`make test-outside` does these steps"),
    ("docs/guide/go.md", "`make test-outside` does these steps"),
    ("docs/guide/groups.md", "it reads until it is stopped"),
    ("docs/guide/java.md", "`make test-outside` does these steps"),
    ("docs/guide/java.md", "`make test-outside` does these steps"),
    ("docs/guide/kafka.md", "it needs Kafka's tools"),
    ("docs/guide/kubernetes.md", "it needs Docker"),
    ("docs/guide/move-from-kafka.md", "it needs a Kafka cluster"),
    ("docs/guide/move-from-kafka.md", "it needs a Kafka cluster"),
    ("docs/guide/operate.md", "it starts a node in the foreground"),
];

/// The page whose commands need kcat.
const KCAT_PAGE: &str = "docs/guide/kafka.md";

/// The page whose commands need the Python packages in `tests/oracle/requirements.txt`.
const DATAFRAMES_PAGE: &str = "docs/guide/dataframes.md";

/// The pages that need several machines. The scripts `production.py` and `kubernetes.py` of `tests/outside` run them.
const MACHINE_PAGES: [&str; 3] = ["docs/guide/production.md", "docs/guide/maintain.md", "docs/guide/kubernetes.md"];

/// The node's address on the pages.
const ADDRESS: &str = "127.0.0.1:8080";
const KAFKA_ADDRESS: &str = "127.0.0.1:9092";

/// The paths of all pages from the root of the repository.
fn pages() -> Vec<String> {
    let mut pages: Vec<String> = vec!["README.md".to_owned(), "README.zh-CN.md".to_owned()];
    for entry in std::fs::read_dir(root().join("docs/guide")).unwrap() {
        pages.push(format!("docs/guide/{}", entry.unwrap().file_name().to_str().unwrap()));
    }
    pages.sort_unstable();
    assert!(pages.len() > 8, "the pages were not found");
    pages
}

fn read(page: &str) -> Document {
    let text = std::fs::read_to_string(root().join(page)).unwrap_or_else(|error| panic!("{page}: {error}"));
    Document::read(&text).unwrap_or_else(|complaint| panic!("{page}: {complaint}"))
}

/// The node of a page, if it is running.
struct Stage<'f> {
    data: &'f Path,
    node: Option<Process>,
    shell: Shell,
}

impl<'f> Stage<'f> {
    fn new(folder: &'f Path, data: &'f Path) -> anyhow::Result<Self> {
        let mut stage = Self { data, node: None, shell: Shell::start(folder)? };
        stage.start(&[])?;
        Ok(stage)
    }

    fn start(&mut self, arguments: &[&str]) -> anyhow::Result<()> {
        let node = Process::start_with(self.data, arguments)?;
        self.shell.run(&format!("export TIDEGATE_SERVER={}", node.url()))?;
        self.node = Some(node);
        Ok(())
    }

    fn mark(&mut self, mark: &Mark) -> anyhow::Result<()> {
        match (mark, self.node.take()) {
            (Mark::Kill, Some(node)) => node.kill(),
            (Mark::Stop, Some(node)) => {
                node.terminate()?;
                let (status, said) = node.wait()?;
                anyhow::ensure!(status.success(), "the node stopped with {status}:\n{said}");
                Ok(())
            }
            (Mark::Start, None) => self.start(&[]),
            (Mark::StartWithAccounts, None) => self.start(&["--set", "auth.required=true"]),
            (mark, _) => anyhow::bail!("the page says {mark:?} and the node is not as this needs it"),
        }
    }

    /// Runs one command with the node's real address. Returns how the output differs from the page.
    fn run(&mut self, command: &document::Command, may_fail: bool) -> anyhow::Result<Option<String>> {
        let addresses = self.node.iter().flat_map(|node| {
            [(ADDRESS, node.address().to_string()), (KAFKA_ADDRESS, node.kafka_address().to_string())]
        });
        let text = addresses.clone().fold(command.text.clone(), |text, (shown, real)| text.replace(shown, &real));
        let outcome = self.shell.run(&text)?;
        let printed = addresses.fold(outcome.printed.clone(), |text, (shown, real)| text.replace(&real, shown));
        let complaint = expect::complaint(&command.expected, &printed);
        let failed = (outcome.status != 0 && !may_fail)
            .then(|| format!("it ended with {} and no `echo $?` follows", outcome.status));
        let complaint = complaint.or_else(|| failed.map(|failed| format!("{failed}; it printed\n{printed}")));
        Ok(complaint.map(|complaint| format!("line {}: $ {}\n{complaint}", command.line, command.text)))
    }
}

/// Runs all commands of a page. Returns all differences from the page.
fn complaints(document: &Document) -> anyhow::Result<Vec<String>> {
    let folder = tempfile::tempdir()?;
    let data = folder.path().join("tidegate-data");
    let mut stage = Stage::new(folder.path(), &data)?;
    let mut complaints = Vec::new();
    for step in &document.steps {
        match step {
            Step::Mark(mark) => stage.mark(mark)?,
            Step::NotRun { .. } => {}
            Step::Run(commands) => {
                for (at, command) in commands.iter().enumerate() {
                    let may_fail = commands.get(at + 1).is_some_and(|next| next.text == "echo $?");
                    complaints.extend(stage.run(command, may_fail)?);
                }
            }
        }
    }
    Ok(complaints)
}

/// The test finds a command with other output and one that fails, and accepts correct ones.
#[test]
fn wrong_pages_are_found() {
    let page = |block: &str| Document::read(&format!("```console\n{block}\n```\n")).unwrap();
    let right = "$ x=1; cd / && printf 'a\\nb\\n'\na\n…\n$ echo $x; pwd; false\n1\n/\n$ echo $?\n1\n$ curl http://127.0.0.1:8080/livez\n{\"status\":\"…\"}";
    assert_eq!(complaints(&page(right)).unwrap(), Vec::<String>::new());
    for wrong in [
        "$ echo a\nb",
        "$ echo a",
        "$ true\na",
        "$ false",
        "$ curl http://127.0.0.1:8080/livez\n{}",
        "$ no-such-command\n...",
    ] {
        assert_eq!(complaints(&page(wrong)).unwrap().len(), 1, "{wrong}");
    }
}

/// Every command in the guide and in the README works and prints what the page shows.
#[test]
fn every_command_works() {
    let english: Vec<String> =
        pages().into_iter().filter(|page| TRANSLATED.iter().all(|(_, other)| other != page)).collect();
    let mut wrong = Vec::new();
    let has_own_test = |page: &str| page == KCAT_PAGE || page == DATAFRAMES_PAGE || MACHINE_PAGES.contains(&page);
    for page in english.iter().filter(|page| !has_own_test(page)) {
        let document = read(page);
        let found =
            complaints(&document).unwrap_or_else(|error| vec![format!("it could not be run to its end: {error:#}")]);
        wrong.extend(found.into_iter().map(|complaint| format!("{page} {complaint}")));
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n\n"));
}

/// kcat and curl share a topic and a group, and kcat logs in, as the guide shows.
#[test]
fn the_commands_with_kcat_work() {
    if installed("kcat").is_some() {
        let wrong = complaints(&read(KCAT_PAGE)).unwrap();
        assert!(wrong.is_empty(), "\n{}", wrong.join("\n\n"));
    }
}

/// The pandas and DuckDB examples print what the guide shows. They run in the tests' Python environment.
#[test]
fn the_dataframe_examples_work() {
    let python = program("python3").unwrap();
    let text = format!("export PATH='{}':\"$PATH\"", python.parent().unwrap().display());
    let mut page = read(DATAFRAMES_PAGE);
    page.steps.insert(0, Step::Run(vec![document::Command { line: 0, text, expected: Vec::new() }]));

    let wrong = complaints(&page).unwrap();
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n\n"));
}

/// Commands that are not run have a reason and are listed here.
#[test]
fn skipped_commands_are_listed() {
    let mut found: Vec<(String, String)> = Vec::new();
    let mut run = 0;
    for page in pages().iter().filter(|page| !page.contains(".zh-CN.")) {
        for step in read(page).steps {
            match step {
                Step::NotRun { reason, .. } => found.push((page.clone(), reason)),
                Step::Run(commands) => run += commands.len(),
                Step::Mark(_) => {}
            }
        }
    }
    let known: Vec<_> = NOT_RUN.iter().map(|(page, reason)| ((*page).to_owned(), (*reason).to_owned())).collect();
    assert_eq!(found, known, "blocks that are not run");
    assert!(run > 20, "only {run} commands are run");
}

/// A translation has exactly the same code blocks as its original, and each links to the other.
#[test]
fn translations_have_the_same_commands() {
    for (original, translation) in TRANSLATED {
        let english = read(original);
        let chinese = read(translation);
        assert_eq!(english.steps_without_lines(), chinese.steps_without_lines(), "{original} and {translation}");
        for (document, other) in [(&english, translation), (&chinese, original)] {
            let name = other.rsplit('/').next().unwrap();
            assert!(document.text.contains(&format!("]({name})")), "no link to {other}");
        }
    }
}

/// The first commands of the README are the ones that the node prints when it is ready.
#[test]
fn the_readme_begins_with_the_banner() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let document = read("README.md");
    let first =
        document.steps.iter().find_map(|step| if let Step::Run(commands) = step { Some(commands) } else { None });
    let commands: Vec<&str> = first.unwrap().iter().map(|command| command.text.as_str()).collect();

    assert!(node.prints("records?offset=0"), "{}", node.output());
    let banner = node.output().replace(&node.address().to_string(), ADDRESS);
    let shown = Vec::from_iter(banner.lines().map(str::trim).filter(|line| line.starts_with("curl ")));
    assert_eq!(commands, shown, "the banner and the README say the same");
}

/// The command that kills the node on the pages matches only the node, not other `tidegate` processes such as `tail`.
#[test]
fn only_the_node_is_killed() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let binary = tidegate_tests::process::binary().unwrap();
    let server = node.url();
    let run = |arguments: &[&str]| {
        let mut command = std::process::Command::new(&binary);
        command
            .args(arguments)
            .args(["--server", &server])
            .stdin(std::process::Stdio::null())
            .stdout(std::process::Stdio::piped());
        command.spawn().unwrap()
    };
    assert!(run(&["topic", "create", "orders"]).wait().unwrap().success());
    let mut tail = run(&["tail", "orders", "--follow"]);
    let own = std::process::id().to_string();
    let mut found = 0;
    for page in ["README.md", "README.zh-CN.md", "docs/guide/getting-started.md", "docs/guide/getting-started.zh-CN.md"]
    {
        let text = std::fs::read_to_string(root().join(page)).unwrap();
        for line in text.lines().filter(|line| line.contains("kill -9")) {
            let (_, rest) = line.split_once("$(pgrep -nf '").unwrap_or_else(|| panic!("{page}: {line}"));
            let (pattern, _) = rest.split_once('\'').unwrap();
            // Other tests run nodes as well, so only children of this process count.
            let meant = std::process::Command::new("pgrep").args(["-P", &own, "-f", pattern]).output().unwrap().stdout;
            let meant: Vec<u32> = String::from_utf8(meant).unwrap().lines().map(|line| line.parse().unwrap()).collect();
            assert!(meant.contains(&node.id()) && !meant.contains(&tail.id()), "{page}: {line}: {meant:?}");
            found += 1;
        }
    }
    tail.kill().unwrap();
    tail.wait().unwrap();
    assert_eq!(found, 4);
}
