//! Runs a program that prints the addresses of nodes: [`Program`].

use std::net::SocketAddr;

use cronclave_net::peers as net;

use crate::lookup_program::LookupProgram;

/// The program and its arguments.
#[derive(Clone, Debug)]
pub(super) struct Program(LookupProgram);

impl Program {
    pub(super) fn new(command: &str) -> Result<Self, String> {
        LookupProgram::new(command).map(Self).map_err(|right| format!("exec= and {right}"))
    }

    /// Runs the program, and returns the addresses that it prints. The default port is `port`.
    pub(super) async fn find(&self, port: u16) -> Result<Vec<SocketAddr>, String> {
        let found = self.0.output(&[]).await?;
        let found = String::from_utf8_lossy(&found);
        let (mut addrs, mut unknown) = (Vec::new(), None);
        let names = found.split(|c: char| c.is_whitespace() || c == ',');
        for name in names.filter(|name| !name.is_empty()) {
            match net::look_up(&net::with_port(name, port)).await {
                Ok(found) => addrs.extend(found),
                Err(error) => unknown = Some(error),
            }
        }
        match addrs.is_empty() {
            true => Err(unknown.unwrap_or_else(|| "the program printed no address".to_owned())),
            false => Ok(addrs),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn find(command: &str) -> Result<Vec<String>, String> {
        let found = Program::new(command)?.find(8946).await?;
        Ok(found.iter().map(SocketAddr::to_string).collect())
    }

    #[tokio::test]
    async fn what_a_program_prints_is_taken() {
        let found = find(r"printf '10.0.0.1\n10.0.0.2:7000, [2001:db8::1]\r\n 2001:db8::2'").await;
        let expected =
            ["10.0.0.1:8946", "10.0.0.2:7000", "[2001:db8::1]:8946", "[2001:db8::2]:8946"];
        assert_eq!(found.unwrap(), expected);
        assert_eq!(find("yes 10.0.0.1").await.unwrap_err(), "the program printed more than 64 KiB");
    }

    #[tokio::test]
    async fn failed_program_is_reported_with_its_reason() {
        let error_of = async |command: &str| find(command).await.unwrap_err();
        assert_eq!(
            error_of("sh -c 'echo busy; echo no right >&2; exit 3'").await,
            "exit status: 3: no right"
        );
        assert_eq!(error_of("true").await, "the program printed no address");
        assert!(
            error_of("/no/such/program").await.starts_with("cannot run the program: No such file")
        );
        assert!(error_of("nodes | head -1").await.contains("sh -c"));
        assert!(error_of("").await.contains("a program"));
        assert!(Program::new("gcloud list --format 'value(networkIP)'").is_ok());
        assert!(error_of("nodes 'a").await.contains("closing quote"));
    }
}
