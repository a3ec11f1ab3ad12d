//! Nodes and their streams.

use std::net::TcpStream;
use std::os::fd::OwnedFd;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixStream};

use swim_core::Addr;

use crate::places::Transport;
use crate::world::{Adapters, Member, World};
use crate::{assert_empty, eventually};

/// Number of ways for a node to end. In as many rounds, each node of a cluster ends in each of them.
pub(crate) const ENDINGS: usize = 3;

/// Runs and ends clusters of three over each kind of socket, on each adapter and on all three.
pub(crate) fn cycle(round: usize) {
    for transport in [Transport::Udp, Transport::UnixPath, Transport::UnixAbstract] {
        for adapters in Adapters::ALL {
            let world = World::new(transport, adapters);
            live_and_end(&world, round);
            assert_empty(&world.places.folder);
        }
    }
}

/// Three nodes join, which takes streams. Then idle streams are opened to the remaining nodes until they end.
fn live_and_end(world: &World, round: usize) {
    let mut members = world.cluster(["a", "b", "c"]);
    for member in &members {
        assert_eq!(member.handle.members().len(), 3);
        assert!(member.handle.stats().streams_opened > 0, "a node joined without a stream");
    }
    let idle_streams = members.each_ref().map(idle_stream);
    members.rotate_left(round);
    let [leaver, stopped, dropped] = members;
    assert!(leaver.handle.leave(), "the others confirm the leave");
    stopped.handle.shutdown();
    drop(dropped);
    drop(idle_streams);
}

/// An idle stream that a node has accepted.
fn idle_stream(member: &Member) -> OwnedFd {
    let opened = || member.handle.stats().streams_opened;
    let before = opened();
    let stream = connect(&member.handle.local_addr());
    eventually(|| opened() > before, || "a stream is not accepted".into());
    stream
}

fn connect(to: &Addr) -> OwnedFd {
    let listener = |name: &[u8]| [name, b".stream"].concat();
    let unix = match to {
        Addr::Ip(ip) => return TcpStream::connect(ip).unwrap().into(),
        Addr::UnixPath(path) => SocketAddr::from_pathname(str::from_utf8(&listener(path)).unwrap()),
        Addr::UnixAbstract(name) => SocketAddr::from_abstract_name(listener(name)),
        _ => unreachable!("the tests use no other addresses"),
    };
    UnixStream::connect_addr(&unix.unwrap()).unwrap().into()
}
