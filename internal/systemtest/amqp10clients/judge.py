"""Compares the JUnit reports in ./reports with the file "exceptions". The argument names the client."""
import collections
import os
import pathlib
import sys
from xml.etree import ElementTree

client = sys.argv[1]
broker = os.environ["BROKER"]
exceptions = pathlib.Path(__file__).with_name("exceptions").read_text().splitlines()

counts: collections.Counter[str] = collections.Counter()
for report in pathlib.Path("reports").glob("*.xml"):
    for case in ElementTree.parse(report).iter("testcase"):
        name = case.attrib["name"]
        if client == "java":
            name = case.attrib["classname"].split(".")[-1] + "." + name
        failures = case.findall("failure") + case.findall("error")
        must_fail = broker == "mirrormq" and name in exceptions
        if case.find("skipped") is not None:
            counts["skipped"] += 1
        elif bool(failures) == must_fail or f"? {name}" in exceptions:
            counts["failed as expected" if failures else "passed"] += 1
        else:
            counts["wrong"] += 1
            print(f"FAILED: {name}:", (failures[0].text or "")[:700] if failures else "it passes, so remove it from the exceptions")

if not counts:
    print(pathlib.Path("tests.log").read_text())
print(f"amqp10-clients: {client} on {broker}:", ", ".join(f"{n} {what}" for what, n in counts.most_common()))
sys.exit(bool(counts["wrong"]) or not counts)
