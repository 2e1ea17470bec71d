package migration

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// serveExport puts a proxy before the old broker's API. The proxy answers some paths with fixed texts. The
// result counts the requests for the definitions.
func (s *sides) serveExport(answers map[string]string) *atomic.Int64 {
	var exports atomic.Int64
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s.old.HTTPAddr().String()})
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/api/definitions" {
			exports.Add(1)
		}
		if text, fixed := answers[r.URL.Path]; fixed {
			w.Header().Set("Content-Type", "application/json")
			_, _ = w.Write([]byte(text))
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	s.t.Cleanup(server.Close)
	s.source.API = "http://guest:guest@" + server.Listener.Addr().String()
	return &exports
}

// expectDefinitions checks a part of each answer. An empty part expects 404.
func expectDefinitions(t *testing.T, b *broker.Broker, parts map[string]string) {
	t.Helper()
	for path, want := range parts {
		code, got := bt.Try(t, b, bt.Guest, "GET", path, "")
		if (want == "" && code != 404) || (want != "" && (code != 200 || !strings.Contains(got, want))) {
			t.Errorf("GET %s answered %d %s, want %q (\"\" means 404)", path, code, got, want)
		}
	}
}

func awaitDefinition(t *testing.T, b *broker.Broker, path string, want int) {
	t.Helper()
	wait.For(t, path+" to answer "+http.StatusText(want), func() bool {
		code, _ := bt.Try(t, b, bt.Guest, "GET", path, "")
		return code == want
	})
}

const exportOfRabbitMQ4 = `{
"vhosts":[{"name":"/","metadata":{"default_queue_type":"quorum"}}],
"users":[{"name":"guest","password":"other","tags":[]},{"name":"app","password":"secret","tags":["management"],"limits":{"max-connections":5}},{"name":"monitoring-AWS-OWNED-DO-NOT-DELETE","password":"p"}],
"permissions":[{"user":"guest","vhost":"/","configure":"^$","write":"^$","read":"^$"},{"user":"app","vhost":"/","configure":".*","write":".*","read":".*"},
  {"user":"monitoring-AWS-OWNED-DO-NOT-DELETE","vhost":"/","configure":"","write":"","read":""}],
"global_parameters":[{"name":"cluster_name","value":"rabbit@old"},{"name":"team","value":"shop"}],
"policies":[{"name":"ha","vhost":"/","pattern":"^plain","definition":{"ha-mode":"all"}},
  {"name":"many","vhost":"/","pattern":"^patient$","definition":{"delivery-limit":99}},
  {"name":"letters","vhost":"/","pattern":"^(capped|overruled)$","definition":{"dead-letter-exchange":"shop"}},
  {"name":"higher","vhost":"/","pattern":"^overruled$","priority":1,"definition":{"max-length":8}},
  {"name":"federate","vhost":"/","pattern":"^shop$","apply-to":"exchanges","definition":{"federation-upstream-set":"none","alternate-exchange":"amq.fanout"}}],
"parameters":[{"component":"operator_policy","vhost":"/","name":"default_operator_policy_AWS_managed","value":{"pattern":".*","definition":{"queue-version":2}}},
  {"component":"operator_policy","vhost":"/","name":"cap","value":{"pattern":"^capped$","priority":3,"definition":{"max-length":7}}},
  {"component":"shovel","vhost":"/","name":"carry","value":{"src-uri":"amqp://","src-queue":"plain","dest-uri":"amqp://","dest-queue":"lavin"}}],
"exchanges":[{"name":"shop","vhost":"/","type":"topic"},{"name":"later","vhost":"/","type":"x-jms-topic"},{"name":"broken","vhost":"/","type":"topic","durable":1}],
"queues":[{"name":"plain","vhost":"/"},{"name":"lavin","vhost":"/","arguments":{"x-delivery-limit":3,"x-max-length":9}},
  {"name":"bare","vhost":"/","arguments":{"x-queue-type":"quorum"}},{"name":"overruled","vhost":"/","arguments":{"x-queue-type":"quorum"}},
  {"name":"misspelt","vhost":"/","arguments":{"x-queue-type":"quorum","x-dead-letter-exchange":"shpo"}},
  {"name":"jobs","vhost":"/","arguments":{"x-queue-type":"quorum","x-dead-letter-exchange":"amq.fanout"}},{"name":"patient","vhost":"/","arguments":{"x-queue-type":"quorum"}},
  {"name":"capped","vhost":"/","arguments":{"x-queue-type":"quorum"}},{"name":"own","vhost":"/","arguments":{"x-queue-type":"quorum","x-delivery-limit":50}},
  {"name":"events","vhost":"/","arguments":{"x-queue-type":"stream"}},{"name":"listener","vhost":"/","durable":false,"auto_delete":true}],
"bindings":[{"source":"shop","vhost":"/","destination":"jobs","destination_type":"queue","routing_key":"job"},
  {"source":"shop","vhost":"/","destination":"events","destination_type":"queue","routing_key":"#"},
  {"source":"shop","vhost":"/","destination":"listener","destination_type":"queue"},{"source":"later","vhost":"/","destination":"jobs","destination_type":"queue"}]}`

func TestMakeAdaptsTheOldDefinitions(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	old := bt.NewClient(t, s.old)
	for _, name := range []string{"plain", "lavin", "jobs", "patient", "capped", "own", "bare", "overruled", "misspelt"} {
		old.Declare(name, nil)
	}
	s.serveExport(map[string]string{"/api/definitions": exportOfRabbitMQ4, "/api/overview": `{"product_name":"RabbitMQ","product_version":"4.1.0"}`})
	bt.Request(t, s.here, bt.Guest, "POST", "migration/look", s.body(), 200)
	expectDefinitions(t, s.here, map[string]string{"queues/%2f/plain": "", "users/app": ""})

	m := s.start()
	want := []string{
		"exchange 'broken'", "policy 'default_operator_policy_AWS_managed'", "user 'monitoring-AWS", "exchange 'later'",
		"permission 'monitoring-AWS", "binding 'jobs'", "x-delivery-limit of queue 'lavin'", "password and tags of user 'guest'",
	}
	if !slices.EqualFunc(m.LeftOut, want, strings.HasPrefix) {
		t.Errorf("the migration left out %q, want texts that begin with %q", m.LeftOut, want)
	}
	if want := (apitypes.MigrationTotals{Users: 1, Policies: 6, Exchanges: 1, Queues: 10, Bindings: 2}); m.Made != want {
		t.Errorf("the migration made %+v, want %+v", m.Made, want)
	}
	bt.Request(t, s.here, "app:secret", "GET", "whoami", "", 200)
	expectDefinitions(t, s.here, map[string]string{
		"permissions/%2f/guest": `"read":".*"`, "global-parameters/team": "shop", "queues/%2f/listener": "", "parameters/shovel/%2f/carry": "",
		"queues/%2f/events": `"type":"stream"`, "bindings/%2f/e/shop/q/events": "#",
		"queues/%2f/plain": `"type":"classic"`, "queues/%2f/lavin": `"x-max-length":9`, "bindings/%2f/e/shop/q/jobs/job": "job",
		"policies/%2f/federate": `"definition":{"alternate-exchange":"amq.fanout"}`, "user-limits/app": `"max-connections":5`,
	})
	if got := bt.Request(t, s.here, bt.Guest, "GET", "global-parameters/cluster_name", "", 200); strings.Contains(got, "rabbit@old") {
		t.Errorf("the cluster's name is %s, want its own name", got)
	}
	for queue, want := range map[string]string{
		"jobs": `{"delivery-limit":20}`, "patient": `{"delivery-limit":99}`, "own": `{}`,
		"capped": `{"dead-letter-exchange":"shop","delivery-limit":20,"max-length":7}`,
		// These have no dead-letter exchange, so a limit would drop their messages.
		"bare": `{}`, "overruled": `{"max-length":8}`, "misspelt": `{}`,
	} {
		got := bt.Get[map[string]json.RawMessage](t, s.here, "queues/%2f/"+queue)["effective_policy_definition"]
		if string(got) != want {
			t.Errorf("the policies of the queue %s say %s, want %s", queue, got, want)
		}
	}
	bt.NewClient(t, s.here).Declare("capped", amqp091.Table{"x-queue-type": "quorum"}) // The limit must not refuse a client's declaration.

	s.request("drain")
	s.awaitStep(apitypes.StepReady)
	s.request("finish?force=true")
	s.awaitStep(apitypes.StepDone)
	expectDefinitions(t, s.here, map[string]string{"parameters/shovel/%2f/carry": "lavin", "policies/%2f/federate": "federation-upstream-set"})
}

func TestAdditionsAndUnbindingsAreCopiedButDeletionsAreNot(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	exports := s.serveExport(nil)
	old, here := bt.NewClient(t, s.old), bt.NewClient(t, s.here)
	here.Declare("ours", nil)
	for _, name := range []string{"a", "b"} {
		old.Declare(name, nil)
		old.Bind(name, "first", "amq.direct")
	}
	s.start()

	old.Declare("from old", amqp091.Table{"x-max-length": int32(5)})
	old.Bind("from old", "k", "amq.topic")
	bt.AddUser(t, s.old, ".*", ".*", ".*")
	bt.Request(t, s.old, bt.Guest, "PUT", "policies/%2f/late", `{"pattern":"^none","definition":{"max-length":1}}`, 201)
	here.DeclareExchange("x", "topic")
	here.Declare("from here", nil)
	here.Bind("from here", "k", "x")
	awaitDefinition(t, s.here, "bindings/%2f/e/amq.topic/q/from%20old/k", 200)
	awaitDefinition(t, s.here, "policies/%2f/late", 200)
	awaitDefinition(t, s.here, "permissions/%2f/u", 200) // An export reads the permissions before the policies.
	awaitDefinition(t, s.old, "bindings/%2f/e/x/q/from%20here/k", 200)
	if got, want := bt.Request(t, s.here, bt.Guest, "GET", "permissions", "", 200), bt.Request(t, s.old, bt.Guest, "GET", "permissions", "", 200); got != want {
		t.Errorf("the permissions here are %s, want %s", got, want)
	}

	bt.Request(t, s.old, bt.Guest, "DELETE", "bindings/%2f/e/x/q/from%20here/k", "", 204)
	bt.Request(t, s.here, bt.Guest, "DELETE", "bindings/%2f/e/amq.topic/q/from%20old/k", "", 204)
	awaitDefinition(t, s.here, "bindings/%2f/e/x/q/from%20here/k", 404)
	awaitDefinition(t, s.old, "bindings/%2f/e/amq.topic/q/from%20old/k", 404)

	bt.Request(t, s.old, bt.Guest, "DELETE", "queues/%2f/a", "", 204)
	bt.Request(t, s.here, bt.Guest, "DELETE", "queues/%2f/b", "", 204)
	before := exports.Load()
	wait.For(t, "four more rounds", func() bool { return exports.Load() > before+4 })
	expectDefinitions(t, s.old, map[string]string{"queues/%2f/a": "", "queues/%2f/ours": "", "bindings/%2f/e/amq.direct/q/b/first": "first"})
	expectDefinitions(t, s.here, map[string]string{"queues/%2f/b": "", "bindings/%2f/e/amq.direct/q/a/first": "first"})
}

func TestADeletedQueueStaysDeletedAfterARestart(t *testing.T) {
	t.Parallel()
	s, data := startSides(t), t.TempDir()
	s.here = bt.StartIn(t, data)
	old := bt.NewClient(t, s.old)
	old.Declare("deleted", nil)
	s.start()
	bt.Request(t, s.here, bt.Guest, "DELETE", "queues/%2f/deleted", "", 204)
	bt.StopBroker(t, s.here)
	old.Declare("added", nil)
	s.here = bt.StartIn(t, data)
	awaitDefinition(t, s.here, "queues/%2f/added", 200)
	expectDefinitions(t, s.here, map[string]string{"queues/%2f/deleted": ""})
}

func TestSelectedVhostsBringNeitherLockOutsNorOtherPasswords(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	s.source.Vhosts = []string{"/"}
	bt.Request(t, s.here, bt.Guest, "PUT", "users/taken", `{"password":"ours","tags":"management"}`, 201)
	s.serveExport(map[string]string{"/api/definitions": `{"vhosts":[{"name":"/"}],
"users":[{"name":"taken","password":"theirs","limits":{"max-channels":1}},{"name":"app","password":"p","limits":{"max-connections":0,"max-channels":9}},{"name":"stranger","password":"p"}],
"permissions":[{"user":"taken","vhost":"/","configure":"","write":"","read":"a"},{"user":"app","vhost":"/","configure":"","write":"","read":""}],
"parameters":[{"component":"vhost-limits","vhost":"/","name":"limits","value":{"max-connections":0,"max-queues":99}}]}`})
	want := []string{"max-connections of user 'app'", "max-connections of vhost '/'", "password and tags of user 'taken'"}
	if m := s.start(); !slices.EqualFunc(m.LeftOut, want, strings.HasPrefix) {
		t.Errorf("the migration left out %q, want texts that begin with %q", m.LeftOut, want)
	}
	bt.Request(t, s.here, "taken:ours", "GET", "whoami", "", 200)
	expectDefinitions(t, s.here, map[string]string{
		"users/stranger": "", "permissions/%2f/taken": `"read":"a"`, "user-limits/app": `{"max-channels":9}`, "vhost-limits/%2f": `{"max-queues":99}`,
	})
}

func TestChangesThatAreNotCopiedAreNamed(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	old, here := bt.NewClient(t, s.old), bt.NewClient(t, s.here)
	for _, user := range []string{"changed", "deleted", "revoked", "same"} {
		bt.Request(t, s.old, bt.Guest, "PUT", "users/"+user, `{"password":"p","tags":""}`, 201)
	}
	for _, user := range []string{"revoked", "same"} {
		bt.Request(t, s.old, bt.Guest, "PUT", "permissions/%2f/"+user, `{"configure":".*","write":".*","read":".*"}`, 201)
	}
	bt.Request(t, s.old, bt.Guest, "PUT", "policies/%2f/same", `{"pattern":"^none","definition":{"max-length":1}}`, 201)
	old.Declare("q", nil)
	here.Declare("q", nil)
	here.Bind("q", "k", "amq.direct")
	s.start()
	bt.Request(t, s.old, bt.Guest, "PUT", "users/changed", `{"password":"new","tags":""}`, 204)
	bt.Request(t, s.old, bt.Guest, "DELETE", "users/deleted", "", 204)
	bt.Request(t, s.old, bt.Guest, "DELETE", "permissions/%2f/revoked", "", 204)
	want := []string{"binding 'q'", "permission 'revoked'", "user 'changed'", "user 'deleted'"}
	s.await("a warning for each difference", func(m apitypes.Migration) bool { return slices.EqualFunc(m.Warnings, want, strings.Contains) })

	s.request("drain")
	s.awaitStep(apitypes.StepReady)
	s.request("finish?force=true")
	m := s.awaitStep(apitypes.StepDone)
	for _, one := range want {
		if !strings.Contains(strings.Join(m.LeftOut, "\n"), one) {
			t.Errorf("the finish lists %q, want %s among them", m.LeftOut, one)
		}
	}
}

// hideArgumentTypes makes the old broker's API answer as RabbitMQ's does.
func (s *sides) hideArgumentTypes() {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s.old.HTTPAddr().String()})
	proxy.ModifyResponse = func(r *http.Response) error {
		defer r.Body.Close()
		text, err := io.ReadAll(r.Body)
		r.Body = io.NopCloser(strings.NewReader(strings.ReplaceAll(string(text), "argument_types", "argument_other")))
		return err
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Header.Del("Accept-Encoding")
		proxy.ServeHTTP(w, r)
	}))
	s.t.Cleanup(server.Close)
	s.source.API = "http://guest:guest@" + server.Listener.Addr().String()
}

// RabbitMQ's export doesn't show the types of numbers, so an unbinding over AMQP would miss this binding.
func TestAnUnbindingThatMissesItsBindingIsNamed(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	s.hideArgumentTypes()
	old := bt.NewClient(t, s.old)
	old.Declare("q", nil)
	for _, qos := range []float32{1.5, 2.5} {
		if err := old.QueueBind("q", "a.#", "amq.topic", false, amqp091.Table{"options": amqp091.Table{"qos": qos}}); err != nil {
			t.Fatal(err)
		}
	}
	s.start()
	const path = "bindings/%2f/e/amq.topic/q/q"
	key := bt.Get[[]map[string]any](t, s.here, path)[0]["properties_key"].(string)
	bt.Request(t, s.here, bt.Guest, "DELETE", path+"/"+url.PathEscape(key), "", 204)
	s.await("a warning for the binding", func(m apitypes.Migration) bool {
		return strings.Contains(strings.Join(m.Warnings, "\n"), "remove it there yourself")
	})
	if left := bt.Get[[]any](t, s.old, path); len(left) != 2 {
		t.Errorf("the old broker has the bindings %v, want both", left)
	}
}
