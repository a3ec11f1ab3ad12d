//! The simplest transport: TCP and UDP, as a member with its own sockets uses them.

use std::io;
use std::net::SocketAddr;

use adapter_tokio::Transport;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream, UdpSocket};

pub(crate) struct Port {
    datagrams: UdpSocket,
    listener: TcpListener,
}

impl Port {
    pub(crate) async fn bind(addr: &str) -> io::Result<Self> {
        let datagrams = UdpSocket::bind(addr).await?;
        datagrams.writable().await?; // until then, `try_send_to` drops datagrams
        Ok(Self { datagrams, listener: TcpListener::bind(addr).await? })
    }
}

impl Transport for Port {
    type Writer = OwnedWriteHalf;
    type Reader = OwnedReadHalf;

    fn local_addr(&self) -> SocketAddr {
        self.datagrams.local_addr().expect("it is bound")
    }

    fn send(&self, to: SocketAddr, datagram: &[u8]) {
        let _dropped = self.datagrams.try_send_to(datagram, to);
    }

    async fn receive(&self) -> io::Result<(SocketAddr, Vec<u8>)> {
        let mut datagram = vec![0; 2_048];
        let (len, from) = self.datagrams.recv_from(&mut datagram).await?;
        datagram.truncate(len);
        Ok((from, datagram))
    }

    async fn connect(&self, to: SocketAddr) -> io::Result<(OwnedWriteHalf, OwnedReadHalf)> {
        let (reader, writer) = TcpStream::connect(to).await?.into_split();
        Ok((writer, reader))
    }

    async fn accept(&self) -> io::Result<(SocketAddr, OwnedWriteHalf, OwnedReadHalf)> {
        let (stream, from) = self.listener.accept().await?;
        let (reader, writer) = stream.into_split();
        Ok((from, writer, reader))
    }

    async fn read(reader: &mut OwnedReadHalf, buffer: &mut [u8]) -> io::Result<usize> {
        reader.read(buffer).await
    }

    async fn write(writer: &mut OwnedWriteHalf, bytes: &[u8]) -> io::Result<()> {
        writer.write_all(bytes).await
    }

    async fn finish(writer: &mut OwnedWriteHalf) -> io::Result<()> {
        writer.shutdown().await
    }

    fn abort(writer: OwnedWriteHalf) {
        let _closed = writer.as_ref().set_zero_linger();
        writer.forget(); // dropping it would send a FIN
    }
}
