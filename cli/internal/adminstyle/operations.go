package adminstyle

import (
	"slices"
	"strings"
)

// operation is a command of rabbitmqadmin.
type operation struct {
	spellings string // rabbitmqadmin's words first, then ours, separated by commas
	places    string // the keys whose values are arguments of our own command
	others    string // the other keys
	creates   bool   // with "name=x" as its argument, the command would create or publish something
}

const (
	queueKeys      = "durable auto_delete queue_type arguments node"
	bindingKeys    = "destination_type routing_key arguments properties_key"
	policyKeys     = "definition priority apply-to"
	permissionKeys = "vhost configure write read"
)

// operations lists a longer spelling before a shorter one that it begins with.
var operations = []operation{
	{"declare queue,queue declare", "name", queueKeys, true},
	{"declare exchange,exchange declare", "name", "type durable auto_delete internal arguments", true},
	{"declare binding,binding declare,bind", "source destination", bindingKeys, false},
	{"declare vhost,vhost add,vhost declare", "name", "tracing", true},
	{"declare user,user add,user declare", "name", "tags password password_hash hashing_algorithm", true},
	{"declare permission,user permit", "user", permissionKeys, false},
	{"declare policy,policy set,policy declare", "name pattern", policyKeys, true},
	{"declare operator_policy", "name pattern", policyKeys, true},
	{"declare parameter", "component name value", "", false},
	{"declare vhost_limit", "vhost name value", "", false},
	{"delete queue,queue delete", "name", "", false},
	{"delete exchange,exchange delete", "name", "", false},
	{"delete binding,binding delete,unbind", "source destination", bindingKeys, false},
	{"delete vhost,vhost delete", "name", "", false},
	{"delete user,user delete", "name", "", false},
	{"delete permission,user forbid", "user", "vhost", false},
	{"delete policy,policy delete", "name", "", false},
	{"delete operator_policy", "name", "", false},
	{"delete parameter", "component name", "", false},
	{"delete vhost_limit", "vhost name", "", false},
	{"close connection,connection close", "name", "", false},
	{"purge queue,queue purge,purge", "name", "", false},
	{"publish", "routing_key payload", "exchange properties payload_encoding", true},
	{"get", "queue", "count ackmode requeue payload_file encoding", false},
	{"export", "file", "", false},
	{"import", "file", "", false},
	{"show overview", "", "", false},
	// rabbitmqadmin lacks these two, but its users write them in the same way.
	{"consume", "queue", "", false},
	{"shovel add", "name", "", true},
}

// listed holds the words that may follow "list".
var listed = []string{
	"nodes", "queues", "exchanges", "bindings", "connections", "channels", "consumers", "users",
	"permissions", "vhosts", "policies", "operator_policies", "parameters", "vhost_limits",
}

// findOperation returns the operation that the words begin with, or nil, and the remaining words.
func findOperation(words []string) (*operation, []string) {
	if len(words) >= 2 && words[0] == "list" && slices.Contains(listed, words[1]) {
		return &operation{spellings: "list " + words[1]}, words[2:]
	}
	for i := range operations {
		for spelling := range strings.SplitSeq(operations[i].spellings, ",") {
			if first := strings.Fields(spelling); len(words) >= len(first) && slices.Equal(words[:len(first)], first) {
				return &operations[i], words[len(first):]
			}
		}
	}
	return nil, nil
}

// name returns rabbitmqadmin's words for the operation.
func (o *operation) name() string { return strings.Split(o.spellings, ",")[0] }

// takes reports whether the operation has the key.
func (o *operation) takes(key string) bool {
	return slices.Contains(strings.Fields(o.places+" "+o.others), key)
}
