//! Contexts of Yoton, each with its own bridge.

use serde_json::Value;

use super::python::Python;
use crate::process::{PATIENT, Swim, free_addr};
use crate::scratch::Scratch;

pub(crate) fn channels() {
    let scratch = Scratch::new();
    let key = scratch.key("cluster.key");
    let [near, far] = [(); 2].map(|()| free_addr().to_string());
    let bridge = |name: &str, more: &str| {
        let fixed = format!("bridge yoton --name {name} --bind 127.0.0.1:0 --json {key} {PATIENT}");
        Swim::start(format!("{fixed} --channel chat.txt --state-channel mode.txt {more}").split_whitespace())
    };
    let mut replier = Python::start("yoton_context", &["bind", &far]);
    let mut first = bridge("first", &format!("--connect {far} --ask calc"));
    let mut second = bridge("second", &format!("--listen {near} --answer calc --join {}", first.addr()));
    second.wait_for_member("joined", "first");
    let mut requester = Python::start("yoton_context", &["connect", &near]);
    requester.wait_for(|value| value["status"] == "READY");

    requester.send("call 3 4");
    assert_eq!(requester.wait_for(|value| value["status"].is_null())["result"], 7);
    // By now each bridge knows the topics of the other.
    let received = |text: &'static str| move |value: &Value| value["heard"] == text;
    requester.send("say hello");
    replier.wait_for(received("hello"));
    replier.send("say welcome");
    requester.wait_for(received("welcome"));
    requester.send("set busy");
    replier.wait_for(|value| value["state"] == "busy");
    replier.send("set idle");
    requester.wait_for(|value| value["state"] == "idle");

    // A subscriber in sync mode makes a publisher on the other side wait.
    replier.send("pause");
    requester.send("flood");
    requester.wait_for(|value| value["waits"] == true);
    replier.send("go");
    requester.wait_for(|value| value["waits"] == false);
    replier.wait_for(received("flood 59"));

    // A context that connects later also receives the state.
    let mut late = Python::start("yoton_context", &["connect", &near]);
    late.wait_for(|value| value["state"] == "idle");

    // The bridge reconnects to a context that was away.
    drop(replier);
    let mut replier = Python::start("yoton_context", &["bind", &far]);
    replier.wait_for(|value| value["state"] == "idle");
    requester.send("call 5 6");
    requester.wait_for(|value| value["result"] == 11);
}
