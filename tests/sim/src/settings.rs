//! Reads the variables that `make sim` passes in the environment.

pub fn text(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

pub fn number(name: &str) -> Option<u64> {
    text(name).map(|value| parse(name, &value))
}

/// Reads a list of numbers that are separated by commas.
pub fn numbers(name: &str) -> Vec<u64> {
    text(name).iter().flat_map(|list| list.split(',')).map(|value| parse(name, value)).collect()
}

/// Reads a list of names that are separated by commas. `all` and `none` are accepted too.
pub fn choices<T: Copy + std::fmt::Debug>(name: &str, all: &[T]) -> Option<Vec<T>> {
    if text(name)? == "all" {
        return Some(all.to_vec());
    }

    let find = |wanted| {
        let found = all.iter().find(|choice| format!("{choice:?}") == wanted);
        *found.unwrap_or_else(|| reject(&format!("{name} has no choice '{wanted}'; its choices are {all:?}")))
    };
    Some(text(name)?.split(',').filter(|wanted| *wanted != "none").map(find).collect())
}

fn parse(name: &str, value: &str) -> u64 {
    value.parse().unwrap_or_else(|_| reject(&format!("{name} must be a whole number, not '{value}'")))
}

pub fn reject(reason: &str) -> ! {
    eprintln!("error: {reason}; docs/SIMULATION.md lists the settings");
    crate::os::exit(2)
}
