//! Implements `man`, which generates manual pages from the argument definitions.

use std::fmt::Write as _;
use std::path::PathBuf;

use clap::Command;
use clap_mangen::Man;

use tidegate_transfer::failure::Failure;
use tidegate_transfer::terminal::output::Output;
use tidegate_types::suggest::nearest;

/// Environment variables that are not bound to a flag, with their descriptions.
const VARIABLES: [(&str, &str); 2] = [
    ("NO_COLOR", "Disables colours, if it is not empty."),
    ("XDG_CONFIG_HOME", "The directory of tidegate/contexts.toml, the list of contexts; ~/.config if it is not set."),
];

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  tidegate man | man -l -\n  tidegate man topic create | man -l -\n  tidegate man --dir ~/.local/share/man/man1"
)]
pub(crate) struct ManArguments {
    /// The command whose page to print [default: the main page]
    #[arg(value_name = "COMMAND", conflicts_with = "dir")]
    commands: Vec<String>,
    /// Write a page for each command to this directory, which must exist
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
}

/// Prints one page, or writes the pages of all commands of `program` into a directory.
pub(crate) fn run(arguments: &ManArguments, mut program: Command, output: &Output) -> Result<(), Failure> {
    program.build();
    let Some(dir) = &arguments.dir else {
        return output.text(&page(find(&program, &arguments.commands)?)?);
    };
    let failed = |error: std::io::Error| Failure::Local(format!("{}: {error}", dir.display()));
    let mut remaining = vec![&program];
    while let Some(command) = remaining.pop() {
        let name = Man::new(command.clone()).get_filename();
        std::fs::write(dir.join(name), page(command)?).map_err(failed)?;
        remaining.extend(command.get_subcommands());
    }
    output.note(&format!("the pages are in {}", dir.display()));
    Ok(())
}

/// Returns the subcommand that `words` name.
fn find<'c>(program: &'c Command, words: &[String]) -> Result<&'c Command, Failure> {
    words.iter().try_fold(program, |command, word| {
        command.find_subcommand(word).ok_or_else(|| {
            let near = nearest(word, command.get_subcommands().map(Command::get_name));
            let hint = near.map(|near| format!("; did you mean '{near}'?")).unwrap_or_default();
            Failure::NotFound(format!("there is no command '{word}'{hint}"))
        })
    })
}

/// Writes the page of one command in roff.
fn page(command: &Command) -> Result<String, Failure> {
    let man =
        Man::new(command.clone()).source(concat!("tidegate ", env!("CARGO_PKG_VERSION"))).manual("Tidegate manual");
    let mut page = Vec::new();
    man.render_title(&mut page)?;
    man.render_name_section(&mut page)?;
    man.render_synopsis_section(&mut page)?;
    man.render_description_section(&mut page)?;
    man.render_options_section(&mut page)?;
    if command.has_subcommands() {
        man.render_subcommands_section(&mut page)?;
    }
    let mut page = String::from_utf8_lossy(&page).into_owned();
    for part in parts(&command.get_after_help().map(ToString::to_string).unwrap_or_default()) {
        section(&mut page, &part.0, &part.1);
    }
    section(&mut page, "ENVIRONMENT", &environment(command));
    Ok(page)
}

/// Splits the help text that follows a command's options into manual sections, each with a heading and lines.
fn parts(text: &str) -> Vec<(String, Vec<String>)> {
    let part = |paragraph: &str| {
        let mut lines: Vec<String> = paragraph.lines().map(str::to_owned).collect();
        let head = lines.first().and_then(|line| line.strip_suffix(':')).map(str::to_uppercase);
        match head {
            Some(head) => {
                lines.remove(0);
                (if head == "EXIT CODES" { "EXIT STATUS".to_owned() } else { head }, lines)
            }
            None => ("NOTES".to_owned(), lines),
        }
    };
    text.split("\n\n").filter(|paragraph| !paragraph.trim().is_empty()).map(part).collect()
}

/// Lists the environment variables for a manual page: those that set the command's flags, and [`VARIABLES`].
fn environment(command: &Command) -> Vec<String> {
    let bound = command.get_arguments().filter_map(|arg| {
        let variable = arg.get_env()?.to_str()?;
        Some(format!("  {variable:<17} as --{}", arg.get_long()?))
    });
    bound.chain(VARIABLES.map(|(name, means)| format!("  {name:<17} {means}"))).collect()
}

/// Appends a section to a roff manual page, preserving its line breaks.
fn section(page: &mut String, head: &str, lines: &[String]) {
    // Writing to a string cannot fail.
    let _ = writeln!(page, ".SH \"{head}\"\n.nf");
    for line in lines {
        let line = line.replace('\\', "\\e").replace('-', "\\-");
        let _ = writeln!(page, "{}{line}", if line.starts_with(['.', '\'']) { "\\&" } else { "" });
    }
    page.push_str(".fi\n");
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Text of commands cannot be taken for roff requests or escapes.
    #[test]
    fn roff_is_escaped() {
        let mut text = String::new();
        section(&mut text, "X", &[".TH".to_owned(), r"a\nb-c".to_owned()]);
        assert_eq!(text, ".SH \"X\"\n.nf\n\\&.TH\na\\enb\\-c\n.fi\n");
    }
}
