//! Each command after all outcomes and each edit.

use super::*;

#[test]
#[ignore = "longer: make soak"]
fn each_command_after_all_outcomes_and_each_edit() {
    for (number, command) in (0..2 * 81).flat_map(|it| COMMANDS.map(|command| (it, command))) {
        (0..EDITS.len()).for_each(|edit| repair_after(number, command, edit));
    }
}
