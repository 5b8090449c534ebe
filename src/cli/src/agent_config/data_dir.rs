//! Makes `data-dir` an absolute path. A relative one depends on where the agent is started, so
//! other places are searched for existing data.

use std::path::{Path, PathBuf};

use cronclave_config::settings::Settings;

use crate::agent_config::Surroundings;
use crate::data_owner::other_owner;

/// A file that exists in every data directory that a node has used.
const NODE_FILE: &str = "node.json";

/// Returns the data directory. Warns if it is new while another place has data of a node.
pub(super) fn choose(
    settings: &Settings,
    around: &Surroundings,
    warnings: &mut Vec<String>,
) -> PathBuf {
    let written = settings.data_dir.text();
    let config_dir = settings.file.as_deref().and_then(Path::parent).map(Path::to_owned);
    let places: Vec<PathBuf> = around.places.iter().cloned().chain(config_dir).collect();
    warnings.extend(overlooked(written, &places));
    let path = whole(written);
    if path.join(NODE_FILE).exists()
        && let Some((user, group)) = other_owner(&path)
    {
        warnings.push(format!(
            "this node runs as root, but its data belongs to the user {user}: before it runs as \
             that user again, run chown -R {user}:{group} {}",
            path.display()
        ));
    }
    path
}

/// Returns `written` as an absolute path, if the current directory is known.
fn whole(written: &str) -> PathBuf {
    std::path::absolute(written).unwrap_or_else(|_| PathBuf::from(written))
}

/// Returns a warning if the data directory does not exist yet, and `written` relative to one of
/// `places` contains the data of a node.
fn overlooked(written: &str, places: &[PathBuf]) -> Option<String> {
    let path = whole(written);
    if Path::new(written).is_absolute() || path.join(NODE_FILE).exists() {
        return None;
    }
    let others = places.iter().map(|place| whole(&place.join(written).to_string_lossy()));
    let other = others.into_iter().find(|other| other.join(NODE_FILE).exists())?;
    Some(format!(
        "data-dir {} does not exist yet, but {} has the data of a node: to use that data, set \
         data-dir to its absolute path",
        path.display(),
        other.display()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_of_a_start_elsewhere_is_named_unless_the_path_is_whole() {
        let dir = tempfile::tempdir().unwrap();
        let places = [dir.path().join("none"), dir.path().join("home")];
        let written = "./nobody-has-this.data";
        std::fs::create_dir_all(places[1].join(written)).unwrap();
        assert_eq!(overlooked(written, &places), None, "it is empty");
        std::fs::write(places[1].join(written).join(NODE_FILE), "{}").unwrap();
        let text = overlooked(written, &places).unwrap();
        let known = places[1].join("nobody-has-this.data");
        assert!(text.contains(&format!("{} has the data", known.display())), "{text}");
        assert!(
            text.starts_with(&format!("data-dir {} does not exist yet", whole(written).display()))
        );
        assert_eq!(overlooked("/nobody/has/this", &places), None);
    }
}
