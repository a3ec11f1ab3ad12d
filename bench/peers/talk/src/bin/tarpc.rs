//! Calls with tarpc, over TCP or TLS.

use std::error::Error;
use std::time::Instant;

use futures::StreamExt as _;
use talk::tls::Tls;
use talk::{Meter, Task};
use tarpc::server::{BaseChannel, Channel as _};
use tarpc::tokio_serde::formats::Bincode;
use tarpc::{client, context, serde_transport::Transport};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Builder;
use tokio_rustls::{TlsAcceptor, TlsConnector};

#[tarpc::service]
trait Echo {
    async fn echo(body: Vec<u8>) -> Vec<u8>;
}

#[derive(Clone)]
struct Server;

impl Echo for Server {
    async fn echo(self, _: context::Context, body: Vec<u8>) -> Vec<u8> {
        body
    }
}

async fn serve(stream: impl AsyncRead + AsyncWrite + Send + 'static) {
    let requests =
        BaseChannel::with_defaults(Transport::from((stream, Bincode::default()))).execute(Server.serve());
    requests.for_each(|answer| async move { drop(tokio::spawn(answer)) }).await;
}

fn client_on(stream: impl AsyncRead + AsyncWrite + Send + 'static) -> EchoClient {
    EchoClient::new(client::Config::default(), Transport::from((stream, Bincode::default()))).spawn()
}

fn main() -> Result<(), Box<dyn Error>> {
    let task = Task::from_args();
    if !task.is_call {
        return Err("tarpc supports only calls".into());
    }
    // A thread for each side, as in the other measurements.
    let runtimes = [(); 2].map(|()| Builder::new_multi_thread().worker_threads(1).enable_all().build());
    let [server, caller] = runtimes;
    let (server, caller) = (server?, caller?);

    let (listener, tls) = (server.block_on(TcpListener::bind("127.0.0.1:0"))?, Tls::new()?);
    let addr = listener.local_addr()?;
    server.spawn(async move {
        let (stream, _) = listener.accept().await?;
        stream.set_nodelay(true)?;
        if task.uses_tls {
            serve(TlsAcceptor::from(tls.server).accept(stream).await?).await;
        } else {
            serve(stream).await;
        }
        std::io::Result::Ok(())
    });

    let client = caller.block_on(async {
        let stream = TcpStream::connect(addr).await?;
        stream.set_nodelay(true)?;
        if task.uses_tls {
            TlsConnector::from(tls.client).connect(tls.server_name, stream).await.map(client_on)
        } else {
            Ok(client_on(stream))
        }
    })?;
    let meter = Meter::start();
    let callers: Vec<_> = (0..task.parallel)
        .map(|_| {
            let client = client.clone();
            caller.spawn(async move {
                let mut times = Vec::new();
                for _ in 0..task.count / task.parallel {
                    let begun = Instant::now();
                    client.echo(context::current(), vec![7; task.bytes]).await.expect("an answer");
                    times.push(begun.elapsed().as_secs_f64() * 1e6);
                }
                times
            })
        })
        .collect();
    let mut times = Vec::new();
    for calls in callers {
        times.extend(caller.block_on(calls)?);
    }
    meter.print(&task, times);
    Ok(())
}
