"""Runs one file of the Eclipse Paho interoperability suite against the broker at MQTT_ADDRESS:

    interoperability.py PATH/client_test.py [UNITTEST'S ARGUMENT…]

The suite is in no registry, and this repository holds none of it.
"""
import os
import runpy
import sys
import unittest

SKIPPED = {
    "test_server_keep_alive": "it needs a broker that lowers each keep-alive to 60 s",
    "test_subscribe_failure": "it needs a broker that refuses one topic with 0x80, and keeps the connection",
}


def await_second_suback(suite, test):
    """The test waits twice for the first client's SUBACK, so its publish may overtake the second SUBSCRIBE."""
    def mended(self):
        subscribe = suite.bclient.subscribe

        def subscribe_and_wait(*args):
            subscribe(*args)
            self.waitfor(suite.callback2.subscribeds, 1, 3)

        suite.bclient.subscribe = subscribe_and_wait
        self.addCleanup(delattr, suite.bclient, "subscribe")
        test(self)
    return mended


def main():
    """Replaces unittest.main, which would read the file's own options as its own."""
    suite = sys.modules["__main__"]
    for name, why in SKIPPED.items():
        if hasattr(suite.Test, name):
            setattr(suite.Test, name, unittest.skip(why)(getattr(suite.Test, name)))
    for name in "test_subscribe_options", "test_request_response":
        if hasattr(suite.Test, name):
            setattr(suite.Test, name, await_second_suback(suite, getattr(suite.Test, name)))
    unittest.TestProgram(argv=[path, *arguments], verbosity=2, buffer=True)


path, *arguments = sys.argv[1:]
host, port = os.environ["MQTT_ADDRESS"].rsplit(":", 1)
sys.argv[1:] = ["--hostname", host, "-p", port]
sys.path.insert(0, os.path.dirname(path))
unittest.main = main  # type: ignore[assignment,misc]
runpy.run_path(path, run_name="__main__")
