//! An attacker that sends false updates on streams, and breaks their rules: a member with the key and a valid identity (I2),
//! or an attacker with another key or of another cluster (O1, O3).

use std::collections::BTreeMap;

use swim_codec::{
    Ack, Challenge, Cookie, Echo, Fingerprint, Message, Nack, Nonce, Ping, STREAM_PREFIX_LEN, Sequence,
    StreamDecoder, Sync, limits,
};
use swim_core::{Incarnation, Keyring, Local, MemberId, Node, StreamId};

use super::liar::{Lie, LieBuilder, own_claim};
use super::{Attacker, Forger, NOISE_MAX};
use crate::{Arrival, Cluster, ExternalPeer, Seed};

named_enum! {
    /// Behaviour of an attacker on a stream.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum Trick {
        /// Follows the protocol.
        None = "no-trick",
        /// Writes nothing.
        Silence = "silence",
        /// Responds to the challenge with a wrong cookie.
        WrongEcho = "wrong-echoes",
        /// Writes messages that do not belong there.
        OutOfPlace = "strays",
        /// Writes everything twice, with the same sequence.
        Again = "repetitions",
        /// Continues in the name of another member.
        OtherName = "other-names",
        /// Uses the name of its peer.
        Mirror = "mirrors",
        /// Responds to a ping with a wrong nonce.
        OtherNonce = "other-nonces",
        /// Writes random bytes.
        Noise = "noise",
        /// Announces a frame of four gigabytes.
        Gigabytes = "gigabytes",
        /// Finishes in the middle of a frame.
        Half = "halves",
        /// Aborts in the middle of a frame.
        BreakOff = "breaks",
        /// Writes everything, and never finishes.
        Unfinished = "open-ends",
    }
}

/// Maximum number of streams that it opens at a time.
const DIALED_MAX: usize = 16;
/// Maximum number of lies on one stream.
const LIES_MAX: usize = 16;

/// Opens and accepts streams, and claims on each to be alive. It receives no datagrams, and needs no node.
pub struct Caller {
    forger: Forger,
    local: Local,
    lies: Vec<Lie>,
    tricks: Vec<Trick>,
    sequence: Sequence,
    incarnation: Incarnation,
    /// Added by its first action.
    endpoint: Option<ExternalPeer>,
    streams: BTreeMap<StreamId, Conversation>,
}

/// A stream on which the attacker has not written its messages yet.
struct Conversation {
    trick: Trick,
    decoder: StreamDecoder,
    peer: Option<Peer>,
    /// Nonce of the peer's ping, if it has sent one.
    ping: Option<Nonce>,
}

/// The node at the other end.
#[derive(Clone, Copy)]
struct Peer {
    id: MemberId,
    cookie: Cookie,
}

impl Conversation {
    fn read(&mut self, forger: &mut Forger, bytes: &[u8]) {
        self.decoder.push(bytes);
        while let Ok(Some(frame)) = self.decoder.next_frame() {
            let Some(frame) = forger.open(frame) else {
                // Without the key, the attacker has to guess.
                let mut any = || forger.rng.any().to_be_bytes();
                self.peer = Some(Peer { id: MemberId::from_bytes(any()), cookie: Cookie::from_bytes(any()) });
                return;
            };
            for message in frame.messages().map_while(Result::ok) {
                match message {
                    Message::Challenge(Challenge { cookie, .. }) => {
                        self.peer = Some(Peer { id: frame.header.sender, cookie });
                    }
                    Message::Ping(ping) => self.ping = Some(ping.nonce),
                    _ => {}
                }
            }
        }
    }
}

impl Caller {
    /// Returns the member `local`, which sends these lies. For each stream it draws one of the tricks; without any it stays
    /// silent.
    #[must_use]
    pub fn new(seed: Seed, local: Local, keys: Keyring, lies: &[Lie], tricks: &[Trick]) -> Self {
        let forger = Forger::new(seed, local.cluster, keys);
        Self {
            forger,
            local,
            lies: lies.to_vec(),
            tricks: tricks.to_vec(),
            sequence: Sequence::FIRST,
            incarnation: Incarnation::default(),
            endpoint: None,
            streams: BTreeMap::new(),
        }
    }

    fn begin(&mut self, stream: StreamId) {
        let Some(&trick) = self.forger.rng.pick(&self.tricks) else { return };
        let decoder = StreamDecoder::new(limits::STREAM_FRAME_MAX);
        self.streams.insert(stream, Conversation { trick, decoder, peer: None, ping: None });
    }

    fn handle(
        &mut self,
        cluster: &mut Cluster<Node>,
        endpoint: &ExternalPeer,
        stream: StreamId,
        arrival: &Arrival,
    ) {
        match arrival {
            Arrival::Accepted { .. } => {
                self.begin(stream);
                // An acceptor writes its challenge first.
                if self.streams.get(&stream).is_some_and(|it| it.trick != Trick::Silence) {
                    let challenge = self.any_challenge();
                    let frame = self.frame(self.local.name.id(), &[challenge]);
                    cluster.write(endpoint, stream, &frame);
                }
            }
            Arrival::Data(bytes) => {
                let Some(conversation) = self.streams.get_mut(&stream) else { return };
                conversation.read(&mut self.forger, bytes);
                if is_dialed(stream) && conversation.peer.is_some() {
                    self.respond(cluster, endpoint, stream);
                }
            }
            Arrival::Finished if !is_dialed(stream) => self.respond(cluster, endpoint, stream),
            Arrival::Finished | Arrival::Failed => drop(self.streams.remove(&stream)),
            Arrival::Connected | Arrival::Written => {}
        }
    }

    /// Writes all messages for this stream.
    fn respond(&mut self, cluster: &mut Cluster<Node>, endpoint: &ExternalPeer, stream: StreamId) {
        let Some(Conversation { trick, peer: Some(peer), ping, .. }) = self.streams.remove(&stream) else {
            return;
        };
        let mut bytes = match trick {
            Trick::Silence => return,
            Trick::Noise => {
                let len = self.forger.rng.index(NOISE_MAX) + 1;
                self.forger.noise(len)
            }
            _ => self.frames(cluster, is_dialed(stream), trick, peer, ping),
        };
        if matches!(trick, Trick::Half | Trick::BreakOff) {
            bytes.truncate(bytes.len() / 2);
        }
        cluster.write(endpoint, stream, &bytes);
        match trick {
            Trick::Unfinished => {}
            Trick::BreakOff => cluster.hang_up(endpoint, stream),
            _ => cluster.finish(endpoint, stream),
        }
    }

    fn frames(
        &mut self,
        cluster: &Cluster<Node>,
        dialed: bool,
        trick: Trick,
        peer: Peer,
        ping: Option<Nonce>,
    ) -> Vec<u8> {
        let opening = self.opening(dialed, trick, peer, ping);
        let sender = if trick == Trick::Mirror { peer.id } else { self.local.name.id() };
        let mut first = self.frame(sender, &opening);
        if trick == Trick::Gigabytes {
            first[..STREAM_PREFIX_LEN].fill(u8::MAX);
        }
        let repeated = if trick == Trick::Again { first.clone() } else { Vec::new() };
        let other = self.forger.pick_machine(cluster).filter(|_| trick == Trick::OtherName);
        let sender = other.map_or(sender, |other| other.local().name().id());
        let lies = self.lies(cluster, sender);
        [first, repeated, lies].concat()
    }

    /// Returns the messages of the first frame.
    fn opening(
        &mut self,
        dialed: bool,
        trick: Trick,
        peer: Peer,
        ping: Option<Nonce>,
    ) -> Vec<Message<'static>> {
        let cookie = if trick == Trick::WrongEcho { self.any_cookie() } else { peer.cookie };
        let nonce =
            if trick == Trick::OtherNonce { self.any_nonce() } else { ping.unwrap_or(self.any_nonce()) };
        let fingerprint = Fingerprint::from_u64(self.forger.rng.any());
        let request = match ping {
            _ if dialed && self.forger.rng.chance(0.2) => Message::Ping(Ping { nonce, fingerprint }),
            Some(_) => Message::Ack(Ack { nonce, fingerprint }),
            None => Message::Sync(Sync { fingerprint }),
        };
        let mut messages = vec![Message::Echo(Echo { cookie })];
        messages.extend(dialed.then(|| self.any_challenge()));
        messages.push(request);
        if trick == Trick::OutOfPlace {
            let stray = self.any_stray();
            messages.insert(self.forger.rng.index(messages.len() + 1), stray);
        }
        messages
    }

    /// Returns a frame that claims that the attacker is alive, and contains some lies.
    fn lies(&mut self, cluster: &Cluster<Node>, sender: MemberId) -> Vec<u8> {
        let times = self.forger.rng.index(LIES_MAX);
        let mut lies = Vec::new();
        for _ in 0..times {
            let Some(about) = self.forger.pick_machine(cluster) else { continue };
            let Some(&lie) = self.forger.rng.pick(&self.lies) else { continue };
            lies.push((lie, LieBuilder::new(&self.local, about, self.incarnation.get(), &mut self.forger)));
        }
        self.incarnation = self.incarnation.next();
        let own = own_claim(&self.local, self.incarnation);
        let lies = lies.iter().map(|(lie, builder)| builder.message(*lie));
        let messages: Vec<_> = [own].into_iter().chain(lies).collect();
        self.sequence = self.sequence.next().unwrap_or(Sequence::FIRST);
        self.forger.stream_frame(&self.forger.header(sender, self.local.epoch, self.sequence), &messages)
    }

    fn frame(&mut self, sender: MemberId, messages: &[Message<'_>]) -> Vec<u8> {
        self.sequence = self.sequence.next().unwrap_or(Sequence::FIRST);
        self.forger.stream_frame(&self.forger.header(sender, self.local.epoch, self.sequence), messages)
    }

    /// Returns a message that may not belong there.
    fn any_stray(&mut self) -> Message<'static> {
        let nonce = self.any_nonce();
        let fingerprint = Fingerprint::from_u64(self.forger.rng.any());
        match self.forger.rng.below(6) {
            0 => Message::Ping(Ping { nonce, fingerprint }),
            1 => Message::Ack(Ack { nonce, fingerprint }),
            2 => Message::Nack(Nack { nonce }),
            3 => Message::Sync(Sync { fingerprint }),
            4 => Message::Echo(Echo { cookie: self.any_cookie() }),
            _ => self.any_challenge(),
        }
    }

    fn any_challenge(&mut self) -> Message<'static> {
        Message::Challenge(Challenge { nonce: self.any_nonce(), cookie: self.any_cookie() })
    }

    fn any_cookie(&mut self) -> Cookie {
        Cookie::from_bytes(self.forger.rng.any().to_be_bytes())
    }

    fn any_nonce(&mut self) -> Nonce {
        Nonce::from_u64(self.forger.rng.any())
    }
}

fn is_dialed(stream: StreamId) -> bool {
    matches!(stream, StreamId::Dialed(_))
}

impl Attacker for Caller {
    fn act(&mut self, cluster: &mut Cluster<Node>) {
        let endpoint = self.endpoint.get_or_insert_with(|| cluster.invite(self.local.addr.clone())).clone();
        while let Some((stream, arrival)) = endpoint.take() {
            self.handle(cluster, &endpoint, stream, &arrival);
        }
        let dialed = self.streams.keys().filter(|stream| is_dialed(**stream)).count();
        if dialed < DIALED_MAX
            && let Some(to) = self.forger.pick(cluster)
        {
            let stream = cluster.dial(&endpoint, to);
            self.begin(stream);
        }
    }
}
