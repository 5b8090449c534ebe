//! What `cronclave login` stores for later commands: [`Login`].

use std::fs;
use std::io::{self, ErrorKind, Write as _};
use std::path::PathBuf;
use std::sync::OnceLock;

use cronclave_base::codec::text_encoding::plain;
use cronclave_process::exit::ExitError;
use cronclave_process::system;
use reqwest::Url;
use serde::{Deserialize, Serialize};

use crate::output_file::OutputFile;
use crate::server_address::address;

/// The environment variable with another path of the file, such as one for each cluster.
const FILE_VARIABLE: &str = "CRONCLAVE_LOGIN_FILE";

/// The servers of one cluster, and the credentials that are used only for them.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Login {
    /// Scheme, host, port and path of each server.
    pub(super) servers: Vec<String>,
    /// The cluster's own authority, as PEM.
    pub(super) authority: Option<String>,
    /// The file with other trusted authorities.
    pub(super) ca_file: Option<PathBuf>,
    pub(super) token: String,
}

impl Login {
    /// Returns the stored login, if there is one.
    ///
    /// # Errors
    /// If its file is damaged. A command must not ask another cluster instead.
    pub(super) fn stored() -> Result<Option<&'static Self>, ExitError> {
        static STORED: OnceLock<Result<Option<Login>, String>> = OnceLock::new();
        let stored = STORED.get_or_init(Self::read).as_ref();
        stored.map(Option::as_ref).map_err(|text| ExitError::Environment(text.clone()))
    }

    /// Returns the stored login, if `url` is the address of one of its servers. Another path of the
    /// same host can be another application.
    pub(super) fn of(url: &Url) -> Option<&'static Self> {
        Self::stored().ok()?.filter(|it| it.servers.contains(&address(url)))
    }

    fn read() -> Result<Option<Self>, String> {
        // A job or a service may have no home directory, or one that it cannot enter.
        let Some(path) = Self::path().ok().filter(|path| path.exists()) else { return Ok(None) };
        let fail = |cause: &dyn std::fmt::Display| {
            format!("cannot read {}: {cause}; run cronclave login again", path.display())
        };
        let bytes = fs::read(&path).map_err(|cause| fail(&cause))?;
        // The text of the error could quote the token.
        let login = serde_json::from_slice(&plain(&bytes));
        login.map(Some).map_err(|cause| fail(&format!("line {} is not valid", cause.line())))
    }

    fn path() -> Result<PathBuf, ExitError> {
        let variable = |name| std::env::var_os(name).filter(|it| !it.is_empty()).map(PathBuf::from);
        let home = || Some(variable("HOME")?.join(".config"));
        let folder = variable("XDG_CONFIG_HOME").or_else(home).or_else(|| variable("APPDATA"));
        let path = variable(FILE_VARIABLE).or(folder.map(|it| it.join("cronclave/login.json")));
        path.and_then(|path| std::path::absolute(path).ok()).ok_or_else(|| {
            ExitError::Environment(format!("HOME is not set: set it, or {FILE_VARIABLE}"))
        })
    }

    /// Replaces the file by one that only its owner can read, and returns its path.
    pub(super) fn store(&self) -> Result<PathBuf, ExitError> {
        let path = Self::path()?;
        let write = || -> io::Result<()> {
            let folder = path.parent().ok_or(ErrorKind::IsADirectory)?;
            fs::create_dir_all(folder)?;
            let output = OutputFile::create(&path)?;
            writeln!(output.file(), "{}", serde_json::to_string_pretty(self)?)?;
            output.finish()
        };
        let fail = |why| ExitError::Environment(format!("cannot write {}: {why}", path.display()));
        write().map_err(fail)?;
        Ok(path)
    }

    /// Stores another authority, unless a command has changed or deleted this login meanwhile.
    pub(super) fn replace_authority(&self, pem: String) -> io::Result<()> {
        let path = Self::path().map_err(io::Error::other)?;
        let Ok(before) = fs::metadata(&path) else { return Ok(()) };
        if !before.is_file() || before.permissions().readonly() {
            return Err(io::Error::other("its file is read-only"));
        }
        let output = OutputFile::create(&path)?;
        if matches!(output, OutputFile::Stream(_)) {
            return Err(io::Error::other("its file is an open descriptor"));
        }
        // A command under sudo must not take the file from its owner.
        system::copy_access(&before, output.file())?;
        let new = Self { authority: Some(pem), ..self.clone() };
        writeln!(output.file(), "{}", serde_json::to_string_pretty(&new)?)?;
        output.file().sync_all()?;
        if Self::read().is_ok_and(|it| it.as_ref() == Some(self)) {
            output.finish()
        } else {
            Ok(())
        }
    }

    /// Deletes the file, and returns whether there was one.
    pub(super) fn delete() -> Result<bool, ExitError> {
        let path = Self::path()?;
        match fs::remove_file(&path) {
            Ok(()) => Ok(true),
            Err(cause) if cause.kind() == ErrorKind::NotFound => Ok(false),
            Err(cause) => {
                Err(ExitError::Environment(format!("cannot delete {}: {cause}", path.display())))
            }
        }
    }
}
