//! A new user installs a package into an empty folder, and runs the programs of its README.

use std::path::{Path, PathBuf};
use std::process::Command;

use tidegate_tests::oracle::{node_folder, program, root};
use tidegate_tests::process::Process;

use super::output;

/// A copy of a package, so that its build leaves nothing in the source tree.
fn copy_of(language: &str, folder: &Path) -> PathBuf {
    let copy = folder.join("sdk");
    output(Command::new("cp").arg("-R").arg(root().join("sdk").join(language)).arg(&copy));
    let _ = std::fs::remove_dir_all(copy.join("dist"));
    copy
}

/// Writes the programs in the README of a package to numbered files. The first one has at most 12 lines.
fn programs(package: &Path, fence: &str, node: &Process, folder: &Path) -> Vec<PathBuf> {
    let page = std::fs::read_to_string(package.join("README.md")).unwrap();
    let opening = format!("```{fence}\n");
    let blocks = page.split(&opening).skip(1).map(|rest| rest.split("```").next().unwrap());
    assert!(blocks.clone().next().unwrap().lines().count() <= 12);

    let write = |(number, code): (usize, &str)| {
        let path = folder.join(format!("program{number}.{}", if fence == "python" { "py" } else { "mts" }));
        std::fs::write(&path, code.replace("http://127.0.0.1:8080", &node.url())).unwrap();
        path
    };
    blocks.enumerate().map(write).collect()
}

#[test]
#[ignore = "make test-long"]
fn python() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let node = Process::start(&folder.join("data")).unwrap();
    let package = copy_of("python", folder);
    let python = folder.join("venv/bin/python");
    output(Command::new(program("python").unwrap()).args(["-m", "venv"]).arg(folder.join("venv")));
    output(Command::new(&python).args(["-m", "pip", "install", "-q"]).arg(&package));

    let programs = programs(&package, "python", &node, folder);
    let printed = Vec::from_iter(programs.iter().map(|program| output(Command::new(&python).arg(program))));
    assert_eq!(printed[0], "ann {'id': 7}\n");

    let mut check = Command::new(program("mypy").unwrap());
    check.args(["--strict", "--cache-dir", "cache", "--python-executable"]).arg(&python).current_dir(folder);
    output(check.args(&programs).arg(package.join("tidegate")));
}

#[test]
#[ignore = "make test-long"]
fn typescript() {
    let Some(tools) = node_folder().unwrap() else { return };
    let folder = tempfile::tempdir().unwrap();
    let node = Process::start(&folder.path().join("data")).unwrap();
    let package = copy_of("typescript", folder.path());
    let app = folder.path().join("app");
    std::fs::create_dir(&app).unwrap();
    let tool = |name: &str| {
        let mut command = Command::new(tools.join("bin").join(name));
        let path = format!("{}:{}", tools.join("bin").display(), std::env::var("PATH").unwrap());
        command.env("PATH", path).env("npm_config_prefer_offline", "true").current_dir(&app);
        command
    };
    std::fs::write(app.join("package.json"), "{}").unwrap();
    output(tool("npm").args(["install", "--no-audit", "--no-fund"]).arg(&package));

    let programs = programs(&package, "ts", &node, &app);
    let options = ["--strict", "--module", "nodenext", "--target", "es2022"];
    output(tool("node").arg(tools.join("node_modules/typescript/bin/tsc")).args(options).args(&programs));
    let printed =
        Vec::from_iter(programs.iter().map(|program| output(tool("node").arg(program.with_extension("mjs")))));
    assert_eq!(printed[0], "ann { id: 7 }\n");
}
