//! `swim bridge cbor`: clients and services of CBOR-RPC call members, and members call them.
//!
//! The method `add` is the topic `cbor/add`. A request carries the array of arguments unchanged, and its response the
//! result.

use std::collections::BTreeMap;
use std::net::{SocketAddr, ToSocketAddrs, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use interop::cbor::{self, Item, Message};
use smol::channel::{self, Sender};
use smol::future::FutureExt;
use smol::lock::Semaphore;
use smol::{Async, Timer};
use swim_talk::{Bytes, CallError, CallErrorKind, Dest, FormatName, Raw, SendError, Topic, TopicId};

use crate::adapter::Handle;
use crate::bridge::{self, OTHER_SYSTEM, Subscription};
use crate::endpoint::{Endpoint, PORT, parse_endpoint, parse_peer};
use crate::losses::Loss;
use crate::problem::Problem;
use crate::sync::Mutex;
use crate::tasks::{self, within};

/// Maximum number of pending calls in each direction.
const CALLS_MAX: usize = 1024;
/// Timeout for calls in both directions.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for the probe of a service that has not responded.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// Interval for probing an unresponsive service.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// Method for probes. No service implements it, so a live one responds with an error.
const NO_SUCH_METHOD: &str = "swim/are-you-there";
/// Interval for announcing the services of this bridge.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum payload of a UDP datagram in bytes.
const DATAGRAM_MAX: usize = 65_507;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// UDP address for the calls of clients, which members of this cluster serve
    #[arg(long, value_name = "HOST:PORT", value_parser = |text: &str| parse_endpoint(text, PORT), help_heading = OTHER_SYSTEM)]
    listen: Endpoint,
    /// A method of a CBOR-RPC service, and its address, for members of this cluster to call. May be repeated
    #[arg(long, value_name = "METHOD=HOST:PORT", value_parser = parse_service, help_heading = OTHER_SYSTEM)]
    service: Vec<(String, Endpoint)>,
}

struct CborBridge {
    ours: Handle,
    socket: Async<UdpSocket>,
    calls: Arc<Semaphore>,
    /// Pending calls to services, by id.
    pending: Mutex<BTreeMap<u32, PendingCall>>,
    last_id: AtomicU32,
}

struct PendingCall {
    service: SocketAddr,
    response: Sender<Result<Vec<u8>, CallError>>,
}

/// A method and the address of the service that has it.
type MethodServer = (String, SocketAddr);

fn parse_service(text: &str) -> Result<(String, Endpoint), String> {
    let (method, endpoint) =
        text.rsplit_once('=').ok_or("expected METHOD=HOST:PORT, such as add=10.0.0.1:8000")?;
    Ok((method.into(), parse_peer(endpoint)?))
}

pub(crate) fn start(options: &Args, ours: &Handle) -> Result<(), Problem> {
    let unbound = |error| Problem::failed(format!("cannot listen on {}: {error}", options.listen));
    let socket = UdpSocket::bind(options.listen.to_string()).and_then(Async::new).map_err(unbound)?;
    let is_ipv4 = socket.get_ref().local_addr().is_ok_and(|addr| addr.is_ipv4());
    let services = options.service.iter().map(|(method, endpoint)| {
        let addrs = endpoint.to_string().to_socket_addrs().ok();
        let addr = addrs.and_then(|mut addrs| addrs.find(|addr| addr.is_ipv4() == is_ipv4));
        let addr =
            addr.ok_or_else(|| Problem::failed(format!("cannot resolve {endpoint}: check the spelling")))?;
        Ok((topic(method), (method.clone(), addr)))
    });
    let services: BTreeMap<TopicId, MethodServer> = services.collect::<Result<_, Problem>>()?;
    let subscribe =
        |(topic, service): (TopicId, MethodServer)| Ok((Subscription::new(ours, &[topic])?, topic, service));
    let services = services.into_iter().map(subscribe).collect::<Result<Vec<_>, Problem>>()?;
    let (calls, last_id) = (Arc::new(Semaphore::new(CALLS_MAX)), AtomicU32::new(std::process::id() << 16));
    let bridge =
        Arc::new(CborBridge { ours: ours.clone(), socket, calls, pending: Mutex::default(), last_id });
    let servers = services.iter().map(|(.., service)| service.clone()).collect();
    tasks::spawn(Arc::clone(&bridge).receive()).detach();
    tasks::spawn(Arc::clone(&bridge).announce(servers)).detach();
    for (requests, topic, service) in services {
        tasks::spawn(Arc::clone(&bridge).serve_topic(requests, topic, service)).detach();
    }
    Ok(())
}

/// Returns the register in which bridges announce the service for a method.
fn register(method: &str) -> String {
    format!("bridge/cbor/{method}")
}

fn topic_name(method: &str) -> String {
    format!("cbor/{method}")
}

fn topic(method: &str) -> TopicId {
    TopicId::new(&topic_name(method), Raw::NAME)
}

/// Forwards the notification of a client. It is not published, because it must run the handlers of the method.
fn notify(ours: &Handle, method: &str, arguments: &[u8]) {
    let topic: Topic<Bytes, Bytes, Raw> = Topic::named(topic_name(method));
    let body = Bytes::copy_from_slice(arguments);
    match ours.tell(Dest::All, &topic, &body) {
        Ok(_) => {}
        // A client cannot be made to wait over UDP. Only the members without room lose the notification.
        Err(SendError::Full) if !ours.with(|talk, _| talk.is_joining()) => {
            for member in ours.with(|talk, now| talk.subscribers(now, topic.id())) {
                if ours.tell(Dest::One(member), &topic, &body).is_err() {
                    Loss::Internal.add(1);
                }
            }
        }
        Err(_) => Loss::Internal.add(1),
    }
}

impl CborBridge {
    async fn announce(self: Arc<Self>, services: Vec<MethodServer>) {
        loop {
            for (method, service) in &services {
                bridge::announce(&self.ours, &register(method), service.to_string().as_bytes());
            }
            Timer::after(ANNOUNCE_INTERVAL).await;
        }
    }

    /// Receives requests of clients and responses of services.
    async fn receive(self: Arc<Self>) {
        let mut buffer = vec![0; 1 << 16];
        loop {
            // Errors concern datagrams that this socket has sent.
            let Ok((len, from)) = self.socket.recv_from(&mut buffer).await else { continue };
            match Message::read(&buffer[..len]) {
                Some(Message::Request { id, method, arguments }) => {
                    let (id, method, arguments) =
                        (id.as_bytes().into(), method.into(), arguments.as_bytes().into());
                    tasks::spawn(Arc::clone(&self).serve_client(from, id, method, arguments)).detach();
                }
                Some(Message::Notification { method, arguments }) => {
                    notify(&self.ours, method, arguments.as_bytes());
                }
                Some(Message::Response { id, result }) => self.complete(from, id, result),
                None => tracing::debug!(%from, "dropped an invalid datagram"),
            }
        }
    }

    /// Forwards the request of a client to a member.
    async fn serve_client(
        self: Arc<Self>,
        client: SocketAddr,
        id: Vec<u8>,
        method: String,
        arguments: Vec<u8>,
    ) {
        let response = match self.calls.try_acquire() {
            Some(_permit) => bridge::request(&self.ours, topic(&method), &arguments, TIMEOUT).await,
            None => Err(CallErrorKind::Busy.into()),
        };
        let is_valid =
            |body: &Vec<u8>| Item::read(body).is_some() && body.len() + id.len() + 8 <= DATAGRAM_MAX;
        let response = match response {
            Ok(body) if !is_valid(&body) => Err(CallErrorKind::CodecError.into()),
            response => response,
        };
        let Some(id) = Item::read(&id) else { return };
        let datagram = match &response {
            Ok(body) => Message::Response { id, result: Ok(Item::read(body).unwrap_or(Item::NULL)) }.encode(),
            Err(fault) => encode_fault(id, fault, &method),
        };
        let _lost = self.socket.send_to(&datagram, client).await;
    }

    /// Serves a topic while the service behind it responds. Otherwise, other members that serve the topic receive its
    /// requests.
    async fn serve_topic(
        self: Arc<Self>,
        mut requests: Subscription,
        topic: TopicId,
        (method, service): MethodServer,
    ) {
        let (report_timeout, timeouts) = channel::bounded(1);
        loop {
            let message = async { requests.next().await.map(Some) };
            let timeout = async { timeouts.recv().await.ok().map(|()| None) };
            match message.or(timeout).await {
                None => return,
                Some(Some(message)) => {
                    let (bridge, report_timeout) = (Arc::clone(&self), report_timeout.clone());
                    tasks::spawn(bridge.forward(message, method.clone(), service, report_timeout)).detach();
                }
                Some(None) => {
                    drop(requests);
                    tracing::warn!(method, %service, "the service does not respond, and receives no calls until it does");
                    while !self.is_responsive(service).await {
                        Timer::after(PROBE_INTERVAL).await;
                    }
                    // Other calls have timed out, too.
                    while timeouts.try_recv().is_ok() {}
                    requests = match Subscription::new(&self.ours, &[topic]) {
                        Ok(requests) => requests,
                        Err(problem) => {
                            return tracing::warn!(method, %problem, "the service is no longer available");
                        }
                    };
                    tracing::warn!(method, %service, "the service responds again");
                }
            }
        }
    }

    /// Forwards a request or notification of a member to the service. All bridges receive a notification, and the
    /// oldest one forwards it.
    async fn forward(
        self: Arc<Self>,
        message: swim_talk::Message,
        method: String,
        service: SocketAddr,
        report_timeout: Sender<()>,
    ) {
        let arguments = Item::read(message.body()).filter(Item::is_array);
        let Some(request) = message.request() else {
            let has_service = |other: &[u8]| other == service.to_string().as_bytes();
            let is_oldest =
                self.ours.with_node(|node| bridge::is_oldest(node, &register(&method), has_service));
            if let Some(arguments) = arguments.filter(|_| is_oldest) {
                let datagram = Message::Notification { method: &method, arguments }.encode();
                let _lost = self.socket.send_to(&datagram, service).await;
            }
            return;
        };
        let response = match (arguments, self.calls.try_acquire()) {
            (None, _) => Err(CallError::new(CallErrorKind::CodecError, "the arguments are not a CBOR array")),
            (_, None) => Err(CallErrorKind::Busy.into()),
            (Some(arguments), Some(_place)) => self.call(&method, arguments, service, TIMEOUT).await,
        };
        let has_timed_out = response.as_ref().is_err_and(|fault| fault.kind() == CallErrorKind::TimedOut);
        bridge::respond(&self.ours, request.id(), response);
        if has_timed_out && !self.is_responsive(service).await {
            let _reported = report_timeout.try_send(());
        }
    }

    /// Whether the service responds to a probe. It does not while it is busy with a call.
    async fn is_responsive(&self, service: SocketAddr) -> bool {
        let no_arguments = Item::read(&[0x80]).unwrap_or(Item::NULL);
        let response = self.call(NO_SUCH_METHOD, no_arguments, service, PROBE_TIMEOUT).await;
        !response.is_err_and(|fault| fault.kind() == CallErrorKind::TimedOut)
    }

    async fn call(
        &self,
        method: &str,
        arguments: Item<'_>,
        service: SocketAddr,
        timeout: Duration,
    ) -> Result<Vec<u8>, CallError> {
        let id = self.last_id.fetch_add(1, Ordering::Relaxed);
        let (response, responses) = channel::bounded(1);
        self.pending.lock().insert(id, PendingCall { service, response });
        // An integer with four bytes.
        let encoded_id = [&[0x1a][..], &id.to_be_bytes()].concat();
        let request =
            Message::Request { id: Item::read(&encoded_id).unwrap_or(Item::NULL), method, arguments };
        let datagram = request.encode();
        // Other errors count as a lost datagram.
        if self.socket.send_to(&datagram, service).await.is_err() && datagram.len() > DATAGRAM_MAX {
            self.pending.lock().remove(&id);
            return Err(CallError::new(CallErrorKind::TooLong, "the request does not fit into a datagram"));
        }
        let response = within(Some(timeout), responses.recv()).await;
        self.pending.lock().remove(&id);
        match response {
            Some(response) => response.unwrap_or_else(|_| Err(CallErrorKind::Lost.into())),
            None => Err(CallErrorKind::TimedOut.into()),
        }
    }

    /// Completes a call, if the response comes from the service that was called.
    fn complete(&self, from: SocketAddr, id: Item<'_>, result: Result<Item<'_>, cbor::Fault<'_>>) {
        let Ok(id) = id.to_string().parse::<u32>() else { return };
        let mut pending = self.pending.lock();
        if pending.get(&id).is_some_and(|call| call.service == from)
            && let Some(call) = pending.remove(&id)
        {
            let response =
                result.map(|result| result.as_bytes().to_vec()).map_err(|fault| decode_fault(&fault));
            let _late = call.response.try_send(response);
        }
    }
}

/// Error texts of the original implementation, for which clients may check.
const NO_METHOD: &str = "no such method exists";
const TIMED_OUT: &str = "method timed out";
const FAILED: &str = "method produced an error";

fn encode_fault(id: Item<'_>, fault: &CallError, method: &str) -> Vec<u8> {
    let timeout = TIMEOUT.as_secs().to_string();
    let (message, mut context) = match fault.kind() {
        CallErrorKind::NoHandler => (NO_METHOD, vec![("method", method)]),
        CallErrorKind::TimedOut => (TIMED_OUT, vec![("timeout", &*timeout)]),
        kind if fault.message().is_empty() => (FAILED, vec![("reason", kind.as_str())]),
        _ => (fault.message(), Vec::new()),
    };
    context.extend(fault.context());
    let context = cbor::context(context.into_iter());
    let fault = cbor::Fault { message, context: Item::read(&context).unwrap_or(Item::NULL) };
    Message::Response { id, result: Err(fault) }.encode()
}

fn decode_fault(fault: &cbor::Fault<'_>) -> CallError {
    let kind = match fault.message {
        NO_METHOD => CallErrorKind::NoHandler,
        TIMED_OUT => CallErrorKind::TimedOut,
        _ => CallErrorKind::Refused,
    };
    fault
        .context()
        .fold(CallError::new(kind, fault.message), |fault, (key, value)| fault.with(key, &value.to_string()))
}

#[cfg(test)]
mod tests {
    use smol::future::block_on;
    use swim_core::Keyring;
    use swim_talk::{SubscribeOptions, WhenFull};

    use super::*;
    use crate::bridge::tests::{member, soon};

    #[test]
    fn a_notification_runs_the_handler_of_its_method() {
        let ours = member();
        let topic: Topic<Bytes, Bytes, Raw> = Topic::new("cbor/add");
        let (sender, calls) = channel::unbounded();
        let handler = move |arguments, _| {
            sender.try_send(arguments).expect("the test waits");
            async { Ok(Bytes::new()) }
        };
        let _service = ours.serve(&topic, 1, handler).expect("a service");
        notify(&ours, "add", b"\x82\x01\x02");
        assert_eq!(block_on(soon(calls.recv())), Ok(Bytes::from_static(b"\x82\x01\x02")));
    }

    #[test]
    fn a_member_with_a_full_inbox_keeps_no_notification_from_the_others() {
        let ours = member();
        let other = adapter_smol::talk::member("tests", "reader", Keyring::plain()).bind("127.0.0.1:0");
        let (other, _) = other.join(ours.local_addr().to_string()).spawn().expect("a member");
        let topic: Topic<Bytes, Bytes, Raw> = Topic::new("cbor/add");
        let options = SubscribeOptions::new().max_messages(1).when_full(WhenFull::Wait);
        let _unread = ours.subscribe(&[&topic], options).expect("a subscription");
        let mut read = other.subscribe(&[&topic], SubscribeOptions::new()).expect("a subscription");
        block_on(soon(async {
            while ours.with(|talk, now| talk.subscribers(now, topic.id())).len() < 2 {
                Timer::after(Duration::from_millis(10)).await;
            }
        }));
        let lost = Loss::Internal.total();
        for number in 0..3 {
            notify(&ours, "add", &[0x81, number]);
            let message = block_on(soon(read.receive())).expect("a message");
            assert_eq!(message.value, Ok(Bytes::from(vec![0x81, number])));
        }
        assert!(Loss::Internal.total() > lost, "the full inbox has refused some");
    }

    #[test]
    fn a_request_that_does_not_fit_into_a_datagram_fails_at_once() {
        let socket = UdpSocket::bind("127.0.0.1:0").and_then(Async::new).expect("a socket");
        let service = socket.get_ref().local_addr().expect("an address");
        let calls = Arc::new(Semaphore::new(1));
        let bridge =
            CborBridge { ours: member(), socket, calls, pending: Mutex::default(), last_id: 0.into() };
        // An array with a byte string of 65 535 bytes.
        let arguments = [&[0x81, 0x59, 0xff, 0xff][..], &vec![0; 0xffff]].concat();
        let response = block_on(bridge.call("add", Item::read(&arguments).expect("CBOR"), service, TIMEOUT));
        assert_eq!(response.map_err(|fault| fault.kind()), Err(CallErrorKind::TooLong));
        assert!(bridge.pending.lock().is_empty());
    }

    #[test]
    fn faults_have_the_texts_of_the_original() {
        let id = Item::read(&[1]).expect("a number");
        let datagram = encode_fault(id, &CallErrorKind::NoHandler.into(), "nosuch");
        assert_eq!(datagram, b"\x84\x01\x01\x82\x75no such method exists\xa1\x66method\x66nosuch\xf6");
        let Some(Message::Response { result: Err(fault), .. }) = Message::read(&datagram) else {
            panic!("a fault")
        };
        assert_eq!(
            decode_fault(&fault),
            CallError::new(CallErrorKind::NoHandler, NO_METHOD).with("method", "nosuch")
        );
    }

    #[test]
    fn a_service_is_a_method_and_an_address() {
        let (method, endpoint) = parse_service("a=b=127.0.0.1:8000").expect("a service");
        assert_eq!((&*method, endpoint.to_string()), ("a=b", "127.0.0.1:8000".into()));
        assert!(parse_service("127.0.0.1:8000").is_err());
    }
}
