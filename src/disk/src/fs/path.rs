//! A path together with its file system: [`DiskPath`].

use std::io::{self, ErrorKind, Read};
use std::path::{Display, Path, PathBuf};
use std::sync::Arc;

use super::file::{File, at};
use super::interface::{FileSystem, Mode, Stat};
use super::observer;

/// A path in a file system. The errors of its methods name the path.
#[derive(Clone, Debug)]
pub struct DiskPath {
    fs: Arc<dyn FileSystem>,
    path: PathBuf,
}

impl DiskPath {
    pub(super) fn new(fs: Arc<dyn FileSystem>, path: PathBuf) -> Self {
        Self { fs, path }
    }

    pub(crate) fn fs(&self) -> &dyn FileSystem {
        &*self.fs
    }

    /// Returns the path alone.
    pub fn as_path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn to_path_buf(&self) -> PathBuf {
        self.path.clone()
    }

    pub(crate) fn display(&self) -> Display<'_> {
        self.path.display()
    }

    /// Returns the last part of the path, or nothing if that is not text.
    pub fn name(&self) -> &str {
        self.path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
    }

    /// Returns the path of `name` in this directory.
    pub fn join(&self, name: impl AsRef<Path>) -> Self {
        Self::new(Arc::clone(&self.fs), self.path.join(name))
    }

    pub(crate) fn parent(&self) -> Self {
        let parent = self.path.parent().filter(|it| !it.as_os_str().is_empty());
        Self::new(Arc::clone(&self.fs), parent.unwrap_or(Path::new(".")).to_owned())
    }

    pub(crate) fn with_extension(&self, extension: &str) -> Self {
        Self::new(Arc::clone(&self.fs), self.path.with_extension(extension))
    }

    /// Adds the path to `error`.
    pub(crate) fn error(&self, error: io::Error) -> io::Error {
        at(&self.path, error)
    }

    fn named<T>(&self, result: io::Result<T>) -> io::Result<T> {
        result.inspect(|_| observer::notify()).map_err(|error| self.error(error))
    }

    /// Opens the file.
    pub fn open(&self, mode: Mode) -> io::Result<File> {
        let open = self.named(self.fs.open(&self.path, mode))?;
        Ok(File { open, path: self.as_path().into() })
    }

    /// Reads at most the first `len_max` bytes of the file; `None` if it does not exist.
    pub(crate) fn read(&self, len_max: u64) -> io::Result<Option<Vec<u8>>> {
        let mut bytes = Vec::new();
        match self.open(Mode::Read) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            file => file?.stream(0).take(len_max).read_to_end(&mut bytes).map(|_| Some(bytes)),
        }
    }

    /// Returns the metadata of the file or directory.
    pub fn stat(&self) -> io::Result<Stat> {
        self.named(self.fs.stat(&self.path))
    }

    pub(crate) fn exists(&self) -> bool {
        self.fs.stat(&self.path).is_ok()
    }

    pub(crate) fn is_dir(&self) -> bool {
        self.fs.stat(&self.path).is_ok_and(|it| it.is_dir)
    }

    /// Returns whether the directory is a mount point or a link.
    pub fn is_volume(&self) -> bool {
        self.fs.is_volume(&self.path)
    }

    /// Returns the content of the directory, sorted by name.
    pub fn list(&self) -> io::Result<Vec<Self>> {
        let mut names = self.named(self.fs.list(&self.path))?;
        names.sort_unstable();
        Ok(names.iter().map(|name| self.join(name)).collect())
    }

    pub(crate) fn create_dir(&self) -> io::Result<()> {
        self.named(self.fs.create_dir(&self.path))
    }

    pub(crate) fn rename(&self, to: &Self) -> io::Result<()> {
        self.named(self.fs.rename(&self.path, &to.path))
    }

    /// Removes the file.
    pub fn remove_file(&self) -> io::Result<()> {
        self.named(self.fs.remove_file(&self.path))
    }

    /// Removes the directory with its content. It need not exist.
    pub(crate) fn remove_tree(&self) -> io::Result<()> {
        match self.fs.remove_tree(&self.path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => self.named(removed),
        }
    }

    /// Makes the names in the directory durable.
    pub(crate) fn sync_dir(&self) -> io::Result<()> {
        self.named(self.fs.sync_dir(&self.path))
    }

    pub(crate) fn free_space(&self) -> io::Result<u64> {
        self.named(self.fs.free_space(&self.path))
    }
}
