//! Methods with the signatures that releases have had, for programs that use the library.

use cronclave_base::id::NodeName;
use cronclave_core::node::io::Input;
use cronclave_handle::client::Client;
use cronclave_net::trust::Vault;
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use crate::{MailConfig, Notifier};

impl Notifier {
    /// The same as [`Notifier::of_server`].
    ///
    /// # Errors
    /// If TLS cannot be set up on this machine.
    pub fn new(
        server: NodeName,
        (mail, vault): (Option<MailConfig>, Option<Vault>),
        (node, answers): (Client, mpsc::Sender<Input>),
        runtime: Handle,
    ) -> Result<Self, String> {
        Self::of_server(server, mail, vault, node, answers, runtime)
    }
}
