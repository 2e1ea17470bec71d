package management

import (
	"strings"
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

const withUnsupported = `{
"vhosts":[{"name":"v","tracing":true,"default_queue_type":"stream"}],
"users":[{"name":"app","password":"p"},{"name":"odd","password_hash":"AQID","hashing_algorithm":"Bcrypt"}],
"permissions":[{"user":"app","vhost":"v","configure":".*","write":".*","read":".*"},{"user":"odd","vhost":"v","configure":"","write":"","read":""},
  {"user":"app","vhost":"/","configure":"^((?!amq).)*$","write":"","read":""}],
"topic_permissions":[{"user":"app","vhost":"v","exchange":"amq.topic","write":"(?<!a)b","read":".*"}],
"policies":[{"name":"mixed","vhost":"v","pattern":"^m","definition":{"max-length":5,"shards-per-node":2}},
  {"name":"plugin","vhost":"v","pattern":"^none","definition":{"shards-per-node":2}},
  {"name":"shield","vhost":"v","pattern":"^orders$","priority":9,"definition":{"shards-per-node":2}},
  {"name":"later","vhost":"v","pattern":"^other","priority":9,"definition":{"shards-per-node":2}},
  {"name":"behind","vhost":"v","pattern":"(?<!a)b","priority":9,"definition":{"max-length":99}},
  {"name":"short","vhost":"v","pattern":"^o","definition":{"message-ttl":1}}],
"exchanges":[{"name":"later","vhost":"v","type":"x-jms-topic"},{"name":"shop","vhost":"v","type":"topic"}],
"queues":[{"name":"events","vhost":"v","arguments":{"x-queue-type":"jms"}},{"name":"orders","vhost":"v","arguments":{"x-queue-type":"classic"}},{"name":"log","vhost":"v"}],
"bindings":[{"source":"shop","vhost":"v","destination":"events","destination_type":"queue"},{"source":"later","vhost":"v","destination":"orders","destination_type":"queue"},
  {"source":"shop","vhost":"v","destination":"later","destination_type":"exchange"},{"source":"shop","vhost":"v","destination":"orders","destination_type":"queue","routing_key":"kept"}]}`

func TestImportSkipsUnsupportedObjectsOnlyOnRequest(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t)
	bt.Request(t, b, bt.Guest, "POST", "definitions", withUnsupported, 400)
	bt.Request(t, b, bt.Guest, "GET", "vhosts/v", "", 404)

	done := bt.Decode[apitypes.Imported](t, bt.Request(t, b, bt.Guest, "POST", "definitions?skip-unsupported=true", withUnsupported, 200))
	want := []string{
		"user 'odd': ", "queue 'events' in 'v': MirrorMQ has no queues of type",
		`exchange 'later' in 'v': MirrorMQ has no exchanges of type "x-jms-topic"`, "policy 'behind' in 'v': MirrorMQ does not support the syntax of its regular expression; " +
			"its queues may lose messages to the TTLs or limits of these policies: 'mixed', 'short'", "shards-per-node of policy 'mixed'",
		"policy 'plugin' in 'v': shards-per-node", "shards-per-node of policy 'shield'", "shards-per-node of policy 'later'",
		"permission 'app' in '/'", "patterns of topic permission 'app'",
		"permission 'odd' in 'v': the user 'odd' is left out", "binding 'events' in 'v': the queue 'events'",
		"binding 'orders' in 'v': the exchange 'later'", "binding 'later' in 'v': the exchange 'later'",
	}
	if len(done.LeftOut) != len(want) {
		t.Fatalf("the import left out %v, want %q", done.LeftOut, want)
	}
	for i, one := range done.LeftOut {
		if !strings.HasPrefix(one.String(), want[i]) {
			t.Errorf("omission %d is %q, want it to begin with %q", i, one, want[i])
		}
	}
	for path, want := range map[string]string{
		"queues/v/log": `"type":"stream"`, "queues/v/orders": `"policy":"shield"`, "policies/v/mixed": `"definition":{"max-length":5}`,
		"bindings/v/e/shop/q/orders": `"routing_key":"kept"`, "topic-permissions/v/app": `"write":"^$"`, "vhosts/v": `"tracing":true`,
	} {
		bt.ExpectAnswer(t, b, bt.Guest, "GET", path, "", 200, want)
	}

	for name, section := range map[string]string{
		"a wrong type of a field":     `"queues":[{"name":"q","vhost":"w","durable":1}]`,
		"a misspelled queue type":     `"queues":[{"name":"q","vhost":"w","arguments":{"x-queue-type":"quorom"}}]`,
		"a misspelled exchange type":  `"exchanges":[{"name":"x","vhost":"w","type":"topik"}]`,
		"an invalid pattern":          `"policies":[{"name":"p","vhost":"w","pattern":"(","definition":{"max-length":1}}]`,
		"an invalid setting":          `"policies":[{"name":"p","vhost":"w","pattern":".","definition":{"max-length":-1,"other":1}}]`,
		"a permission without a user": `"permissions":[{"user":"nobody","vhost":"w","configure":"","write":"","read":""}]`,
	} {
		if code, got := bt.Try(t, b, bt.Guest, "POST", "definitions?skip-unsupported=true", `{"vhosts":[{"name":"w"}],`+section+`}`); code != 400 {
			t.Errorf("%s: the import answered %d %s, want 400", name, code, got)
		}
	}
	bt.Request(t, b, bt.Guest, "GET", "vhosts/w", "", 404)
}
