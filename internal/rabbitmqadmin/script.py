#!/usr/bin/env python3
"""rabbitmqadmin for MirrorMQ. It needs Python 3 and no other package.

This script reads the options and the files. The broker runs the command and formats the output.
"""
import base64
import configparser
import http.client
import json
import optparse
import os
import re
import signal
import ssl
import sys
import urllib.parse

# The broker fills in the options and the help texts when it serves the script.
TABLES = {}  # type: dict

# The broker needs only these options to run a command.
SENT = ("hostname", "vhost", "declare_vhost", "verbose", "format", "sort", "sort_reverse", "depth")

# A terminal might interpret these characters: controls, and those that change the text direction.
CONTROL = re.compile(r"(?!\t|\r?\n)[\x00-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]")


def visible(text, stream):
    """Escapes control characters if the stream is a terminal. Any client can put them in a name."""
    return CONTROL.sub(lambda found: "\\u%04x" % ord(found.group()), text) if stream.isatty() else text


def refuse(problem):
    sys.exit("\nERROR: %s\n\nrabbitmqadmin --help for help\n" % problem)


def fail(problem):
    sys.exit(visible("*** %s\n" % problem, sys.stderr))


def parse_command_line():
    parser = optparse.OptionParser(add_help_option=False)
    parser.error = refuse
    for o in TABLES["options"]:
        switch = {"action": "store_const", "const": o["sets"]} if o["sets"] else {}
        parser.add_option(*filter(None, (o["short"], o["long"])), dest=o["key"], **switch)
    values, words = parser.parse_args()
    return {key: value for key, value in vars(values).items() if value is not None}, words


def read_config(given):
    """Returns the chosen section of the configuration file."""
    path = given.get("config", os.path.expanduser("~/.rabbitmqadmin.conf"))
    section = given.get("node", "default")
    if "config" not in given and not os.path.isfile(path):
        if section != "default":
            refuse("there is no configuration file with a section [%s]: name the file with --config" % section)
        return {}
    config = configparser.ConfigParser(interpolation=None, strict=False)
    try:
        with open(path, "rb") as file:
            text = file.read()
        text = text.decode("utf-16" if text[:2] in (b"\xff\xfe", b"\xfe\xff") else "utf-8-sig")
        config.read_string("\n".join(line.strip() for line in text.splitlines()))
    except (OSError, UnicodeError) as error:
        refuse("can't read the configuration file %s: %s" % (path, error))
    except configparser.ParsingError as error:  # Its text quotes the line, which may hold a password.
        line = getattr(error, "lineno", None) or error.errors[0][0]
        refuse("%s:%d: expected [section], or key = value below a section" % (path, line))
    if config.has_section(section):
        for key in ("virtual_host", "tls"):
            if config.get(section, key, fallback=""):
                refuse("%s: %s is a key of rabbitmqadmin v2: see rabbitmqadmin help config" % (path, key))
        return {key: value.replace("%%", "%") for key, value in config.items(section)}
    # A file that the user has named chooses the broker, unless another option does.
    chooses = "config" in given and (config.sections() or config.defaults()) and not given.keys() & {"hostname", "base_uri"}
    if section != "default" or chooses:
        refuse("%s has no section [%s]" % (path, section))
    return {}


def parts_of(base_uri):
    """Returns the options that a value of --base-uri holds."""
    if not base_uri:
        return {}
    try:
        url = urllib.parse.urlsplit(base_uri)
        parts = {key: getattr(url, key) for key in ("hostname", "port", "username", "password")}
    except ValueError:
        url = None
    if not url or not url.hostname or url.scheme not in ("http", "https"):
        refuse("--base-uri must look like http://HOST:15672")
    options = {key: urllib.parse.unquote(str(part)) for key, part in parts.items() if part is not None}
    if url.scheme == "https":
        options["ssl"] = "True"
    return options


def complete(typed):
    """Merges the defaults, the configuration file, the variables and the command line, in that order."""
    variables = {key: os.environ[name] for key, name in TABLES["variables"].items() if name in os.environ}
    given = {**variables, **typed}
    for o in TABLES["options"]:
        if o["key"] in TABLES["never_empty"] and given.get(o["key"]) == "":
            refuse("%s is empty" % (o["long"] if o["key"] in typed else TABLES["variables"][o["key"]]))
    options = {o["key"]: o["default"] for o in TABLES["options"]}
    for source in (read_config(given), variables, typed):
        options.update(source)
        options.update(parts_of(source.get("base_uri")))
    if not options["hostname"]:
        refuse("hostname in the configuration file is empty")
    for key in (o["key"] for o in TABLES["options"] if o["sets"] and options[o["key"]]):
        on = configparser.ConfigParser.BOOLEAN_STATES.get(options[key].lower())
        if on is None:  # If "ssl = True # comment" counted as off, the password would travel without TLS.
            refuse("%s in the configuration file must be True or False, with nothing after it; so must its variable" % key)
        options[key] = str(on)
    for key in ("port", "request_timeout"):
        if not options[key].isdecimal() or not 0 < int(options[key]) < 65536:
            refuse('%s must be a number from 1 to 65535, not "%s"' % (key, options[key]))
    for key in ("ssl", "ssl_insecure", "ssl_disable_hostname_verification"):
        options[key] = options[key] == "True"
    return options


def connect(options):
    address, timeout = (options["hostname"], int(options["port"])), int(options["request_timeout"])
    if not options["ssl"]:
        return http.client.HTTPConnection(*address, timeout=timeout)
    context = ssl.create_default_context(cafile=options["ssl_ca_cert_file"] or None)
    context.check_hostname = not (options["ssl_insecure"] or options["ssl_disable_hostname_verification"])
    if options["ssl_insecure"]:
        context.verify_mode = ssl.CERT_NONE
    if options["ssl_key_file"]:
        context.load_cert_chain(options["ssl_cert_file"] or options["ssl_key_file"], options["ssl_key_file"])
    return http.client.HTTPSConnection(*address, timeout=timeout, context=context)


def run(options, command):
    """Sends the command to the broker, and returns the result."""
    path = options["path_prefix"] + "/api/rabbitmqadmin"
    login = base64.b64encode(os.fsencode(options["username"] + ":" + options["password"])).decode()
    headers = {"Authorization": "Basic " + login, "Content-Type": "application/json"}
    try:
        connection = connect(options)
        connection.request("POST", path, json.dumps(command), headers)
        response = connection.getresponse()
        body = response.read()
    except (OSError, ValueError, http.client.HTTPException) as error:
        fail("Could not connect to %s:%s: %s" % (options["hostname"], options["port"], error))
    if response.status == 401:
        fail("Access refused: " + path)
    if response.status in (404, 405):
        fail("%s has no %s: download /cli/rabbitmqadmin from that broker" % (options["hostname"], path))
    try:
        result = json.loads(body.decode())
    except ValueError:
        fail("%s: status %d, and the response is not JSON" % (path, response.status))
    if response.status != 200:
        fail("%s: status %d: %s" % (path, response.status, result.get("reason")))
    return result


def read_input(words):
    if words[0] == "import" and len(words) == 2:
        with open(words[1], "rb") as file:
            return file.read()
    if words[0] == "publish" and not any(word.startswith("payload=") for word in words):
        return sys.stdin.buffer.read()
    return b""


def output_path(words):
    """Returns the file that the command writes, or "". The broker has no say in this."""
    if words[0] == "export" and len(words) == 2:
        return words[1]
    paths = [word.split("=", 1)[1] for word in words if word.startswith("payload_file=")]
    return paths[-1] if words[0] == "get" and paths else ""


def as_text(word):
    """Returns an argument as Unicode, in any locale. The broker would replace invalid bytes silently."""
    try:
        return word.encode(errors="surrogateescape").decode()
    except UnicodeError:
        refuse("an argument is not valid UTF-8: pass a binary payload on standard input")


def main():
    given, words = parse_command_line()
    for key in ("help", "version", "bash_completion"):
        if key in given:
            return sys.stdout.write(TABLES["notices"][key])
    if not words:
        refuse("name a subcommand: see rabbitmqadmin help subcommands")
    if words[0] == "help" and " ".join(words[1:]) in TABLES["help"]:
        return sys.stdout.write(TABLES["help"][" ".join(words[1:])])
    options, path = complete(given), output_path(words)
    if path and (os.path.isdir(path) or not os.path.isdir(os.path.dirname(path) or ".")):
        fail("%s: name a file in a directory that exists" % path)
    sent = {key: options.get(key, "") for key in SENT}
    data = base64.b64encode(read_input(words)).decode()
    result = run(options, {"words": [as_text(word) for word in words], "options": sent, "input": data})
    if hasattr(signal, "SIGPIPE"):  # End quietly in a pipe such as "| head".
        signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    output = visible(result["output"], sys.stdout).encode()
    if result["error"]:
        sys.stdout.buffer.write(output)
        sys.exit(visible(result["error"][:-1], sys.stderr))
    if path:  # Definitions hold password hashes, so only the owner may read a new file.
        with open(path, "wb", opener=lambda name, flags: os.open(name, flags, 0o600)) as file:
            file.write(base64.b64decode(result["file"] or ""))
    sys.stdout.buffer.write(output)


if __name__ == "__main__":
    try:
        main()
    except OSError as problem:
        fail(problem)
    except KeyboardInterrupt:
        sys.exit(130)
