"""The blocking API."""

import asyncio
import threading
import time
from contextlib import suppress
from functools import partial

import pytest

import swim
import swim.blocking


@pytest.fixture
def start(key):
    """Start a member with the blocking API."""

    def start(name, *others):
        join = [other.address for other in others]
        return swim.blocking.member("tests", name, key=key, bind="127.0.0.1:0", join=join, preset="local")

    return start


def test_what_is_awaited_elsewhere_blocks_here(start):
    with start("alice") as alice, start("bob", alice) as bob:
        assert [member.name for member in alice.joined(2, timeout=100)] == ["alice", "bob"]
        alice["role"] = "primary"
        assert list(alice) == ["role"]
        service = alice.serve("math/add", sum)
        assert bob.serving("math/add", timeout=100) == ["alice"]
        assert bob.ask("math/add", [1, 2]) == 3
        assert [answer.value for answer in bob.ask_many("math/add", [1, 2])] == [3]
        with pytest.raises(swim.Refused, match="TypeError"):
            bob.ask("math/add", 1)

        news = bob.subscribe("news")
        assert alice.reading("news", timeout=100) == ["bob"]
        with pytest.raises(TimeoutError, match=r"no item has arrived within 0\.01 s"):
            news.next(timeout=0.01)
        assert alice.publish("news", 1) == 1
        assert alice.tell("news", 2, to="bob") == 1
        assert [next(news).value, news.next(timeout=100).value] == [1, 2]

        service.cancel()
        with pytest.raises(ConnectionError):
            alice.ask("math/add", [1, 2])
        alice.leave()
        assert next(event for event in bob.events() if event.kind == "left").member == "alice"


async def test_other_threads_use_the_member_of_an_event_loop(member):
    def in_thread(cluster):
        return cluster.ask("echo", threading.current_thread().name), [each.name for each in cluster.joined(1)]

    async with member("alice") as alice:
        alice.serve("echo", lambda value: value)
        cluster = swim.blocking.Cluster(alice)
        name, members = await asyncio.to_thread(in_thread, cluster)
        assert name != threading.current_thread().name
        assert members == ["alice"]
        with pytest.raises(RuntimeError, match="use `await` here"):
            cluster.ask("echo", 1)


def test_a_forked_process_is_told_to_start_its_own_member(run_python):
    told = run_python("""
import os, swim.blocking

with swim.blocking.member("tests", "alice", key=None, bind="127.0.0.1:0") as alice:
    child = os.fork()
    if not child:
        try:
            alice.ask("echo")
        except RuntimeError as error:
            print(error, flush=True)
        with swim.blocking.member("tests", "child", key=None, bind="127.0.0.1:0") as own:
            own.serve("echo", str)
            print(own.ask("echo", 1), flush=True)
        os._exit(0)
    print(os.waitpid(child, 0)[1])
""")
    assert told == "this process was forked after the member was started: start another member here\n1\n0\n"


def test_a_process_that_is_forked_while_the_first_member_starts_runs_its_own(run_python):
    statuses = run_python("""
import asyncio, os, signal, threading, time, swim.blocking

# asyncio holds a lock of its own while it prepares its first loop, and a child could inherit that.
asyncio.new_event_loop().close()

def use(name):
    with swim.blocking.member("tests", name, key=None, bind="127.0.0.1:0") as member:
        member.serve("echo", str)
        assert member.ask("echo", 1) == "1"

# The thread does everything for the first time. This one forks whenever it gets the GIL.
parent = threading.Thread(target=use, args=["parent"])
parent.start()
children, (reader, writer) = [], os.pipe()
while not children or (parent.is_alive() and len(children) < 40):
    children.append(os.fork())
    if not children[-1]:
        os.close(writer)
        os.read(reader, 1)
        signal.alarm(60)
        use("child")
        os._exit(0)
    time.sleep(0)
os.close(writer)
print({os.waitpid(child, 0)[1] for child in children})
""")
    assert statuses == "{0}\n"


def test_polling_receives_messages_with_the_names_of_their_topics_up_to_255_bytes(start):
    with start("alice") as alice, start("bob", alice) as bob:
        stream, longest = alice.subscribe("cache/"), "cache/".ljust(255, "a")
        bob.reading("cache/", timeout=100)
        bob.tell(longest, b"named", to="alice")
        for send in (bob.publish, bob.broadcast, partial(bob.tell, to="alice")):
            with pytest.raises(ValueError, match="1 to 255 bytes, and this one has 256"):
                send(longest + "a", b"unnamed")
        received, deadline = [], time.monotonic() + 30
        while not received and time.monotonic() < deadline:
            time.sleep(0.01)
            with suppress(TimeoutError):
                message = stream.next(0)
                received.append((message.topic, message.value))
        assert received == [(longest, b"named")]


def test_submit_sends_the_value_and_calls_the_members_that_it_was_given(start):
    with start("alice") as alice:
        alice.serve("echo", lambda value: value)
        may_continue = threading.Event()
        alice._cluster._loop.call_soon_threadsafe(may_continue.wait)
        batch, names = [1, 2], ["alice"]
        futures = [alice.submit("echo", batch, to=names), alice.submit(swim.Topic("echo", list[int], set[int]), batch)]
        batch.clear()
        names.clear()
        may_continue.set()
        assert [future.result(100) for future in futures] == [[1, 2], {1, 2}]


def test_submit_reports_errors_in_its_future(start):
    with start("alice") as alice:
        assert "send bytes or JSON types" in str(alice.submit(topic="echo", value=object()).exception(100))
        assert isinstance(alice.submit("echo", to=7).exception(100), TypeError)
        assert isinstance(alice.submit("echo", wait_for_handler=0).exception(100), swim.Unanswered)


async def test_a_thread_sends_its_first_message_while_the_event_loop_waits_for_it(member):
    async with member("alice") as alice, member("bob", alice) as bob:
        inbox = alice.subscribe("cache/")
        await bob.reading("cache/", timeout=100)
        thread = threading.Thread(target=lambda: bob.tell("cache/a", 1, to="alice"), daemon=True)
        thread.start()
        thread.join(20)
        assert not thread.is_alive()
        assert (await anext(inbox)).topic == "cache/a"
