//! The runtime of tokio, and the sockets that it watches.

use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use swim_driver::Reactor;
use tokio::runtime::Handle;
use tokio::task::{coop, yield_now};
use tokio::time::{Sleep, sleep};

#[cfg(windows)]
use adapter_smol::machine::Watched;

#[cfg(unix)]
use self::unix::Watched;

/// A runtime of tokio.
pub struct Tokio(Handle);

impl Reactor for Tokio {
    type Watched = Watched;
    type Timer = Sleep;

    fn current() -> Self {
        Self(Handle::current())
    }

    fn start(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.0.spawn(task);
    }

    fn timer(&self, time: Duration) -> Sleep {
        // The current thread may not belong to the runtime.
        let _guard = self.0.enter();
        sleep(time)
    }

    fn set(timer: Pin<&mut Sleep>, to: Instant) {
        timer.reset(to.into());
    }

    fn give_way(cx: &mut Context<'_>) {
        // If the task woke itself, tokio would run it again without checking its sockets.
        let _pending = pin!(yield_now()).poll(cx);
    }

    fn poll_budget(cx: &mut Context<'_>, _operation: u64) -> Poll<()> {
        // Dropping the guard returns the unit.
        coop::poll_proceed(cx).map(drop)
    }

    fn spend_budget(units: u32) {
        let mut cx = Context::from_waker(Waker::noop());
        for _ in (0..units).take_while(|_| coop::has_budget_remaining()) {
            if let Poll::Ready(unit) = coop::poll_proceed(&mut cx) {
                unit.made_progress();
            }
        }
    }
}

#[cfg(unix)]
mod unix {
    use std::io;
    use std::sync::Arc;
    use std::task::{Context, Poll};

    use socket2::Socket;
    use swim_driver::Progress;
    use tokio::io::Interest;
    use tokio::io::unix::{AsyncFd, AsyncFdReadyGuard};

    /// A socket that tokio watches.
    pub struct Watched(AsyncFd<Arc<Socket>>);

    impl swim_driver::Watched for Watched {
        /// Clearing the readiness does not clear the end of a stream.
        const ENDS_SHOW: bool = true;

        #[allow(
            deprecated,
            reason = "the replacement is unsafe, because a socket could change its descriptor, which an Arc cannot"
        )]
        fn new(socket: Arc<Socket>) -> io::Result<Self> {
            AsyncFd::new(socket).map(Self)
        }

        fn socket(&self) -> &Arc<Socket> {
            self.0.get_ref()
        }

        fn read(&self, cx: &mut Context<'_>, step: impl FnOnce() -> Progress) -> io::Result<Progress> {
            drain(cx, |cx| self.0.poll_read_ready(cx), step)
        }

        fn write(&self, cx: &mut Context<'_>, step: impl FnOnce() -> Progress) -> io::Result<Progress> {
            drain(cx, |cx| self.0.poll_write_ready(cx), step)
        }

        async fn next<T: Send>(&self, mut step: impl FnMut() -> Option<T> + Send) -> io::Result<T> {
            loop {
                // If no server listens, the socket reports an error, but is not readable.
                let mut ready = self.0.ready(Interest::READABLE | Interest::ERROR).await?;
                match step() {
                    Some(found) => return Ok(found),
                    None => ready.clear_ready(),
                }
            }
        }
    }

    /// Calls `step` if the socket is ready. If that drains the socket, polls it again to register the waker.
    fn drain<'a>(
        cx: &mut Context<'_>,
        poll: impl Fn(&mut Context<'_>) -> Poll<io::Result<AsyncFdReadyGuard<'a, Arc<Socket>>>>,
        step: impl FnOnce() -> Progress,
    ) -> io::Result<Progress> {
        let Poll::Ready(ready) = poll(cx) else { return Ok(Progress::Drained) };
        let mut ready = ready?;
        if step() == Progress::More {
            return Ok(Progress::More);
        }
        ready.clear_ready();
        Ok(if poll(cx).is_ready() { Progress::More } else { Progress::Drained })
    }
}
