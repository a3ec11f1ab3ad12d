//! The command line, `swim completions` and `swim man`.

use std::env;
use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{ArgAction, CommandFactory, Parser, Subcommand};
use clap_complete::Shell;

use crate::bridge::BridgeArgs;
use crate::commands;
use crate::config::{ConfigArgs, Setting, all_settings, explain_flag, suggest_setting};
use crate::credentials::{KeygenArgs, without_keys};
use crate::demo::DemoArgs;
use crate::problem::Problem;
use crate::run::RunArgs;
use crate::text::printable;

// The examples of each command are a shell script that works when pasted. Its lines fit a terminal of 80 columns.

const EXAMPLES: &str = "\
Examples:
  # Watch a cluster of five nodes for a few seconds
  swim demo
  # Create a key, then run two nodes with it, each in its own terminal
  swim keygen cluster.key
  swim run --name alice --bind 127.0.0.1:7001 --key-file cluster.key
  swim run --name bob --bind 127.0.0.1:7002 --key-file cluster.key \\
      --join 127.0.0.1:7001
  # List the members, and send an event to all of them
  swim members --rpc bob
  swim event deploy v1.2.3 --rpc bob

Exit codes: 0 success, 1 failure, 2 invalid command line or settings, 75 retry later (the node does not know its cluster, or a lock is held).";

const DEMO_EXAMPLES: &str = "\
Examples:
  # Five nodes, for five to ten seconds
  swim demo
  # A larger cluster
  swim demo --nodes 12
  # Nodes on tokio, on smol and with plain threads in one cluster
  swim demo --adapter mixed
  # Only the measured times
  swim demo --json | tail -n 1";

const RUN_EXAMPLES: &str = "\
Examples:
  # Two nodes on this machine, each in its own terminal
  swim keygen cluster.key
  swim run --name alice --bind 127.0.0.1:7001 --key-file cluster.key
  swim run --name bob --bind 127.0.0.1:7002 --key-file cluster.key \\
      --join 127.0.0.1:7001
  # Publish a tag to all members
  swim run --name web-1 --bind 127.0.0.1:7003 --key-file cluster.key \\
      --join 127.0.0.1:7001 --set role=web
  # Print JSON, one object per line
  swim run --name watch --bind 127.0.0.1:0 --key-file cluster.key \\
      --join 127.0.0.1:7001 --json
  # Listen on all addresses, and advertise one of them
  swim run --bind 0.0.0.0:7946 --advertise 10.0.0.5:7946 \\
      --key-file cluster.key
  # Settings from a file, and the key from the environment
  swim config --example > swim.toml
  SWIM_SECRET_FILE=cluster.key swim run --config swim.toml --name db-1 \\
      --bind 127.0.0.1:7004
  # Join the other tasks of a Docker service, or pods behind a headless
  # service of Kubernetes
  swim run --bind 0.0.0.0:7946 --discover tasks.web --key-file cluster.key
  # Choose the file in which the node keeps its state for a restart
  swim run --name db-2 --bind 127.0.0.1:7005 --key-file cluster.key \\
      --state db-2.state
  # Run on tokio, with a Unix socket and without authentication
  swim run --name local --adapter tokio --bind unix:@swim-local --plain
  # Serve a live page of the cluster at http://localhost:7980/, and metrics
  swim run --name db-4 --bind 127.0.0.1:7007 --key-file cluster.key \\
      --http 7980
  # Run a command when another member fails, as with Serf
  swim run --name db-5 --bind 127.0.0.1:7008 --key-file cluster.key \\
      --on 'member-failed=cat >> failed.txt'
  # Record all input of the node, for `sim replay`
  swim run --name db-3 --bind 127.0.0.1:7006 --key-file cluster.key \\
      --record db-3.trace

Each setting has the same name everywhere: --join on the command line, SWIM_JOIN in the environment, join in the settings \
file. SWIM_JOIN_FILE names a file with the value. The command line overrides the environment, and the environment overrides \
the file. `swim run --help` also lists the parameters of the protocol.

Ctrl-C or SIGTERM makes the node leave the cluster, which usually takes under a second, and at most twice leave_timeout and 2 s: \
8 s by default. Its handlers then get up to 10 s for the remaining events. A second signal stops it immediately. SIGHUP reloads the settings.";

const CONFIG_EXAMPLES: &str = "\
Examples:
  # Write a file with all settings, their descriptions and defaults
  swim config --example > swim.toml
  # Check a file
  swim config --check swim.toml
  # Show the effective settings, and where each comes from
  swim config --show swim.toml";

const KEYGEN_EXAMPLES: &str = "\
Examples:
  # Create the key of a new cluster; every node needs a copy of the file
  swim keygen cluster.key
  # The same for processors without AES instructions
  swim keygen --suite chacha20-poly1305 portable.key
  # Create a key that authenticates the traffic, but does not encrypt it
  swim keygen --suite hmac-sha256 readable.key
  # Create the key of an operator, and the identity of a member, which
  # belongs only on the host of that member
  swim keygen --operator operator.key
  swim keygen --member db-1 --signed-by operator.key db-1.id

A key file contains the suite and a colon, 64 hexadecimal digits and a newline. Any program with \
the key can send messages in the name of any member, unless identities are required.";

const COMPLETIONS_EXAMPLES: &str = "\
Examples:
  # In the current shell
  eval \"$(swim completions bash)\"
  # In every fish of this user
  swim completions fish > ~/.config/fish/completions/swim.fish";

const MAN_EXAMPLES: &str = "\
Examples:
  # Read the manual page
  swim man | man -l -
  # Install it
  swim man > /usr/local/share/man/man1/swim.1";

/// Commands of other programs, and the equivalent commands of swim.
const SYNONYMS: &[(&str, &str)] = &[
    ("agent start up node", "run"),
    ("list ls status nodes peers", "members"),
    ("health", "check"),
    ("tag tags", "set"),
    ("stop quit exit down", "leave"),
    ("identity sign", "keygen --member NAME --signed-by operator.key FILE"),
    // A ban is permanent; the member needs a new identity.
    ("unban", "keygen --member NAME --signed-by operator.key FILE"),
];

/// Cluster membership: which nodes are alive, which failed, which left
#[derive(Parser)]
#[command(name = "swim", version, after_help = EXAMPLES)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
    // A doc comment would need backticks around the variable.
    #[arg(
        short,
        long,
        global = true,
        action = ArgAction::Count,
        display_order = 900,
        help = "Log more: -v for info, -vv for debug, -vvv for trace; or set SWIM_LOG=debug"
    )]
    pub(crate) verbose: u8,
}

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Show how a cluster reacts when nodes start, crash, return and leave
    #[command(after_help = DEMO_EXAMPLES)]
    Demo(DemoArgs),
    /// Run a node, and print the events of its cluster
    #[command(after_help = RUN_EXAMPLES)]
    Run(RunArgs),
    /// Run a node that is also a peer in another system
    Bridge(BridgeArgs),
    /// Check, show or explain the settings of a node
    #[command(after_help = CONFIG_EXAMPLES)]
    Config(ConfigArgs),
    /// Create the key of a cluster, or the identity of a member
    #[command(after_help = KEYGEN_EXAMPLES)]
    Keygen(KeygenArgs),
    #[command(flatten)]
    Agent(commands::AgentCommand),
    /// Print completions for a shell
    #[command(after_help = COMPLETIONS_EXAMPLES)]
    Completions {
        /// The shell
        shell: Shell,
    },
    /// Print the manual page
    #[command(after_help = MAN_EXAMPLES)]
    Man,
}

/// Parses the command line. Prints the help or an error, and returns the exit code, if there is no command to run.
pub(crate) fn parse() -> Result<Cli, ExitCode> {
    use ErrorKind::{DisplayHelp, DisplayHelpOnMissingArgumentOrSubcommand, DisplayVersion};
    Cli::try_parse().map_err(|error| {
        let printed = match error.kind() {
            DisplayHelp | DisplayVersion => error.print().map_err(|error| Problem::output(&error)),
            DisplayHelpOnMissingArgumentOrSubcommand => {
                // The exit code reports the error even if nothing can be printed.
                let _ = error.print();
                Ok(())
            }
            _ => Err(Problem::usage(explain(&error))),
        };
        match printed {
            Ok(()) => u8::try_from(error.exit_code()).map_or(ExitCode::FAILURE, ExitCode::from),
            Err(problem) => problem.report(),
        }
    })
}

/// Describes an error of the command line in one line, without the usage.
fn explain(error: &clap::Error) -> String {
    if let Some(text) = explain_word(error).or_else(|| suggest_option(error)) {
        return text;
    }
    if let Some(ContextValue::String(word)) = error.get(ContextKind::InvalidSubcommand)
        && typed_command().as_ref() == Some(word)
        && let Some((_, command)) =
            SYNONYMS.iter().find(|(words, _)| words.split(' ').any(|known| known == word))
    {
        return format!("unknown command {word}; did you mean `swim {command}`?");
    }
    // The standard library's text for a word instead of a number.
    let text = error.render().to_string().replace("invalid digit found in string", "expected a whole number");
    let text = without_keys(&text);
    let is_usage = |line: &str| line.starts_with("Usage:") || line.starts_with("For more information");
    let lines = text.strip_prefix("error: ").unwrap_or(&text).lines();
    let lines: Vec<_> = lines.take_while(|line| !is_usage(line)).map(str::trim).collect();
    let lines: Vec<_> = lines.into_iter().filter(|line| !line.is_empty()).collect();
    let text = lines.join("; ").replace(":; ", ": ");
    let advice = match error.kind() {
        _ if text.contains(';') => "",
        ErrorKind::ArgumentConflict => "; keep one of them",
        ErrorKind::UnknownArgument | ErrorKind::InvalidSubcommand | ErrorKind::MissingRequiredArgument => {
            "; see --help"
        }
        _ => "",
    };
    format!("{text}{advice}")
}

/// Returns the arguments of this process for messages. Those that are not UTF-8 are incomplete.
fn typed_args() -> impl Iterator<Item = String> {
    env::args_os().skip(1).map(|arg| arg.to_string_lossy().into_owned())
}

fn typed_command() -> Option<String> {
    typed_args().find(|arg| !arg.starts_with('-'))
}

/// Options of Serf's commands, and their equivalents.
const OPTION_SYNONYMS: [(&str, &str); 4] =
    [("format", "json"), ("log-level", "level"), ("rpc-addr", "rpc"), ("rpc-auth", "rpc-auth-file")];

/// Suggests an equivalent for an option with one hyphen, as programs in Go have them: `-tag role=web`. clap reads it as
/// several options of one letter, and reports the first one.
fn explain_word(error: &clap::Error) -> Option<String> {
    let (ErrorKind::UnknownArgument, Some(ContextValue::String(letter))) =
        (error.kind(), error.get(ContextKind::InvalidArg))
    else {
        return None;
    };
    let letter = letter.strip_prefix('-').filter(|letter| !letter.starts_with('-'))?;
    let words = typed_args().filter_map(|arg| Some(arg.strip_prefix('-')?.split('=').next()?.to_owned()));
    let word =
        words.filter(|word| word.len() > 1 && !word.starts_with('-')).find(|word| word.contains(letter))?;
    let (program, command) = (Cli::command(), typed_command()?);
    let command = program.find_subcommand(&command)?;
    if let Some(answer) = explain_flag(&format!("-{word}")).filter(|_| command.get_name() == "run") {
        return Some(answer);
    }
    let synonym = OPTION_SYNONYMS.iter().find(|(name, _)| *name == word).map(|(_, option)| *option);
    let has_option = |name: &&str| command.get_arguments().any(|arg| arg.get_long() == Some(name));
    let word = printable(&word);
    Some(if let Some(name) = [&*word].into_iter().chain(synonym).find(has_option) {
        format!("unknown option -{word}; did you mean --{name}?")
    } else if let Some(command) = command.find_subcommand(&word) {
        format!("unknown option -{word}; did you mean `swim {} {}`?", typed_command()?, command.get_name())
    } else {
        format!("unknown option -{word}; see --help")
    })
}

/// Suggests a setting for an unknown option of a command that accepts settings.
fn suggest_option(error: &clap::Error) -> Option<String> {
    let accepts_settings =
        typed_command().is_some_and(|command| ["run", "bridge", "config"].contains(&&*command));
    let (ErrorKind::UnknownArgument, true) = (error.kind(), accepts_settings) else { return None };
    let Some(ContextValue::String(option)) = error.get(ContextKind::InvalidArg) else { return None };
    // Only `swim config` accepts a settings file without an option.
    if Path::new(option).is_file() && typed_command()? != "config" {
        return Some(format!("unexpected argument '{}'; did you mean --config?", printable(option)));
    }
    let Some(name) = option.strip_prefix("--") else { return explain_second_value(option) };
    let Some(setting) = suggest_setting(name) else { return explain_flag(option) };
    Some(match setting.option() {
        Some(name) => format!("unknown option {option}; did you mean --{name}?"),
        None => format!(
            "{option} is not an option, because other users of this host can see the command line; set {} in the \
             environment",
            setting.variable()
        ),
    })
}

/// Explains a word after the value of a setting, as in `--on member-failed ./page.sh`.
fn explain_second_value(word: &str) -> Option<String> {
    let args: Vec<String> = typed_args().collect();
    let option = args.get(args.iter().position(|arg| arg == word)?.checked_sub(2)?)?;
    let takes_value = |setting: &Setting| {
        !setting.metavar.is_empty()
            && setting.option().is_some_and(|name| option.strip_prefix("--") == Some(&*name))
    };
    all_settings().any(takes_value).then(|| {
        let word = printable(&without_keys(word));
        format!(
            "unexpected argument '{word}': {option} takes one value. Put quotes around a value with spaces, or repeat {option}"
        )
    })
}

/// Completes names of members. The shell never evaluates a name, because any member can choose one.
const BASH_MEMBERS: &str = r#"
_swim_or_members() {
    local command=${COMP_WORDS[1]} word=${COMP_WORDS[COMP_CWORD]} before=${COMP_WORDS[COMP_CWORD - 1]} name
    if [[ $before != --node && ! ( ($command == rtt || $command == force-leave) && $word != -* && $before != -*) ]]; then
        _swim "$@"
        return
    fi
    COMPREPLY=()
    while IFS=$'\t' read -r name _; do
        [[ $name == "$word"* ]] && COMPREPLY+=("$(printf %q "$name")")
    done < <("${COMP_WORDS[0]}" members 2>/dev/null)
}
complete -F _swim_or_members -o bashdefault -o default swim
"#;

const FISH_MEMBERS: &str = r#"
complete -c swim -n "__fish_seen_subcommand_from rtt force-leave" -f -a "(swim members 2>/dev/null | string split -f1 \t)"
complete -c swim -n "__fish_seen_subcommand_from query" -l node -x -a "(swim members 2>/dev/null | string split -f1 \t)"
"#;

/// `swim completions`
pub(crate) fn print_completions(shell: Shell) -> Result<(), Problem> {
    let mut text = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "swim", &mut text);
    text.extend(match shell {
        Shell::Bash => BASH_MEMBERS.as_bytes(),
        Shell::Fish => FISH_MEMBERS.as_bytes(),
        _ => &[],
    });
    io::stdout().write_all(&text).map_err(|error| Problem::output(&error))
}

/// `swim man`
pub(crate) fn print_manual() -> Result<(), Problem> {
    let mut program = Cli::command().disable_help_subcommand(true);
    program.build();
    let mut text = Vec::new();
    write_pages(&program, &mut text)
        .and_then(|()| io::stdout().write_all(&text))
        .map_err(|error| Problem::output(&error))
}

/// Writes the page of a command, then those of its subcommands. All are in one file, so they are named as commands, not
/// as pages that `man` could find.
fn write_pages(command: &clap::Command, text: &mut Vec<u8>) -> io::Result<()> {
    let mut page = Vec::new();
    clap_mangen::Man::new(command.clone()).render(&mut page)?;
    let mut page = String::from_utf8_lossy(&page).into_owned();
    for command in command.get_subcommands() {
        let names = [command.get_display_name(), command.get_bin_name()];
        let [own_page, command] = names.map(|name| name.unwrap_or_default().replace('-', "\\-"));
        page = page.replace(&format!("{own_page}(1)"), &command);
    }
    text.extend(page.bytes());
    command.get_subcommands().try_for_each(|command| write_pages(command, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_definition_of_the_command_line_is_valid() {
        Cli::command().debug_assert();
    }

    #[test]
    fn the_manual_names_no_other_page() {
        let mut program = Cli::command();
        program.build();
        let mut text = Vec::new();
        write_pages(&program, &mut text).expect("a page");
        let text = String::from_utf8(text).expect("text");
        assert!(text.contains("\nswim keys list\n") && !text.contains("(1)"), "{text}");
    }
}
