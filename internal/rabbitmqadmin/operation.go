package rabbitmqadmin

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"unicode/utf8"
)

// listing describes a type of object that the command "list" or "show" can print.
type listing struct {
	verb, noun string
	byVhost    bool   // whether --vhost narrows the list
	columns    string // the default columns; "" means all
	whole      string // a field whose object is printed as JSON in one column
}

var listings = []listing{
	{"list", "connections", false, "name user channels", ""},
	{"list", "channels", false, "name user", ""},
	{"list", "consumers", true, "", ""},
	{"list", "exchanges", true, "name type", ""},
	{"list", "queues", true, "name messages", ""},
	{"list", "bindings", true, "source destination routing_key", ""},
	{"list", "users", false, "", ""},
	{"list", "vhosts", false, "name messages", ""},
	{"list", "permissions", false, "", ""},
	{"list", "nodes", false, "name type mem_used", ""},
	{"list", "parameters", false, "", "value"},
	{"list", "policies", false, "", "definition"},
	{"list", "operator_policies", false, "", "definition"},
	{"list", "vhost_limits", false, "", "value"},
	{"show", "overview", false, "rabbitmq_version cluster_name queue_totals.messages object_totals.queues", ""},
}

// operation is a command that takes name=value arguments.
type operation struct {
	verb, noun string
	method     string
	path       string // below /api/; a segment ":name" stands for that argument
	required   string // "a|b" requires one of the two
	optional   string // "a=1" has the default 1
}

const (
	bindingPath    = "bindings/:vhost/e/:source/:destination_type/:destination"
	policyRequired = "name pattern definition"
	policyOptional = "priority=0 apply-to"
)

var operations = []operation{
	{"declare", "exchange", http.MethodPut, "exchanges/:vhost/:name", "name type", "auto_delete=false durable=true internal=false arguments={}"},
	{"declare", "queue", http.MethodPut, "queues/:vhost/:name", "name", "auto_delete=false durable=true arguments={} node queue_type"},
	{"declare", "binding", http.MethodPost, bindingPath, "source destination", "destination_type=queue routing_key= arguments={}"},
	{"declare", "vhost", http.MethodPut, "vhosts/:name", "name", "tracing"},
	{"declare", "user", http.MethodPut, "users/:name", "name password|password_hash tags", "hashing_algorithm"},
	{"declare", "permission", http.MethodPut, "permissions/:vhost/:user", "vhost user configure write read", ""},
	{"declare", "parameter", http.MethodPut, "parameters/:component/:vhost/:name", "component name value", ""},
	{"declare", "policy", http.MethodPut, "policies/:vhost/:name", policyRequired, policyOptional},
	{"declare", "operator_policy", http.MethodPut, "operator-policies/:vhost/:name", policyRequired, policyOptional},
	{"declare", "vhost_limit", http.MethodPut, "vhost-limits/:vhost/:name", "vhost name value", ""},
	{"delete", "exchange", http.MethodDelete, "exchanges/:vhost/:name", "name", ""},
	{"delete", "queue", http.MethodDelete, "queues/:vhost/:name", "name", ""},
	{"delete", "binding", http.MethodDelete, bindingPath + "/:properties_key", "source destination_type destination", "properties_key=~"},
	{"delete", "vhost", http.MethodDelete, "vhosts/:name", "name", ""},
	{"delete", "user", http.MethodDelete, "users/:name", "name", ""},
	{"delete", "permission", http.MethodDelete, "permissions/:vhost/:user", "vhost user", ""},
	{"delete", "parameter", http.MethodDelete, "parameters/:component/:vhost/:name", "component name", ""},
	{"delete", "policy", http.MethodDelete, "policies/:vhost/:name", "name", ""},
	{"delete", "operator_policy", http.MethodDelete, "operator-policies/:vhost/:name", "name", ""},
	{"delete", "vhost_limit", http.MethodDelete, "vhost-limits/:vhost/:name", "vhost name", ""},
	{"close", "connection", http.MethodDelete, "connections/:name", "name", ""},
	{"purge", "queue", http.MethodDelete, "queues/:vhost/:name/contents", "name", ""},
	{"publish", "", http.MethodPost, "exchanges/:vhost/:exchange/publish", "routing_key", "payload properties={} exchange=amq.default payload_encoding=string"},
	{"get", "", http.MethodPost, "queues/:vhost/:queue/get", "queue", "count=1 ackmode=ack_requeue_true payload_file encoding=auto"},
}

// jsonFields are the arguments whose values are JSON. All others are sent as strings.
var jsonFields = []string{"arguments", "definition", "priority", "properties", "value"}

// fields holds the values of an operation's arguments, by name.
type fields map[string]string

// parse checks name=value arguments, and adds the defaults.
func (o *operation) parse(args []string) (fields, error) {
	f := fields{}
	known := strings.Fields(strings.ReplaceAll(o.required, "|", " "))
	for _, optional := range strings.Fields(o.optional) {
		name, value, hasDefault := strings.Cut(optional, "=")
		known = append(known, name)
		if hasDefault {
			f[name] = value
		}
	}
	for _, arg := range args {
		name, value, found := strings.Cut(arg, "=")
		switch {
		case !found:
			return nil, Usagef("expected name=value, not %q", arg)
		case !utf8.ValidString(arg): // JSON would silently replace the invalid bytes.
			return nil, Usagef("an argument is not valid UTF-8: pass a binary payload on standard input")
		case !slices.Contains(known, name):
			return nil, Usagef("unknown argument %q: use %s", name, o.usage())
		}
		f[name] = value
	}
	for _, required := range strings.Fields(o.required) {
		names := strings.Split(required, "|")
		if !slices.ContainsFunc(names, func(name string) bool { _, given := f[name]; return given }) {
			return nil, Usagef(`the argument "%s" is missing`, strings.Join(names, `" or "`))
		}
	}
	return f, nil
}

// pathFor fills the operation's path with the arguments.
func (o *operation) pathFor(f fields) (string, error) {
	segments := strings.Split(o.path, "/")
	for i, segment := range segments {
		name, variable := strings.CutPrefix(segment, ":")
		switch value := f[name]; {
		case !variable:
		case value == "":
			return "", Usagef("the argument %q is empty", name)
		case name != "destination_type":
			segments[i] = escape(value)
		case value[0] == 'q' || value[0] == 'e':
			segments[i] = value[:1]
		default:
			return "", Usagef("destination_type must be queue or exchange, not %q", value)
		}
	}
	return strings.Join(segments, "/"), nil
}

// bodyFor encodes the arguments as the request's body.
func (o *operation) bodyFor(f fields) ([]byte, error) {
	body := map[string]any{}
	for name, value := range f {
		body[name] = value
		if slices.Contains(jsonFields, name) {
			var raw json.RawMessage
			if err := json.Unmarshal([]byte(value), &raw); err != nil {
				return nil, Usagef("the argument %q is not JSON: %v", name, err)
			}
			body[name] = raw
		}
	}
	if kind, given := f["queue_type"]; given {
		var arguments map[string]json.RawMessage
		if json.Unmarshal([]byte(f["arguments"]), &arguments) != nil || arguments == nil {
			return nil, Usagef(`the argument "arguments" must be a JSON object`)
		}
		arguments["x-queue-type"], _ = json.Marshal(kind) // A string can always be encoded.
		body["arguments"] = arguments
	}
	return json.Marshal(body)
}

// usage returns the operation's line in the help text.
func (o *operation) usage() string {
	words := strings.Fields(o.verb + " " + o.noun)
	for _, name := range strings.Fields(o.required) {
		words = append(words, strings.ReplaceAll(name, "|", "=...|")+"=...")
	}
	for _, optional := range strings.Fields(o.optional) {
		name, _, _ := strings.Cut(optional, "=")
		words = append(words, "["+name+"=...]")
	}
	return strings.Join(words, " ")
}
