//! Stores the last known tokens and roles of a server in its data directory: [`AccessFile`].
//!
//! Each write replaces the whole file. A small file is written at once. With thousands of tokens
//! that are created one after the other this would add up to gigabytes, so a large file is written
//! at most once a second, by its own thread. What is missing in it after a crash, the server learns
//! again from the log.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{fs, io, thread};

use crc32c::crc32c;
use cronclave_jobs::model::access::Access;

use super::write;

/// Number of tokens and roles up to which a file is small.
const SMALL_LEN: usize = 200;

/// The start of the file: a field with the checksum of all later fields.
const CHECKSUM: &str = "{\"checksum\":";

/// Time between two writes of a large file.
const WRITE_EVERY: Duration = Duration::from_secs(1);

/// File with the last known tokens and roles.
#[derive(Debug)]
pub(super) struct AccessFile(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    path: PathBuf,
    next: Mutex<Next>,
}

#[derive(Debug, Default)]
struct Next {
    /// The newest state that the thread has not written yet.
    access: Option<Access>,
    has_thread: bool,
}

impl AccessFile {
    /// Returns the file at `path`, which need not exist yet.
    pub(super) fn new(path: PathBuf) -> Self {
        Self(Arc::new(Shared { path, next: Mutex::default() }))
    }

    /// Returns the content; `None` if the file is missing or damaged. The log has it too.
    pub(super) fn read(&self) -> Option<Access> {
        let text = fs::read_to_string(&self.0.path).ok()?;
        // Older versions write no checksum.
        let checked = text.strip_prefix(CHECKSUM).and_then(|it| it.split_once(','));
        let is_intact =
            checked.is_none_or(|(sum, rest)| sum.parse() == Ok(crc32c(rest.as_bytes())));
        serde_json::from_str(&text).ok().filter(|_| is_intact)
    }

    /// Saves `access` in the file.
    pub(super) fn keep(&self, access: &Access) {
        let mut next = self.0.next();
        if next.has_thread {
            next.access = Some(access.clone());
            return;
        }
        if access.tokens.len() + access.roles.len() > SMALL_LEN {
            let shared = Arc::clone(&self.0);
            let first = access.clone();
            let thread = thread::Builder::new().name("access-file".to_owned());
            next.has_thread = thread.spawn(move || shared.write_all(first)).is_ok();
        }
        if !next.has_thread {
            self.0.write(access);
        }
    }
}

impl Shared {
    fn next(&self) -> MutexGuard<'_, Next> {
        self.next.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes until no new state has come for [`WRITE_EVERY`].
    fn write_all(&self, first: Access) {
        let mut access = first;
        loop {
            self.write(&access);
            thread::sleep(WRITE_EVERY);
            let mut next = self.next();
            let Some(newer) = next.access.take() else {
                next.has_thread = false;
                return;
            };
            access = newer;
        }
    }

    fn write(&self, access: &Access) {
        let written = serde_json::to_string(access).map_err(io::Error::other).and_then(|text| {
            let rest = text.trim_start_matches('{');
            write(&self.path, format!("{CHECKSUM}{},{rest}", crc32c(rest.as_bytes())).as_bytes())
        });
        if let Err(error) = written {
            tracing::warn!(
                %error,
                "cannot save tokens and roles locally: after a restart, this server needs the \
                 cluster to check them"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use cronclave_base::time::Wall;
    use cronclave_jobs::model::access::Token;

    use super::*;

    #[test]
    fn no_flipped_bit_changes_a_token() {
        let dir = tempfile::tempdir().unwrap();
        let file = AccessFile::new(dir.path().join("access.json"));
        let (hash, role, created) = ([7; 32], "team-2".to_owned(), Wall::EPOCH);
        let mut access = Access::default();
        access
            .tokens
            .insert("ada".to_owned(), Token { hash, role, created, expires: None, used: None });
        fs::write(&file.0.path, serde_json::to_vec(&access).unwrap()).unwrap();
        assert_eq!(file.read().as_ref(), Some(&access), "as older versions write it");
        file.keep(&access);
        assert_eq!(file.read().as_ref(), Some(&access));
        let intact = fs::read(&file.0.path).unwrap();
        for bit in 0..intact.len() * 8 {
            let mut bytes = intact.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            fs::write(&file.0.path, bytes).unwrap();
            assert!(file.read().is_none_or(|it| it == access), "bit {bit}");
        }
    }

    #[test]
    fn a_large_file_has_the_last_of_many_changes_soon() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("access.json");
        let file = AccessFile::new(path.clone());
        let kept = || serde_json::from_slice::<Access>(&fs::read(&path).unwrap()).unwrap();
        let mut access = Access { is_closed: true, ..Access::default() };
        for number in 0..=SMALL_LEN * 2 {
            let (hash, role, created) = ([0; 32], "viewer".to_owned(), Wall::EPOCH);
            let token = Token { hash, role, created, expires: None, used: None };
            access.tokens.insert(number.to_string(), token);
            file.keep(&access);
            if number < SMALL_LEN {
                assert_eq!(kept(), access);
            }
        }
        let begun = Instant::now();
        while kept() != access {
            assert!(begun.elapsed() < Duration::from_secs(30), "the last change is not kept");
            thread::sleep(Duration::from_millis(20));
        }
    }
}
