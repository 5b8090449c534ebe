//! Follows a process to its descendants, without reading all processes: [`children`].

use procfs::process::Process;

/// Returns the children of a process; none on a kernel that does not list them. Blocks.
pub(super) fn children(parent: i32) -> Vec<i32> {
    let threads = Process::new(parent).and_then(|process| process.tasks());
    let threads = threads.into_iter().flatten().flatten();
    let children = threads.filter_map(|thread| thread.children().ok()).flatten();
    children.map(u32::cast_signed).collect()
}

/// Returns all descendants of a process.
pub(super) fn descendants(process: i32) -> Vec<i32> {
    let (mut all, mut followed) = (children(process), 0);
    while let Some(&parent) = all.get(followed) {
        all.extend(children(parent));
        followed += 1;
    }
    all
}
