//! The steps that make and serve calls.

use std::future::pending;
use std::time::Duration;

use adapter_sim::talk::{CallError, CallOptions, Dest, Incoming, ResponseSender, TypedCallEvent};
use adapter_sim::{MemberId, Task};

use super::messages::{dest, options};
use super::millis;
use super::process::{Number, Order, Process, Receipt, Topic, kind, text};
use crate::history::{self, CallEnd, Handler, Job, Reader, Reply};
use crate::plan::{self, CallOption, Failure, Way};

/// Aborts a service when its reader is dropped.
struct Service(Option<Task<()>>);

impl Drop for Service {
    fn drop(&mut self) {
        if let Some(task) = self.0.take() {
            task.abort();
        }
    }
}

/// The caller's side.
impl<N: Number> Process<N> {
    pub(super) async fn call(&self, step: plan::Call) {
        let mut tasks = Vec::new();
        for position in 0..step.count {
            let call = self.clone().call_once(step.clone(), position);
            if step.at_once {
                tasks.push(self.handle.spawn(call));
            } else {
                call.await;
            }
            self.sleep(step.gap_ms).await;
        }
        for task in tasks {
            task.await;
        }
    }

    async fn call_once(self, step: plan::Call, position: u32) {
        let (process, began) = (self.id, self.now());
        let members = self.handle.members().iter().map(|member| member.name.to_string()).collect();
        let number = self.history().calls.len();
        let record = history::Call {
            process,
            step: step.clone(),
            position,
            began,
            members,
            replies: vec![],
            end: None,
        };
        self.history().calls.push(record);
        let call = self.ask(&step, number);
        let end = if step.drop_ms == 0 {
            call.await;
            CallEnd::Returned
        } else {
            self.handle
                .timeout(millis(step.drop_ms), call)
                .await
                .map_or(CallEnd::Dropped, |()| CallEnd::Returned)
        };
        let now = self.now();
        self.history().calls[number].end = Some((now, end));
    }

    async fn ask(&self, step: &plan::Call, number: usize) {
        let timeout = millis(step.timeout());
        let mut options = match step.keep_trying {
            true => CallOptions::keep_trying(timeout),
            false => CallOptions::new().timeout(timeout),
        };
        if step.run_to_end {
            options = options.run_to_end();
        }
        options = match step.option {
            None => options,
            Some(CallOption::Acks) => options.acks(),
            Some(CallOption::Idempotent) => options.idempotent(),
            Some(CallOption::IgnoreFailures) => options.ignore_failures(),
            Some(CallOption::KeepOrder) => options.keep_order(),
            Some(CallOption::MaxCrashes) => options.max_crashes(1),
            Some(CallOption::ProtectLongJobs) => options.protect_long_jobs(),
            Some(CallOption::WaitForHandler(time)) => options.wait_for_handler(millis(time)),
        };
        let topic = Topic::<N>::named(&step.topic);
        let order = Order { is_call: true, number: N::of(number), text: text(step.bytes) };
        let record = |reply| self.history().calls[number].replies.push(reply);
        if !step.ask_many {
            let call = self.handle.ask_one(dest(step.to.as_ref(), number), &topic, &order, options);
            return record(match call.await {
                Ok(response) => self.response(response.from, &response.value),
                Err(error) => self.error(error.member(), &error),
            });
        }
        let mut responses = self.handle.ask_many(dest(step.to.as_ref(), number), &topic, &order, options);
        while let Some(event) = responses.next().await {
            record(match event {
                TypedCallEvent::Answer { from, value } => self.response(from, &value),
                TypedCallEvent::End(from) => Reply::End { from: self.name_of(from) },
                TypedCallEvent::Error(from, error) => self.error(from, &error),
                TypedCallEvent::Done { unanswered } => Reply::Done { unanswered: unanswered.len() },
                _ if step.option == Some(CallOption::Acks) => continue,
                _ => panic!("an acknowledgement that the call has not asked for"),
            });
        }
    }

    fn response(&self, from: MemberId, receipt: &Receipt<N>) -> Reply {
        Reply::Response { from: self.name_of(from), call: receipt.call.position(), part: receipt.part }
    }

    fn error(&self, from: Option<MemberId>, error: &CallError) -> Reply {
        let from = from.map(|member| self.name_of(member));
        Reply::Error {
            from,
            kind: kind(error.kind()),
            may_have_run: error.kind().may_have_run(),
            text: error.to_string(),
        }
    }
}

/// A service, for its handlers.
#[derive(Clone)]
struct Server<N> {
    process: Process<N>,
    step: plan::Serve,
    inbox: usize,
}

/// The server's side.
impl<N: Number> Process<N> {
    pub(super) fn serve(&self, step: plan::Serve) {
        if self.history().processes[self.id].ending.is_some() {
            return;
        }
        self.open_inbox(Reader::Service(step.clone()), |inbox| {
            Server { process: self.clone(), step, inbox }.start()
        });
    }
}

impl<N: Number> Server<N> {
    /// Opens the service at once. It ends when the future is dropped.
    fn start(self) -> impl Future<Output = ()> + use<N> {
        const OPENS: &str = "the member is not leaving, and has few topics";
        let Self { process: Process { handle, .. }, step, .. } = self.clone();
        let topic = Topic::<N>::named(&step.inbox.topic);
        let handlers = if step.handlers == 0 { 16 } else { step.handlers as usize };
        let mut options = options(&step.inbox).max_active(handlers);
        if step.one_per_member {
            options = options.one_per_member();
        }
        if step.messages_as_requests {
            options = options.messages_as_requests();
        }
        let task = match step.way {
            None => {
                handle.serve_with(&topic, options, move |order, _| self.clone().respond(order)).expect(OPENS)
            }
            Some(Way::Stream) => {
                let stream = move |order, sender| self.clone().stream(order, sender);
                handle.serve_many(&topic, handlers, stream).expect(OPENS)
            }
            Some(way) => {
                let mut requests = handle.requests(&topic, options).expect(OPENS);
                handle.spawn(async move {
                    while let Some(request) = requests.next().await {
                        self.process.handle.spawn(self.clone().handle(way.clone(), request));
                    }
                })
            }
        };
        let service = Service(Some(task));
        async move {
            let _service = service;
            pending::<()>().await;
        }
    }

    async fn handle(self, way: Way, request: Incoming<Order<N>, Receipt<N>>) {
        let order = Order { text: String::new(), ..*request.value() };
        match way {
            Way::Run => request.run(|order, _| self.respond(order)).await,
            Way::Handle => {
                let result = self.respond(order).await;
                request.handle(|_, _| result);
            }
            Way::Parts => match self.stream(order, request.answers()).await {
                Ok(()) => request.end().await,
                Err(error) => request.answer(Err(error)),
            },
            Way::Answer | Way::Stream => request.answer(self.respond(order).await),
        }
    }

    async fn respond(self, order: Order<N>) -> Result<Receipt<N>, CallError> {
        self.work(&order).await?;
        Ok(Receipt { call: order.number, part: None, text: text(self.step.bytes) })
    }

    async fn stream(self, order: Order<N>, mut sender: ResponseSender<Receipt<N>>) -> Result<(), CallError> {
        self.work(&order).await?;
        let mut receipt = Receipt { call: order.number, part: None, text: text(self.step.bytes) };
        // No member reads the responses to a message.
        for part in (0..self.step.parts).take_while(|_| order.is_call) {
            receipt.part = Some(part);
            sender.send(&receipt).await?;
        }
        Ok(())
    }

    async fn work(&self, order: &Order<N>) -> Result<(), CallError> {
        let Self { process, step, inbox } = self;
        let position = order.number.position();
        let job = if order.is_call { Job::Call(position) } else { Job::Message(position) };
        let (began, handler) = (process.now(), process.history().handlers.len());
        process.history().handlers.push(Handler { inbox: *inbox, job, began, finished: None });
        process.sleep(step.work_ms + if order.is_call { 0 } else { step.job_ms }).await;
        let now = process.now();
        process.history().handlers[handler].finished = Some(now);
        match step.failure {
            None => Ok(()),
            Some(Failure::Refuse) => Err(CallError::refused("not found")),
            Some(Failure::Nested) => {
                let options = CallOptions::new().wait_for_handler(Duration::ZERO);
                process
                    .handle
                    .ask_with(Dest::Any, &Topic::<N>::new("unserved"), order, options)
                    .await
                    .map(drop)
            }
        }
    }
}
