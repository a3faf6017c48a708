//! The command line on a terminal: typed input and the width of the screen.

use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::RecvTimeoutError;

use rustix::process::{Pid, Signal, kill_process};
use tidegate_tests::wait::TIMEOUT;

use super::records::Site;

/// Runs a shell command on a new terminal with 80 columns. It is ended after a minute.
pub(crate) fn on_terminal(script: &str) -> (Child, std::sync::mpsc::Sender<()>) {
    let mut terminal = Command::new("script");
    terminal.args(["-qec", &format!("stty rows 24 columns 80; {script}"), "/dev/null"]).env("TERM", "xterm");
    let child = terminal.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let (done, over) = std::sync::mpsc::channel::<()>();
    let pid = Pid::from_child(&child);
    std::thread::spawn(move || {
        if over.recv_timeout(TIMEOUT) == Err(RecvTimeoutError::Timeout) {
            let _ = kill_process(pid, Signal::KILL);
        }
    });
    (child, done)
}

/// The command as a line for a shell.
fn words(command: &Command) -> String {
    std::iter::once(command.get_program())
        .chain(command.get_args())
        .map(|word| word.to_str().unwrap())
        .collect::<Vec<_>>()
        .join(" ")
}

/// The first Ctrl-D on a terminal ends the input. What is typed after it goes to the shell.
#[tokio::test]
async fn one_ctrl_d_ends_the_input() {
    let site = Site::new();
    let cases = [("", &b"a\n\x04"[..]), ("", b"a\x04\x04"), ("-i raw", b"a\n\x04"), ("-i csv", b"k\na\n\x04")];
    for (number, (flags, typed)) in cases.into_iter().enumerate() {
        let topic = format!("t{number}");
        site.topic(&topic, 1).await;
        let produce = words(&site.command(&["produce", &topic]));
        let (mut child, done) = on_terminal(&format!("{produce} {flags}; echo the shell got: $(head -1)"));
        let mut keys = child.stdin.take().unwrap();
        let mut out = BufReader::new(child.stdout.take().unwrap());
        let mut seen = String::new();
        let mut until = |words: &str| {
            while !seen.contains(words) {
                assert_ne!(out.read_line(&mut seen).unwrap(), 0, "{flags}: it has ended: {seen}");
            }
        };
        until("Ctrl-D ends");
        keys.write_all(typed).unwrap();
        until("1 record in ");
        keys.write_all(b"next command\n").unwrap();
        until("the shell got: next command");
        drop((keys, done));
        child.wait().unwrap();
        assert_eq!(site.records(&topic, 0).await.len(), 1, "{flags}: {seen}");
    }
}

/// On a terminal with 80 columns, `consume` shortens the time so that the value is visible.
#[tokio::test]
async fn values_fit_on_the_screen() {
    let site = Site::new();
    site.topic("t", 1).await;
    site.run(&["produce", "t", "-k", "N14228"], "{\"minutes_late\":7,\"dest\":\"ORD\"}\n").ok();
    let (mut child, done) = on_terminal(&words(&site.command(&["consume", "t"])));
    let keys = child.stdin.take();
    let out = String::from_utf8(child.wait_with_output().unwrap().stdout).unwrap();
    drop((keys, done));
    assert!(out.contains(r#"N14228                {"minutes_late":7,"dest":"ORD"}"#), "{out}");
    assert!(out.lines().all(|line| line.trim_end().chars().count() <= 80) && !out.contains("TIME"), "{out}");
}

/// The rows of a terminal with this number of columns after it has printed `text`.
fn screen(text: &str, columns: usize) -> Vec<String> {
    let mut rows = vec![String::new()];
    let mut row = 0_usize;
    let mut column = 0_usize;
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        match character {
            '\r' => column = 0,
            '\n' => row += 1,
            '\x1b' => {
                let mut digits = String::new();
                let letter = loop {
                    match characters.next() {
                        Some('[') => {}
                        Some(digit) if digit.is_ascii_digit() => digits.push(digit),
                        letter => break letter,
                    }
                };
                let number = digits.parse().unwrap_or(1);
                match letter {
                    Some('A') => row = row.saturating_sub(number),
                    Some('B') => row += number,
                    Some('K') => rows[row].clear(),
                    other => panic!("what is {other:?} in {text:?}?"),
                }
            }
            _ => {
                // A character behind the last column goes to the next row.
                if column == columns {
                    row += 1;
                    column = 0;
                }
                rows.resize(rows.len().max(row + 1), String::new());
                let mut line: Vec<char> = rows[row].chars().collect();
                line.resize(line.len().max(column + 1), ' ');
                line[column] = character;
                rows[row] = line.into_iter().collect();
                column += 1;
            }
        }
        rows.resize(rows.len().max(row + 1), String::new());
    }
    rows
}

/// After Ctrl-C on a terminal, the progress line is removed and the summary stays.
#[tokio::test]
async fn progress_is_removed() {
    let site = Site::new();
    site.topic("t", 1).await;
    let path = site.folder.path().join("endless");
    assert!(Command::new("mkfifo").arg(&path).status().unwrap().success());
    let (mut child, done) = on_terminal(&words(&site.command(&["produce", "t", path.to_str().unwrap()])));
    let mut lines = std::fs::File::options().write(true).open(&path).unwrap();
    let mut keys = child.stdin.take().unwrap();
    let mut out = child.stdout.take().unwrap();
    let mut seen = Vec::new();
    let mut piece = [0; 4096];
    while !String::from_utf8_lossy(&seen).contains("B/s  ") {
        lines.write_all(b"a\n").unwrap();
        let taken = out.read(&mut piece).unwrap();
        assert_ne!(taken, 0, "it has ended: {}", String::from_utf8_lossy(&seen));
        seen.extend_from_slice(&piece[..taken]);
    }
    keys.write_all(b"\x03").unwrap();
    out.read_to_end(&mut seen).unwrap();
    drop((lines, keys, done));
    assert_eq!(child.wait().unwrap().code(), Some(130));
    let rows: Vec<_> =
        screen(&String::from_utf8_lossy(&seen), 80).into_iter().filter(|row| !row.trim().is_empty()).collect();
    assert!(rows[0].starts_with("interrupted: ") && !rows.concat().contains("B/s"), "{rows:#?}");
}
