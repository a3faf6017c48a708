//! The fixed seeds that `make test` plays. `make test-long` plays more of them.

use std::process::Command;

fn play(quick_seeds: u32, long_seeds: u32, settings: &[(&str, &str)]) {
    let seeds = if std::env::var_os("TEST_LONG").is_some() { long_seeds } else { quick_seeds };
    let output = Command::new(env!("CARGO_BIN_EXE_sim"))
        .env_clear()
        .envs([("FIRST_SEED", "0"), ("SHRINK", "0"), ("SEEDS", &seeds.to_string())])
        .envs(settings.iter().copied())
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
}

#[test]
fn all_scenarios_pass() {
    play(1, 4, &[("SCENARIO", "all")]);
}

#[test]
fn random_faults_break_no_guarantee() {
    play(2, 24, &[]);
}

/// A new source of nondeterminism in the product, or in a dependency, fails this test.
#[test]
fn a_seed_with_all_workloads_has_the_same_trace_twice() {
    // This seed has many faults in a short run.
    play(1, 2, &[("FIRST_SEED", "5"), ("WORKLOADS", "all"), ("NODES", "3"), ("TWICE", "1")]);
}

#[test]
fn settings_that_would_test_nothing_are_rejected() {
    for (name, value) in [("SEEDS", "0"), ("FAILURES", "0"), ("NODES", "2")] {
        let output = Command::new(env!("CARGO_BIN_EXE_sim")).env_clear().env(name, value).output().unwrap();
        assert_eq!(output.status.code(), Some(2), "{name}={value}");
    }
}
