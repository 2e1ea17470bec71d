package management

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

func TestImportOfRealWorldDefinitions(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t)
	bt.Request(t, b, bt.Guest, "PUT", "vhosts/alone", "", 201)
	for _, c := range []struct {
		name, path, text string
		code             int
		want             string // a part of the answer
	}{
		{"an empty object", "", `{}`, 200, `"made":0`},
		{"a list", "", `[]`, 400, "definitions must be a JSON object"},
		{"a comment", "", "{\n  // mine\n}", 400, "line 2, column 3"},
		{"a trailing comma", "", "{\"vhosts\": [\n {\"name\":\"a\"},\n]}", 400, "line 3, column 1"},
		{"a byte-order mark", "", "\ufeff{\"vhosts\":[{\"name\":\"mark\"}]}", 200, `"made":1`},
		{"text that is not UTF-8", "", "{\"vhosts\":[{\"name\":\"caf\xe9\"}]}", 400, "UTF-8"},
		{"optional fields omitted", "", `{"vhosts":[{"name":"few"}],"queues":[{"name":"q","vhost":"few"}],"exchanges":[{"name":"x","vhost":"few","type":"fanout"}]}`, 200, `"made":3`},
		{"null for optional fields", "", `{"vhosts":[{"name":"null","tags":null}],"policies":null,"users":[{"name":"n","password":"p","tags":null,"hashing_algorithm":null}],"queues":[{"name":"q","vhost":"null","durable":null,"arguments":null}]}`, 200, `"made":3`},
		{"a string instead of a boolean", "", `{"vhosts":[{"name":"text"}],"queues":[{"name":"a","vhost":"text"},{"name":"b","vhost":"text","durable":"true"}]}`, 400, "queues[1] 'b' in 'text': durable: want true or false, not string"},
		{"a string instead of a number", "", `{"queues":[{"name":"q","vhost":"/","arguments":{"x-message-ttl":"60000"}}]}`, 400, "queues[0] 'q' in '/': invalid arg 'x-message-ttl' for queue 'q'"},
		{"a string as a priority", "", `{"policies":[{"name":"p","vhost":"/","pattern":"x","priority":"1","definition":{"max-length":1}}]}`, 400, "policies[0] 'p' in '/': Validation failed"},
		{"a vhost's export imported without a vhost", "", `{"queues":[{"name":"q"}]}`, 400, "/api/definitions/VHOST"},
		{"one vhost", "/alone", `{"queues":[{"name":"q"}],"bindings":[{"source":"amq.topic","destination":"q","destination_type":"queue","routing_key":"#"}]}`, 200, `"made":2`},
		{"reserved names", "", `{"queues":[{"name":"amq.gen-x","vhost":"/"},{"name":"ok","vhost":"/"}],"exchanges":[{"name":"amq.direct","vhost":"/","type":"direct"},{"name":"","vhost":"/","type":"direct"}],"bindings":[{"source":"","vhost":"/","destination":"ok","destination_type":"queue","routing_key":"ok"}]}`, 200,
			`"made":1,"kept":0,"passed_over":["exchanges[0] 'amq.direct' in '/'`},
		{"mirrored queues", "", `{"policies":[{"name":"ha","vhost":"/","pattern":"^ha","definition":{"ha-mode":"all","ha-sync-mode":"automatic"}}]}`, 200,
			"'/': ha-sync-mode: a replicated queue has as many replicas"},
		{"a plugin's exchange", "", `{"exchanges":[{"name":"later","vhost":"/","type":"x-jms-topic"}]}`, 400, "exchanges[0] 'later' in '/': unknown exchange type"},
		{"a shovel", "", `{"parameters":[{"name":"s","vhost":"/","component":"shovel","value":{"src-queue":"a"}}]}`, 200, "a shovel is stored, but does not run"},
		{"a binding to a missing queue", "", `{"bindings":[{"source":"amq.topic","vhost":"/","destination":"none","destination_type":"queue","routing_key":""}]}`, 200, `"made":0,"kept":0,"passed_over":["bindings[0] 'none' in '/': there is no such queue"]`},
		{"a permission for a missing user", "", `{"permissions":[{"user":"nobody","vhost":"/","configure":"","write":"","read":""}]}`, 400, "permissions[0] 'nobody' in '/': no_such_user"},
		{"no password, no tags", "", `{"users":[{"name":"cert","password_hash":"","tags":[]},{"name":"plain","password_hash":"AQIDBHZbaKvE9qiAu1kyb3ZaRxBJpVkoTmNOc7WfeKEWO4p2"}]}`, 200, `"made":2`},
		{"an invalid hash", "", `{"users":[{"name":"h","password_hash":"AQID"}]}`, 400, "users[0] 'h': password_hash"},
		{"no limits", "", `{"vhosts":[{"name":"few","limits":[]}]}`, 200, `"made":0,"kept":1`},
		{"an unfilled template variable", "", `{"users":[{"name":"${APP}","password":"p"}]}`, 200, "the name looks like an unfilled template variable"},
		{"a conflicting queue", "", `{"queues":[{"name":"ok","vhost":"/","arguments":{"x-max-length":5}}]}`, 200, "queues[0] 'ok' in '/': the existing object is kept: inequivalent arg 'x-max-length'"},
		{"a conflicting exchange", "", `{"exchanges":[{"name":"x","vhost":"few","type":"topic"}]}`, 200, "exchanges[0] 'x' in 'few': the existing object is kept: inequivalent arg 'type'"},
		{"tags as text", "", `{"users":[{"name":"ops","password":"p","tags":"administrator, deploy ,"}]}`, 200, `"made":1`},
		{"an undefined default queue type", "", `{"vhosts":[{"name":"type","default_queue_type":"undefined"}],"queues":[{"name":"q","vhost":"type"}]}`, 200, `"made":2`},
		{"a vhost as rabbitmqctl writes it", "", `{"vhosts":[{"name":"ctl","limits":[],"metadata":{"description":"d","tags":["t"],"default_queue_type":"quorum"}}],"queues":[{"name":"q","vhost":"ctl"}]}`, 200, `"made":2`},
		{"a duplicate permission", "", `{"permissions":[{"user":"ops","vhost":"/","configure":".*","write":"","read":""},{"user":"ops","vhost":"/","configure":"^a","write":"","read":""}]}`, 200, `"made":2`},
		{"an oversized description", "", `{"vhosts":[{"name":"long","description":"` + strings.Repeat("d", 1<<20) + `"}]}`, 400, "vhosts[0] 'long': its description and tags have 1048576 bytes"},
		{"a newline as a name", "", `{"queues":[{"name":"\n","vhost":"/"}]}`, 400, "queues[0] '\\n' in '/': its name"},
		{"a table in a table", "", `{"queues":[{"name":"deep","vhost":"/","arguments":{"x-meta":{"team":"shop","list":[{"a":1}]}}}]}`, 200, `"made":1`},
		{"a number for a password", "", `{"users":[{"name":"u","password":5}]}`, 400, "users[0] 'u': password: want text"},
		{"a legacy MD5 hash", "", `{"rabbit_version":"3.5.7","users":[{"name":"old","password_hash":"AQIDBAA9mbR4hJU+NcLEn/+xnLw=","tags":"management"}]}`, 200, `"made":1`},
		{"a long argument", "", `{"queues":[{"name":"q","vhost":"/","arguments":{"` + strings.Repeat("k", 300) + `":1}}]}`, 400, "queues[0] 'q' in '/': "},
		{"no administrator left", "", `{"users":[{"name":"guest","password":"p","tags":""},{"name":"ops","password":"p","tags":""}]}`, 400, "this would leave no administrator"},
	} {
		if got := bt.Request(t, b, bt.Guest, "POST", "definitions"+c.path+"?report=true", c.text, c.code); !strings.Contains(got, c.want) {
			t.Errorf("%s: the import answered %s, want it to contain %s", c.name, got, c.want)
		}
	}
	bt.Request(t, b, bt.Guest, "GET", "vhosts/text", "", 404)
	for path, want := range map[string]string{
		"vhosts/ctl": `"default_queue_type":"quorum"`, "queues/ctl/q": `"type":"quorum"`, "permissions/%2f/ops": `"configure":"^a"`,
	} {
		bt.ExpectAnswer(t, b, bt.Guest, "GET", path, "", 200, want)
	}
	bt.Request(t, b, "ops:p", "GET", "users", "", 200)
	bt.Request(t, b, "old:example", "GET", "whoami", "", 200)
}

// The two values below are salted hashes of "example", in RabbitMQ's format.
func TestPasswordHashesAreImportedAndExported(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t)
	for algorithm, hash := range map[string]string{
		"md5":    "AQIDBAA9mbR4hJU+NcLEn/+xnLw=",
		"sha512": "AQIDBKqkXIpaSih27xeWbDX3+IyqqvKIAQ7vXOt6xrXoG5FbtVVSWevpwp+rDmwhjS8s2L55vhcVi2hlNeyiPWhnVSc=",
	} {
		text := fmt.Sprintf(`{"users":[{"name":%q,"password_hash":%q,"hashing_algorithm":"rabbit_password_hashing_%s","tags":"administrator"}]}`, algorithm, hash, algorithm)
		bt.Request(t, b, bt.Guest, "POST", "definitions", text, 204)
		if exported := bt.Request(t, b, algorithm+":example", "GET", "definitions", "", 200); !strings.Contains(exported, hash) || !strings.Contains(exported, "_"+algorithm) {
			t.Errorf("the export is %s, want the imported hash and its algorithm", exported)
		}
	}
}

func definitionsFile(t testing.TB, path string, queues ...string) {
	t.Helper()
	text := `{"users":[{"name":"app","password":"first","tags":"administrator"},{"name":"guest","password":"ours","tags":"administrator"}],"exchanges":[{"name":"fleeting","vhost":"/","type":"fanout","durable":false}],"permissions":[{"user":"app","vhost":"/","configure":".*","write":".*","read":".*"}],"queues":[`
	for i, q := range queues {
		text += strings.Repeat(",", min(i, 1)) + fmt.Sprintf(`{"name":%q,"vhost":"/"}`, q)
	}
	if err := os.WriteFile(path, []byte(text+`],"policies":[{"name":"short","vhost":"/","pattern":".","definition":{"max-length":9}}]}`), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestDefinitionsAreAppliedAtAStart(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "definitions.json")
	definitionsFile(t, path, "a", "b")
	c := bt.StartCluster(t, 3, func(c *broker.Config) { c.LoadDefinitions = path })
	names := c.Others()
	ask := func(as, method, what, body string, code int) string {
		return bt.Request(t, c.Brokers[names[0]], as, method, what, body, code)
	}
	has := func(q string) bool {
		code, text := bt.Try(t, c.Brokers[names[0]], "guest:ours", "GET", "queues/%2f/"+q, "")
		return code == 200 && strings.Contains(text, `"policy":"short"`)
	}
	c.Eventually("queues a and b to be imported", func() bool { return has("a") && has("b") })
	ask("app:first", "PUT", "users/app", `{"password":"second","tags":"administrator"}`, 204)
	ask("app:second", "DELETE", "queues/%2f/a", "", 204)

	restart := func() {
		for _, name := range names {
			c.Stop(name)
			c.Start(name)
		}
	}
	bt.Request(t, c.Brokers[names[1]], "guest:ours", "GET", "exchanges/%2f/fleeting", "", 200)
	c.Stop(names...)
	c.Start(names...) // If the definitions file is unchanged, a restart recreates only the file's transient objects.
	bt.Request(t, c.Brokers[names[1]], "guest:ours", "GET", "exchanges/%2f/fleeting", "", 200)
	ask("app:second", "GET", "queues/%2f/b", "", 200)
	if has("a") {
		t.Error("unchanged definitions were applied again")
	}
	definitionsFile(t, path, "a", "c")
	restart()
	c.Eventually("queues a and c to be imported from the changed file", func() bool { return has("c") && has("a") })
	ask("app:second", "GET", "queues/%2f/b", "", 200)
	if !has("b") {
		t.Error("a queue was deleted because the definitions don't list it")
	}
	definitionsFile(t, path, strings.Repeat("q", 300))
	c.Stop(names[0])
	if b, err := broker.Start(t.Context(), c.Configs[names[0]]); err == nil || !strings.Contains(err.Error(), "queues[0]") {
		t.Errorf("Start returned %v, %v; want an error that names queues[0]", b, err)
	}
}

func TestDefinitionsWithPoliciesOfNewerRabbitMQs(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t)
	bt.Request(t, b, bt.Guest, "PUT", "queues/%2f/q", `{"durable":true,"arguments":{"x-queue-type":"quorum"}}`, 201)
	bt.Request(t, b, bt.Guest, "POST", "definitions", `{
"policies":[{"vhost":"/","name":"p","pattern":"q","definition":{"consumer-timeout":9,"delivery-limit":-1,"overflow":"drop-head","queue-version":1}}],
"parameters":[{"vhost":"/","component":"operator_policy","name":"o",
	"value":{"pattern":"q","definition":{"overflow":"reject-publish","queue-version":2,"target-group-size":3}}}]}`, 204)
	const want = `{"consumer-timeout":9,"delivery-limit":-1,"overflow":"reject-publish","queue-version":2,"target-group-size":3}`
	bt.ExpectAnswer(t, b, bt.Guest, "GET", "queues/%2f/q?columns=effective_policy_definition", "", 200, want)
}
