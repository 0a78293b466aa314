"""A signal handler can set the event at any moment of the main thread's wait."""

import sys

from kilonova.cmd.support.signals import SignalEvent


def test_the_event_can_be_set_between_any_two_instructions_of_its_wait():
    def wait_interrupted_at(number):
        event, passed = SignalEvent(), []

        def handler(frame, kind, _argument):  # runs in this thread, as a signal handler does
            frame.f_trace_opcodes = True
            passed.append(kind)
            if len(passed) == number:
                event.set()
            return handler

        tracer = sys.gettrace()
        sys.settrace(handler)
        try:
            event.wait(0.001)
        finally:
            sys.settrace(tracer)
        assert event.is_set() == (len(passed) >= number)
        return event.is_set()

    number = 1
    while wait_interrupted_at(number):
        number += 1
    assert number > 10


def test_a_cleared_event_waits_again():
    event = SignalEvent()
    event.set()
    assert event.wait()
    event.clear()
    assert not event.wait(0.01)
