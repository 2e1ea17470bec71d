// Package rabbitmqadmin implements the commands and output formats of rabbitmqadmin v1, RabbitMQ's
// command-line client for the HTTP API. It does no I/O of its own. Two front ends read the options
// and the user's files, and pass a Command to Run:
//
//	cli/internal/admintool  is part of the program, and calls Run itself
//	script.py               is served at /cli/rabbitmqadmin, and asks the broker to call Run
//
// The script needs only Python 3, and the program needs no Python.
package rabbitmqadmin

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/tidwall/gjson"
)

// Command is one invocation. The script sends it as JSON.
type Command struct {
	Words   []string          `json:"words"`   // the arguments that are not options
	Options map[string]string `json:"options"` // by Option.Key; a switch that is on has the value On
	Input   []byte            `json:"input"`   // the file of import, or the standard input of publish
}

// Result is the outcome of a Command.
type Result struct {
	Output string `json:"output"` // for standard output
	Error  string `json:"error"`  // for standard error; if it is set, the exit code is 1
	File   []byte `json:"file"`   // for the file of export or payload_file; nil means no file
	// Taken holds the messages that the command has removed from a queue, as JSON. They must not be lost if the output fails.
	Taken string `json:"-"`
}

// API sends a request for a path that begins with /api/. It returns the response's status and body.
type API func(method, path string, body []byte) (status int, response []byte, err error)

// usageError is a mistake in the command line.
type usageError string

func (e usageError) Error() string { return string(e) }

// Usagef returns an error for a mistake in the command line.
func Usagef(format string, args ...any) error { return usageError(fmt.Sprintf(format, args...)) }

// Describe returns an error's text for standard error.
func Describe(err error) string {
	if _, is := err.(usageError); is {
		return fmt.Sprintf("\nERROR: %v\n\nrabbitmqadmin --help for help\n\n", err)
	}
	return fmt.Sprintf("*** %v\n\n", err)
}

// maxWords limits the arguments, and thereby the columns, of a command.
const maxWords = 200

// execution holds the state of a running Command.
type execution struct {
	Command
	api  API
	out  strings.Builder
	file []byte
	// rescued holds output that is printed even though the command fails.
	rescued string
	taken   string // see Result.Taken
}

// Run executes a command. It sends at most one request.
func Run(c Command, api API) Result {
	x := &execution{Command: c, api: api}
	if err := x.run(); err != nil {
		return Result{Output: x.rescued, Error: Describe(err)}
	}
	return Result{Output: x.out.String(), File: x.file, Taken: x.taken}
}

func (x *execution) run() error {
	switch {
	case len(x.Words) == 0:
		return Usagef("name a subcommand: see rabbitmqadmin help subcommands")
	case len(x.Words) > maxWords:
		return Usagef("%d arguments are too many: the limit is %d", len(x.Words), maxWords)
	}
	// This check comes first, so that get removes no message that it can't print.
	if err := x.checkFormat(); err != nil {
		return err
	}
	switch verb, args := x.Words[0], x.Words[1:]; verb {
	case "list", "show":
		return x.list(verb, args)
	case "declare", "delete", "close", "purge":
		return x.change(verb, args)
	case "publish":
		return x.publish(args)
	case "get":
		return x.get(args)
	case "export", "import":
		return x.definitions(verb, args)
	case "help":
		text, known := helpTexts()[strings.Join(args, " ")]
		if !known {
			return Usagef("use help, help subcommands or help config")
		}
		x.out.WriteString(text)
		return nil
	default:
		return Usagef("unknown subcommand %q: see rabbitmqadmin help subcommands", verb)
	}
}

// say prints a status line, unless --quiet is given.
func (x *execution) say(line string) {
	if x.Options["verbose"] != Off {
		x.out.WriteString(line + "\n")
	}
}

// send sends a request, and turns a status of 300 or above into an error.
func (x *execution) send(method, path string, body []byte) ([]byte, error) {
	path = "/api/" + path
	status, response, err := x.api(method, path, body)
	reason := cmp.Or(gjson.GetBytes(response, "reason").Str, http.StatusText(status))
	switch {
	case err != nil:
		return nil, err
	case status == http.StatusBadRequest:
		return nil, fmt.Errorf("%s", reason)
	case status == http.StatusUnauthorized:
		return nil, fmt.Errorf("%s: %s", "Access refused", path)
	case status == http.StatusNotFound:
		return nil, fmt.Errorf("%s: %s", "Not found", path)
	case status >= http.StatusMultipleChoices:
		return nil, fmt.Errorf("%s: status %d: %s", path, status, reason)
	case method == http.MethodGet && !json.Valid(response):
		return nil, fmt.Errorf("%s: the response is not JSON: check --host, --port and --path-prefix", path)
	}
	return response, nil
}

// escape encodes a name as one segment of a path.
func escape(name string) string { return strings.ReplaceAll(url.QueryEscape(name), "+", "%20") }

// inVhost appends --vhost to a path, if the option is given.
func (x *execution) inVhost(path string) string {
	if vhost := x.Options["vhost"]; vhost != "" {
		return path + "/" + escape(vhost)
	}
	return path
}

func unknownKind(verb, noun string) error {
	return Usagef("can't %s %q: see rabbitmqadmin help subcommands", verb, noun)
}

func (x *execution) list(verb string, args []string) error {
	if len(args) == 0 {
		return Usagef("%s needs a kind of object: see rabbitmqadmin help subcommands", verb)
	}
	i := slices.IndexFunc(listings, func(l listing) bool { return l.verb == verb && l.noun == args[0] })
	if i < 0 {
		return unknownKind(verb, args[0])
	}
	l, columns := listings[i], args[1:]
	if len(columns) == 0 && x.Options["depth"] == "" && !strings.HasSuffix(x.Options["format"], "json") {
		columns = strings.Fields(l.columns)
	}
	path := strings.ReplaceAll(l.noun, "_", "-")
	if l.byVhost {
		path = x.inVhost(path)
	}
	query := url.Values{}
	if len(columns) > 0 {
		query.Set("columns", strings.Join(columns, ","))
	}
	if key := x.Options["sort"]; key != "" {
		query.Set("sort", key)
	}
	if x.Options["sort_reverse"] == On {
		query.Set("sort_reverse", "true")
	}
	if len(query) > 0 {
		path += "?" + strings.ReplaceAll(query.Encode(), "%2C", ",")
	}
	response, err := x.send(http.MethodGet, path, nil)
	if err != nil {
		return err
	}
	if verb == "show" {
		response = slices.Concat([]byte("["), response, []byte("]"))
	}
	return x.print(response, columns, l.whole)
}

// prepare finds an operation and parses its name=value arguments.
func (x *execution) prepare(verb, noun string, args []string) (*operation, fields, error) {
	i := slices.IndexFunc(operations, func(o operation) bool { return o.verb == verb && o.noun == noun })
	if i < 0 {
		return nil, nil, unknownKind(verb, noun)
	}
	f, err := operations[i].parse(args)
	if err != nil {
		return nil, nil, err
	}
	if _, given := f["vhost"]; !given {
		f["vhost"] = cmp.Or(x.Options["vhost"], x.Options["declare_vhost"], "/")
	}
	return &operations[i], f, nil
}

// perform sends an operation's request.
func (x *execution) perform(o *operation, f fields) ([]byte, error) {
	path, err := o.pathFor(f)
	if err != nil {
		return nil, err
	}
	var body []byte
	if o.method != http.MethodDelete {
		if body, err = o.bodyFor(f); err != nil {
			return nil, err
		}
	}
	return x.send(o.method, path, body)
}

func (x *execution) change(verb string, args []string) error {
	if len(args) == 0 {
		return Usagef("%s needs a kind of object: see rabbitmqadmin help subcommands", verb)
	}
	o, f, err := x.prepare(verb, args[0], args[1:])
	if err != nil {
		return err
	}
	if _, err := x.perform(o, f); err != nil {
		return err
	}
	x.say(o.noun + " " + verb + "d")
	return nil
}

func (x *execution) publish(args []string) error {
	o, f, err := x.prepare("publish", "", args)
	if err != nil {
		return err
	}
	if _, given := f["payload"]; !given {
		f["payload"], f["payload_encoding"] = base64.StdEncoding.EncodeToString(x.Input), "base64"
	}
	f["exchange"] = cmp.Or(f["exchange"], "amq.default")
	response, err := x.perform(o, f)
	switch {
	case err != nil:
		return err
	case gjson.GetBytes(response, "routed").Bool():
		x.say("Message published")
	default:
		x.say("Message published but NOT routed")
	}
	return nil
}

func (x *execution) get(args []string) error {
	o, f, err := x.prepare("get", "", args)
	if err != nil {
		return err
	}
	toFile := f["payload_file"] != ""
	if count, _ := strconv.Atoi(f["count"]); toFile && count != 1 {
		return Usagef("payload_file holds one message, so count must be 1")
	}
	response, err := x.perform(o, f)
	if err != nil {
		return err
	}
	if strings.HasSuffix(f["ackmode"], "_false") && gjson.GetBytes(response, "0").Exists() {
		x.taken = string(response)
	}
	if !toFile {
		if err := x.print(response, nil, ""); err != nil {
			x.rescued = string(response) + "\n" // The queue may no longer hold these messages.
			return fmt.Errorf("the messages were printed as raw_json instead: %w", err)
		}
		return nil
	}
	message := gjson.GetBytes(response, "0")
	if !message.Exists() {
		return fmt.Errorf("queue %s is empty, so %s was not written", f["queue"], f["payload_file"])
	}
	x.file = []byte(message.Get("payload").Str)
	if message.Get("payload_encoding").Str == "base64" {
		if x.file, err = base64.StdEncoding.DecodeString(string(x.file)); err != nil {
			return fmt.Errorf("the payload is not base64: %w", err)
		}
	}
	return x.print(response, []string{"routing_key", "exchange", "message_count", "payload_bytes", "redelivered"}, "")
}

func (x *execution) definitions(verb string, args []string) (err error) {
	if len(args) != 1 {
		return Usagef("%s takes the name of one file", verb)
	}
	path, host := x.inVhost("definitions"), x.Options["hostname"]
	if verb == "export" {
		x.file, err = x.send(http.MethodGet, path, nil)
		x.say(`Exported definitions for ` + host + ` to "` + args[0] + `"`)
		return err
	}
	_, err = x.send(http.MethodPost, path, x.Input)
	// This line has the host and the file the wrong way round, as in v1, because scripts may match it.
	x.say(`Uploaded definitions from "` + host + `" to ` + args[0] + ".")
	return err
}
