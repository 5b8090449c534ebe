//! The lists of commands in `--help`, grouped by task.

use clap::{Command, CommandFactory};

use crate::Cli;

/// A heading, and the names of its commands. The most common ones come first.
type Group = (&'static str, &'static str);

const OF_PROGRAM: &[Group] = &[
    ("Common", "job logs status apply agent demo"),
    ("Run", "runs running run rerun backfill"),
    ("Schedule", "schedule forecast pause resume pauses calendar limit misfire timezone"),
    ("Monitoring", "report stats events notify acknowledge"),
    ("Job file", "validate import export diff undo schema"),
    ("Cluster", "members node init join-token leave expel key keygen"),
    ("Access", "login logout whoami token role team secret audit ca"),
    ("Recovery", "backup restore rehearse raft log"),
];

const OF_JOB: &[Group] = &[
    ("Common", "create list show run logs history explain"),
    ("Editing", "edit apply enable disable toggle rename delete versions diff test"),
    ("Run", "pause resume cancel backfill mark-done clear-history"),
];

/// Returns the definition of the command line, with grouped lists of commands.
pub(super) fn command_line() -> Command {
    grouped(Cli::command(), OF_PROGRAM).mut_subcommand("job", |job| grouped(job, OF_JOB))
}

/// Lists the subcommands in `groups`, and then those that no group names.
fn grouped(command: Command, groups: &[Group]) -> Command {
    let about = |it: &Command| it.get_about().map(ToString::to_string).unwrap_or_default();
    let visible = command.get_subcommands().filter(|it| !it.is_hide_set());
    let mut rest: Vec<(&str, String)> = visible.map(|it| (it.get_name(), about(it))).collect();
    rest.push(("help", "Print this list, or the help of a command".to_owned()));
    let width = rest.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    let mut sections = Vec::new();
    for (heading, names) in groups {
        // Some commands exist only on Linux.
        let take = |name| rest.iter().position(|it| it.0 == name).map(|at| rest.remove(at));
        sections.push((*heading, names.split(' ').filter_map(take).collect()));
    }
    sections.push(("Other", rest));

    let (header, literal) = (command.get_styles().get_header(), command.get_styles().get_literal());
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (heading, commands) in sections {
        template += &format!("\n{header}{heading} commands:{header:#}\n");
        for (name, about) in commands {
            template += &format!("  {literal}{name:width$}{literal:#}  {about}\n");
        }
    }
    template += &format!("\n{header}Options:{header:#}\n{{options}}{{after-help}}");
    command.help_template(template)
}
