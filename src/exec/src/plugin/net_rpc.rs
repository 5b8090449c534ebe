//! Calls a processor plugin by Go's net/rpc: [`process`].
//!
//! One socket carries four streams, multiplexed by yamux. The plugin knows them by their order:
//! calls that control it, its standard output, its standard error, and calls of the processor.

use std::future::poll_fn;
use std::io;

use async_compat::Compat;
use futures_util::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::task::JoinSet;
use tokio::time::timeout;
use yamux::{Config, Connection, Mode, Stream};

use super::MESSAGE_LEN_MAX;
use super::gob::{Decoder, Encoder, Value};
use super::host::Running;
use crate::grace::KILL_GRACE;

/// Calls the processor, asks the plugin to exit, and returns the execution in its answer.
pub(super) async fn process(plugin: Running, arguments: &Value) -> io::Result<Value> {
    let path = plugin.url.strip_prefix("unix://");
    let path = path.ok_or_else(|| io::Error::other("a processor has to use a Unix socket"))?;
    let socket = Compat::new(UnixStream::connect(path).await?);
    let mut connection = Connection::new(socket, Config::default(), Mode::Client);
    // These tasks end with this function.
    let mut tasks = JoinSet::new();
    let mut control = Client::new(open(&mut connection).await?);
    for _ in ["stdout", "stderr"] {
        tasks.spawn(log_output(open(&mut connection).await?, plugin.logger()));
    }
    let mut processor = Client::new(open(&mut connection).await?);
    tasks.spawn(async move {
        while let Some(Ok(_)) = poll_fn(|context| connection.poll_next_inbound(context)).await {}
    });
    let id = control.call("Dispenser.Dispense", &Value::Text("processor".to_owned())).await?;
    let Value::Uint(id) = id else { return Err(io::Error::other("it offers no processor")) };
    // The stream begins with the number of the processor, which the plugin repeats.
    let mut id = u32::try_from(id).map_err(io::Error::other)?.to_le_bytes();
    processor.stream.write_all(&id).await?;
    processor.stream.read_exact(&mut id).await?;
    let answer = processor.call("Plugin.Process", arguments).await?;
    // A plugin may exit before it answers this, and one that does not exit is ended.
    let _ = timeout(KILL_GRACE, async {
        let _ = control.call("Control.Quit", &Value::Bool(true)).await;
        while tasks.join_next().await.is_some() {}
    })
    .await;
    Ok(answer)
}

async fn open(connection: &mut Connection<Compat<UnixStream>>) -> io::Result<Stream> {
    let stream = poll_fn(|context| connection.poll_new_outbound(context)).await;
    let mut stream = stream.map_err(io::Error::other)?;
    // The library announces a stream only with its first frame.
    let _empty = stream.write(&[]).await?;
    Ok(stream)
}

/// Logs what the plugin prints. It would block if nobody read that.
async fn log_output(mut stream: Stream, mut log: impl FnMut(&[u8])) {
    let mut buffer = vec![0; 16 << 10];
    while let Ok(len @ 1..) = stream.read(&mut buffer).await {
        log(&buffer[..len]);
    }
}

/// Makes one call after the other on a stream. Requests and answers are a header and a body.
struct Client {
    stream: Stream,
    encoder: Encoder,
    decoder: Decoder,
}

impl Client {
    fn new(stream: Stream) -> Self {
        Self { stream, encoder: Encoder::default(), decoder: Decoder::new(MESSAGE_LEN_MAX) }
    }

    async fn call(&mut self, method: &str, argument: &Value) -> io::Result<Value> {
        let header = Value::of([("ServiceMethod", Value::Text(method.to_owned()))]);
        let request = [self.encoder.encode(&header), self.encoder.encode(argument)].concat();
        self.stream.write_all(&request).await?;
        match self.receive().await?.bytes("Error") {
            [] => self.receive().await,
            error => Err(io::Error::other(String::from_utf8_lossy(error))),
        }
    }

    async fn receive(&mut self) -> io::Result<Value> {
        let mut buffer = vec![0; 16 << 10];
        loop {
            if let Some(value) = self.decoder.decode()? {
                return Ok(value);
            }
            match self.stream.read(&mut buffer).await? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                len => self.decoder.push(&buffer[..len])?,
            }
        }
    }
}
