//! The `completion` subcommand: shell completion scripts, generated from the tables of commands and flags.

use anyhow::{Result, bail};
use configuration::flags::FLAGS;
use flags::{Flag, Parsed, ValueKind};

use super::{COMMANDS, Command, print};

pub(super) const COMMAND: Command = Command {
    name: "completion",
    summary: "Print a shell completion script",
    description: "To enable completion in the current bash, zsh or fish session:\n\n  \
        source <(kube-apiserver completion bash)\n  \
        source <(kube-apiserver completion zsh)\n  \
        kube-apiserver completion fish | source",
    operands: &["bash|zsh|fish"],
    flags: &[],
    run,
};

fn run(flags: &Parsed) -> Result<()> {
    print(&match &*flags.operands[0].to_string_lossy() {
        "bash" => bash(),
        "zsh" => zsh(),
        "fish" => fish(),
        other => bail!("unknown shell {other:?}; use bash, zsh or fish"),
    })
}

/// Returns the words that a command's operand may be, separated by spaces; `None` if it is a file or there is none.
fn choices(command: &Command) -> Option<String> {
    command.operands.first().filter(|operand| operand.contains('|')).map(|operand| operand.replace('|', " "))
}

fn takes_value(flag: &Flag) -> bool {
    flag.kind.bare().is_none()
}

/// Returns whether a flag's value may be a path.
fn takes_path(flag: &Flag) -> bool {
    matches!(flag.kind, ValueKind::String | ValueKind::StringArray | ValueKind::NamedCertKey)
}

/// Returns the first sentence of a help text, without the characters that shells would interpret.
fn brief(help: &str) -> String {
    let sentence = help.split(". ").next().unwrap_or(help).trim_end_matches('.');
    sentence.replace(['\\', '[', ']', '`', '$', '"'], "").replace('\'', r"'\''")
}

fn bash() -> String {
    let names = |flags: &[Flag], keep: fn(&Flag) -> bool| {
        flags.iter().filter(|flag| keep(flag)).map(|flag| format!(" --{}", flag.name)).collect::<String>()
    };
    let case = |command: &Command| {
        let (own, valued) = (names(command.flags, |_| true), names(command.flags, takes_value));
        let words = choices(command).unwrap_or_default();
        format!("    {}) flags+='{own}' valued+='{valued}' words='{words}' ;;\n", command.name)
    };
    let (flags, valued) = (names(FLAGS, |_| true), names(FLAGS, takes_value));
    let commands = COMMANDS.iter().map(|command| command.name).collect::<Vec<_>>().join(" ");
    let cases: String = COMMANDS.iter().map(case).collect();
    format!(
        r#"# bash completion for kube-apiserver
_kube_apiserver() {{
    local current=${{COMP_WORDS[COMP_CWORD]}} previous=${{COMP_WORDS[COMP_CWORD - 1]}} words='' word
    local flags='{flags}'
    local valued='{valued}'
    case ${{COMP_WORDS[1]}} in
{cases}    esac
    COMPREPLY=()
    # Without a reply, bash completes file names.
    [[ $current == '=' || $previous == '=' || "$valued " == *" $previous "* ]] && return
    if [[ $current == -* ]]; then
        words=$flags
    elif ((COMP_CWORD == 1)); then
        words='{commands}'
    fi
    for word in $words; do
        [[ $word == "$current"* ]] && COMPREPLY+=("$word")
    done
    return 0
}}
complete -o default -F _kube_apiserver kube-apiserver
"#
    )
}

fn zsh() -> String {
    let specs = |flags: &[Flag]| -> String {
        let spec = |flag: &Flag| {
            let (equals, value) = match (takes_value(flag), takes_path(flag)) {
                (false, _) => ("", ""),
                (true, true) => ("=", ":value:_files"),
                (true, false) => ("=", ":value: "),
            };
            format!("\n        '*--{}{equals}[{}]{value}'", flag.name, brief(flag.help))
        };
        flags.iter().map(spec).collect()
    };
    let case = |command: &Command| {
        let operand = match choices(command) {
            Some(words) => format!(" ':argument:({words})'"),
            None if command.operands.last().is_some_and(|last| last.ends_with("...")) => " '*:file:_files'".to_owned(),
            None => " ':file:_files'".repeat(command.operands.len()),
        };
        format!("    {}) own=({}{operand}) ;;\n", command.name, specs(command.flags))
    };
    let listed = |command: &Command| format!("\n        '{}:{}'", command.name, brief(command.summary));
    let (flags, commands) = (specs(FLAGS), COMMANDS.iter().map(listed).collect::<String>());
    let cases: String = COMMANDS.iter().map(case).collect();
    format!(
        r#"#compdef kube-apiserver
_kube-apiserver() {{
    local -a own commands=({commands}
    ) flags=({flags}
    )
    if ((CURRENT == 2)) && [[ $PREFIX != -* ]]; then
        _describe command commands
        return
    fi
    case $words[2] in
{cases}    esac
    if [[ $words[2] != -* ]]; then
        shift words
        ((CURRENT--))
    fi
    _arguments $own $flags
}}
if [[ $funcstack[1] == _kube-apiserver ]]; then
    _kube-apiserver "$@"
else
    compdef _kube-apiserver kube-apiserver
fi
"#
    )
}

fn fish() -> String {
    const COMPLETE: &str = "complete -c kube-apiserver";
    let option = |condition: &str, flag: &Flag| {
        let value = match (takes_value(flag), takes_path(flag)) {
            (false, _) => "",
            (true, true) => " -r",
            (true, false) => " -x",
        };
        format!("{COMPLETE}{condition} -l {}{value} -d '{}'\n", flag.name, brief(flag.help))
    };
    let mut script = String::from("# fish completion for kube-apiserver\n");
    for command in COMMANDS {
        let (name, summary) = (command.name, brief(command.summary));
        let condition = format!(" -n '__fish_seen_subcommand_from {name}'");
        script += &format!("{COMPLETE} -f -n 'test (count (commandline -opc)) = 1' -a {name} -d '{summary}'\n");
        script.extend(choices(command).map(|words| format!("{COMPLETE}{condition} -f -a '{words}'\n")));
        script.extend(command.flags.iter().map(|flag| option(&condition, flag)));
    }
    script.extend(FLAGS.iter().map(|flag| option("", flag)));
    script
}
