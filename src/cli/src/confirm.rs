//! Asks for confirmation before data is changed or given up.

use std::io::{self, BufRead, IsTerminal};

use cronclave_base::id::NodeName;
use cronclave_process::exit::ExitError;

use crate::{complain, say};

/// Maximum length of the answer, in bytes.
const ANSWER_LEN_MAX: u64 = 1_000;

/// Requires the operator to enter the name of the node, `known`, before its data is changed: in
/// `yes`, the value of `--yes`, or on the terminal. If the name is not known, the entered one is
/// used.
///
/// # Errors
/// If another name is given, or there is no terminal to ask on.
pub(super) fn name_of_node(
    known: Option<&NodeName>,
    yes: Option<&str>,
) -> Result<NodeName, ExitError> {
    let given = match yes {
        Some(name) => name.to_owned(),
        None => ask(known)?,
    };
    let given = given.trim();
    match known {
        Some(known) if known.as_str() == given => Ok(known.clone()),
        Some(known) => Err(ExitError::Usage(format!(
            "nothing was changed: the name of this node is {known}, not {given:?}"
        ))),
        None => NodeName::new(given)
            .map_err(|error| ExitError::Usage(format!("nothing was changed: {error}"))),
    }
}

fn ask(known: Option<&NodeName>) -> Result<String, ExitError> {
    let stdin = io::stdin();
    if !stdin.is_terminal() {
        return Err(ExitError::Usage(
            "nothing was changed: standard input is not a terminal; to confirm, add --yes with the \
             name of the node"
                .to_owned(),
        ));
    }
    say(&match known {
        Some(name) => format!("To confirm, enter the name of the node, {name}: "),
        None => "To confirm, enter the name of the node: ".to_owned(),
    });
    read_line()
}

/// Asks a question on the terminal, and returns the answer in lower case. Returns `None` if
/// standard input is not a terminal.
///
/// # Errors
/// If the answer cannot be read.
pub(super) fn answer(question: &str) -> Result<Option<String>, ExitError> {
    if !io::stdin().is_terminal() {
        return Ok(None);
    }
    complain(question);
    Ok(Some(read_line()?.trim().to_lowercase()))
}

fn read_line() -> Result<String, ExitError> {
    let mut answer = String::new();
    let mut input = io::Read::take(io::stdin().lock(), ANSWER_LEN_MAX);
    let read = input.read_line(&mut answer);
    read.map_err(|error| ExitError::Environment(format!("cannot read the answer: {error}")))?;
    Ok(answer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_name_of_the_node_confirms() {
        let alpha = NodeName::new("alpha").unwrap();
        assert_eq!(name_of_node(Some(&alpha), Some("alpha")), Ok(alpha.clone()));
        assert_eq!(name_of_node(None, Some(" alpha\n")), Ok(alpha.clone()));
        for wrong in ["", "y", "yes", "alph", "alpha2"] {
            let error = name_of_node(Some(&alpha), Some(wrong)).unwrap_err();
            assert_eq!(error.code(), 2, "{wrong}: {error}");
        }
        assert_eq!(name_of_node(None, Some("no name")).unwrap_err().code(), 2);
    }
}
