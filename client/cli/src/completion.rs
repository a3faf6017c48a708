//! Implements shell completion: prints the completion scripts, and supplies candidates when a script asks for them.
//!
//! Each time the user presses Tab, the script runs this binary with `TIDEGATE_COMPLETE` set. Candidates come from the
//! same definitions that parse the arguments. The functions that complete topic names, context names and config keys
//! are in the modules that handle those values.

use std::ffi::{OsStr, OsString};
use std::io::Write;
use std::path::PathBuf;

use clap_complete::CompletionCandidate;
use clap_complete::env::{CompleteEnv, Elvish, EnvCompleter, Fish, Powershell, Zsh};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::terminal::output::Output;

/// The environment variable that requests completions. The completion script sets it to the shell's name.
const VARIABLE: &str = "TIDEGATE_COMPLETE";
/// The maximum number of candidates returned to the shell.
const NAMES_MAX: usize = 500;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  source <(tidegate completion bash)                  # in ~/.bashrc
  source <(tidegate completion zsh)                   # in ~/.zshrc, below compinit
  mkdir -p ~/.config/fish/completions && tidegate completion fish > ~/.config/fish/completions/tidegate.fish

To load the zsh script from a file:
  mkdir -p ~/.zfunc && tidegate completion zsh > ~/.zfunc/_tidegate
  in ~/.zshrc:  fpath=(~/.zfunc $fpath); autoload -Uz compinit; compinit")]
pub(crate) struct CompletionArguments {
    /// The shell to print the script for
    shell: Shell,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Shell {
    Bash,
    Zsh,
    Fish,
    Elvish,
    Powershell,
}

/// Prints the script for a shell.
pub(crate) fn script(arguments: &CompletionArguments, output: &Output) -> Result<(), Failure> {
    let name = own_name();
    let generated = |shell: &dyn EnvCompleter| {
        let mut script = Vec::new();
        shell.write_registration(VARIABLE, "tidegate", "tidegate", &name, &mut script)?;
        Ok::<_, Failure>(String::from_utf8_lossy(&script).into_owned())
    };
    output.text(&match arguments.shell {
        Shell::Bash => BASH.replace("{VARIABLE}", VARIABLE).replace("{NAME}", &quoted(&name)),
        Shell::Zsh => for_zsh(&generated(&Zsh)?),
        Shell::Fish => generated(&Fish)?,
        Shell::Elvish => generated(&Elvish)?,
        Shell::Powershell => generated(&Powershell)?,
    })
}

/// The completion script for bash, which replaces `clap_complete`'s script. Bash splits words at `=` and `:`, which
/// breaks URLs and `KEY=VALUE`. This script rejoins the words before it asks for completions.
const BASH: &str = r#"_tidegate_complete() {
    local rest="${COMP_LINE:0:COMP_POINT}" words=() at word reply
    for ((at = 0; at <= COMP_CWORD; at++)); do
        word="${COMP_WORDS[at]}"
        ((at == COMP_CWORD)) && word="$rest" && word="${word#"${word%%[![:space:]]*}"}"
        if [[ ${#words[@]} -gt 0 && $rest != [[:space:]]* ]]; then
            words[${#words[@]}-1]+="$word"
        else
            rest="${rest#"${rest%%[![:space:]]*}"}"
            words+=("$word")
        fi
        rest="${rest#"$word"}"
    done
    local last=$((${#words[@]} - 1))
    local kept="${words[last]%"${words[last]##*[=:]}"}"
    local IFS=$'\013'
    local replies=( $( \
        _CLAP_IFS="$IFS" _CLAP_COMPLETE_INDEX="$last" _CLAP_COMPLETE_COMP_TYPE="${COMP_TYPE}" _CLAP_COMPLETE_SPACE=false \
        {VARIABLE}=bash {NAME} -- "${words[@]}" \
    ) )
    [[ $COMP_WORDBREAKS == *[=:]* ]] || kept=
    COMPREPLY=()
    for reply in "${replies[@]}"; do
        COMPREPLY+=("${reply#"$kept"}")
    done
    if [[ ${#COMPREPLY[@]} -gt 0 && ${COMPREPLY[0]} == *[=/:] ]]; then
        compopt -o nospace 2>/dev/null
    fi
    return 0
}
if [[ "${BASH_VERSINFO[0]}" -eq 4 && "${BASH_VERSINFO[1]}" -ge 4 || "${BASH_VERSINFO[0]}" -gt 4 ]]; then
    complete -o bashdefault -o nosort -F _tidegate_complete tidegate
else
    complete -o bashdefault -F _tidegate_complete tidegate
fi
"#;

/// Quotes a word for a shell.
fn quoted(word: &str) -> String {
    format!("'{}'", word.replace('\'', r"'\''"))
}

/// Patches `clap_complete`'s zsh script in two ways. First, the patched script adds no space after a completion that
/// ends in `=`. Second, it offers completions the first time that Tab is pressed, when zsh would otherwise only load
/// it.
fn for_zsh(script: &str) -> String {
    const FUNCTION: &str = "_clap_dynamic_completer_tidegate";
    const OTHERS: &str = "[[ -n $other ]] && _describe -V 'values' other";
    let open = "local -a open=(${(M)other:#*=})\n        other=(${other:#*=})\n        [[ -n $open ]] && _describe -V 'values' open -S ''\n        ";
    let script = script.replace(OTHERS, &format!("{open}{OTHERS}"));
    format!("{script}\nif [[ \"$funcstack[1]\" == _tidegate ]]; then\n    {FUNCTION} \"$@\"\nfi\n")
}

/// Returns the command that the completion script uses to run this program. If the user invoked the program by a path,
/// returns the path of the executable. Otherwise returns `tidegate`, so that the shell looks the program up in `PATH`
/// and still finds it after an upgrade.
fn own_name() -> String {
    let called = std::env::args_os().next().map(PathBuf::from).unwrap_or_default();
    let by_path = called.components().count() > 1;
    let path = if by_path { std::env::current_exe().ok() } else { None };
    path.and_then(|path| path.to_str().map(str::to_owned)).unwrap_or_else(|| "tidegate".to_owned())
}

/// If a shell started this process to get tab completions, prints them and returns `true`. Otherwise returns `false`.
/// If completion fails, the error is printed to standard error, and the shell gets no completions.
pub(crate) fn answer(arguments: &[OsString], program: fn() -> clap::Command) -> bool {
    if std::env::var_os(VARIABLE).is_none_or(|shell| shell.is_empty()) {
        return false;
    }
    let directory = std::env::current_dir().ok();
    let asked = CompleteEnv::with_factory(program).var(VARIABLE);
    if let Err(error) = asked.try_complete(arguments, directory.as_deref()) {
        drop(writeln!(std::io::stderr(), "tidegate: {error}"));
    }
    true
}

/// Returns the names that begin with `current`, 500 at most.
pub fn candidates(names: impl Iterator<Item = String>, current: &OsStr) -> Vec<CompletionCandidate> {
    let Some(current) = current.to_str() else { return Vec::new() };
    names.filter(|name| name.starts_with(current)).take(NAMES_MAX).map(CompletionCandidate::new).collect()
}
