package management

import (
	"encoding/json"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// The request bodies come from RabbitMQ's tools. rabbitmqadmin writes booleans and numbers as text.
func TestQueuesAreDeclaredAndFilledOverHTTP(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t)
	bt.Request(t, b, bt.Guest, "PUT", "users/reader", `{"password":"reader","tags":"management"}`, 201)
	bt.Request(t, b, bt.Guest, "PUT", "permissions/%2f/reader", `{"configure":"","write":"","read":".*"}`, 201)
	bt.Request(t, b, bt.Guest, "PUT", "users/stranger", `{"password":"stranger","tags":"management"}`, 201)
	const reader, stranger = "reader:reader", "stranger:stranger"
	const all = `{"count":"9","encoding":"auto","ackmode":"ack_requeue_true"}`
	for _, c := range []struct {
		as, method, path, body string
		code                   int
		answer                 string // a substring of the expected answer
	}{
		{bt.Guest, "PUT", "queues/%2f/q", `{"durable":"true","auto_delete":"false","arguments":{"x-max-length":3,"x-overflow":"reject-publish"}}`, 201, ""},
		{bt.Guest, "PUT", "queues/%2f/q", `{"arguments":{"x-max-length":3,"x-overflow":"reject-publish"}}`, 204, ""},
		{bt.Guest, "PUT", "queues/%2f/q", `{"durable":"maybe"}`, 400, "want true or false"},
		{bt.Guest, "PUT", "queues/%2f/q", `{"arguments":{"x-max-length":4}}`, 400, `"reason":"inequivalent arg 'x-max-length' for queue 'q' in vhost '/': received '4' but current is '3'"`},
		{bt.Guest, "PUT", "queues/none/q", ``, 404, ""},
		{bt.Guest, "PUT", "queues/%2f/" + strings.Repeat("q", 256), ``, 400, "exceeds 255 bytes"},
		{reader, "PUT", "queues/%2f/other", ``, 401, "configure access to queue 'other' in vhost '/' refused"},
		{stranger, "PUT", "queues/%2f/other", ``, 401, ""},
		{bt.Guest, "PUT", "exchanges/%2f/x", `{"type":"topic","durable":true,"internal":"false","arguments":[]}`, 201, ""},
		{bt.Guest, "PUT", "exchanges/%2f/y", `{"type":"fanout"}`, 201, ""},
		{bt.Guest, "PUT", "exchanges/%2f/y", `{"type":"nosuch"}`, 400, "nosuch"},
		{bt.Guest, "POST", "bindings/%2f/e/x/q/q", `{"routing_key":"a/~.*","arguments":{}}`, 201, ""},
		{bt.Guest, "POST", "bindings/%2f/e/x/e/y", `{"routing_key":"k","arguments":{"n":1}}`, 201, ""},
		{bt.Guest, "GET", "bindings/%2f/e/x/q/q/a%252F%257E.%252A", ``, 200, `"routing_key":"a/~.*"`},
		{bt.Guest, "POST", "exchanges/%2f/x/publish", `{"properties":{"headers":{"n":1},"delivery_mode":2},"routing_key":"a/~.b","payload":"one","payload_encoding":"string"}`, 200, `{"routed":true}`},
		{bt.Guest, "POST", "exchanges/%2f/amq.default/publish", `{"properties":[],"routing_key":"q","payload":"/wA=","payload_encoding":"base64"}`, 200, `{"routed":true}`},
		{bt.Guest, "POST", "exchanges/%2f/x/publish", `{"properties":{},"routing_key":"b","payload":"lost","payload_encoding":"string"}`, 200, `{"routed":false}`},
		{bt.Guest, "POST", "exchanges/%2f/x/publish", `{"payload":"two"}`, 400, "required"},
		{reader, "POST", "exchanges/%2f/x/publish", `{"properties":{},"routing_key":"b","payload":"","payload_encoding":"string"}`, 401, "write access"},
		{reader, "POST", "queues/%2f/q/get", all, 200, `"message_count":1,"properties":{"headers":{"n":1},"delivery_mode":2},"payload":"one","payload_encoding":"string"},{`},
		{reader, "POST", "queues/%2f/q/get", all, 200, `"payload":"/wA=","payload_encoding":"base64"}]`},
		{reader, "POST", "queues/%2f/q/get", `{"count":1,"encoding":"auto","ackmode":"ack_requeue_false","truncate":2}`, 200, `"payload_bytes":3,"redelivered":true,"exchange":"x"`},
		{reader, "POST", "queues/%2f/q/get", `{"count":1,"encoding":"auto"}`, 400, "ackmode"},
		{bt.Guest, "DELETE", "queues/%2f/q?if-empty=true", ``, 400, "queue 'q' in vhost '/' not empty"},
		{bt.Guest, "DELETE", "queues/%2f/q/contents", ``, 204, ""},
		{bt.Guest, "POST", "queues/%2f/q/get", all, 200, "[]"},
		{bt.Guest, "DELETE", "exchanges/%2f/x?if-unused=true", ``, 400, "in use"},
		{bt.Guest, "DELETE", "bindings/%2f/e/x/q/q/a%252F%257E.%252A", ``, 204, ""},
		{bt.Guest, "GET", "bindings/%2f/e/x/q/q", ``, 200, "[]"},
		{bt.Guest, "DELETE", "exchanges/%2f/x", ``, 204, ""},
		{bt.Guest, "DELETE", "exchanges/%2f/x", ``, 404, ""},
		{bt.Guest, "DELETE", "exchanges/%2f/amq.direct", ``, 401, "amq.direct"},
		{bt.Guest, "DELETE", "queues/%2f/q", ``, 204, ""},
		{bt.Guest, "DELETE", "queues/%2f/q", ``, 404, ""},
	} {
		bt.ExpectAnswer(t, b, c.as, c.method, c.path, c.body, c.code, c.answer)
	}
}

func TestAlivenessCheckPassesOnHealthyVhost(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t)
	for range 2 {
		if got := bt.Request(t, b, bt.Guest, "GET", "aliveness-test/%2f", "", 200); got != `{"status":"ok"}` {
			t.Errorf("the aliveness test answered %s, want status ok", got)
		}
	}
	bt.AwaitEmpty(t, b, "aliveness-test")
}

func TestAlivenessCheckFailsWithoutConfirm(t *testing.T) {
	t.Parallel()
	c := bt.StartCluster(t, 3, func(c *broker.Config) { c.PublishTimeout, c.AckQuorum = 300*time.Millisecond, "all" })
	leader := c.PreferredLeader(bt.FirstGroup)
	c.Eventually("the aliveness test to pass within the short publish timeout", func() bool {
		code, _ := bt.Try(t, c.Brokers[leader], bt.Guest, "GET", "aliveness-test/%2f", "")
		return code == 200
	})
	c.Stop(c.Others(leader)[1])
	bt.ExpectAnswer(t, c.Brokers[leader], bt.Guest, "GET", "aliveness-test/%2f", "", 503, "not confirmed")
}

func TestHTTPGetCountsHeadersTowardsSizeLimit(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t)
	bt.Request(t, b, bt.Guest, "PUT", "queues/%2f/q", "{}", 201)
	const large, n = 100_000, 50
	message := fmt.Sprintf(`{"properties":{"headers":{"h":"%0*d"}},"routing_key":"q","payload":"","payload_encoding":"string"}`, large, 0)
	for range n {
		bt.Request(t, b, bt.Guest, "POST", "exchanges/%2f/amq.default/publish", message, 200)
	}
	got := bt.Request(t, b, bt.Guest, "POST", "queues/%2f/q/get", fmt.Sprintf(`{"count":%d,"encoding":"auto","ackmode":"ack_requeue_true"}`, n), 200)
	if len(got) < 4<<20 || len(got) > 4<<20+2*large {
		t.Errorf("the answer has %d bytes, want a little over 4 MiB", len(got))
	}
}

// A vhost's objects as they appear in definitions.
const (
	ordersQueue     = `{"name":"orders","vhost":"shop","durable":true,"auto_delete":false,"arguments":{"x-max-length":5,"x-queue-type":"quorum"}}`
	eventsExchange  = `{"name":"events","vhost":"shop","type":"topic","durable":true,"auto_delete":false,"internal":false,"arguments":{}}`
	eventsToOrders  = `{"source":"events","vhost":"shop","destination":"orders","destination_type":"queue","routing_key":"order.*","arguments":{}}`
	guestPermission = `{"user":"guest","vhost":"shop","configure":"","write":".*","read":".*"}`
)

// A normal policy and an operator policy, as RabbitMQ exports them.
const (
	shortPolicy    = `{"vhost":"shop","name":"short","pattern":"^(?!amq\\.).*","definition":{"max-length":3},"priority":1,"apply-to":"queues"}`
	operatorPolicy = `{"value":{"pattern":"^orders","definition":{"max-length":2},"priority":0,"apply-to":"queues"},"vhost":"shop","component":"operator_policy","name":"cap"}`
)

// Other objects: some limits, a topic permission, and a shovel that is stored although it lacks a
// destination.
const (
	shovel          = `{"value":{"src-uri":"amqp://","src-queue":"orders"},"vhost":"shop","component":"shovel","name":"away"}`
	shopLimits      = `{"value":{"max-queues":1},"vhost":"shop","component":"vhost-limits","name":"limits"}`
	globalParameter = `{"name":"internal_cluster_id","value":"rabbitmq-cluster-id-x"}`
	eventsTopics    = `{"user":"guest","vhost":"shop","exchange":"events","write":"^order\\.","read":""}`
	guestLimits     = `"limits":{"max-channels":1000}`
)

// rabbitDefinitions returns a RabbitMQ export with the given policies and parameters. The export also
// changes the password of the user guest.
func rabbitDefinitions(policies, parameters string) string {
	return `{"rabbit_version":"3.10.8","rabbitmq_version":"3.10.8","product_name":"RabbitMQ","product_version":"3.10.8",
"users":[{"name":"guest","password_hash":"tYtYTgJq5nxlHzUmN1FXSbvBVMF+a65Rp8D+cqoRXXGiA57B","hashing_algorithm":"rabbit_password_hashing_sha256","tags":["administrator"],` + guestLimits + `}],
"vhosts":[{"name":"/"},{"name":"shop"}],"permissions":[` + guestPermission + `],"topic_permissions":[` + eventsTopics + `],"parameters":[` + parameters + `],
"global_parameters":[` + globalParameter + `],"policies":[` + policies + `],
"queues":[` + ordersQueue + `],"exchanges":[` + eventsExchange + `],"bindings":[` + eventsToOrders + `]}`
}

func TestDefinitionsAreImportedAndExported(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t)
	for _, refused := range []struct{ policies, parameters, want string }{
		{`{"vhost":"/","name":"ha"}`, "", "policies[0] 'ha' in '/': [{key_missing,pattern},{key_missing,definition}]"},
		{"", `{"vhost":"/","component":"vhost-limits","name":"limits","value":{"max-foo":1}}`, "parameters[0] 'limits' in '/': Validation failed"},
		{"", `{"vhost":"none","component":"shovel","name":"s","value":{}}`, "parameters[0] 's' in 'none': no_such_vhost: none"},
	} {
		bt.ExpectAnswer(t, b, bt.Guest, "POST", "definitions", rabbitDefinitions(refused.policies, refused.parameters), 400, refused.want)
	}
	for text, want := range map[string]string{
		`"permissions":[{"user":"guest","vhost":"/","configure":".*"}]`:                              "write is missing",
		`"permissions":[{"user":"nobody","vhost":"/","configure":"","write":"","read":""}]`:          "permissions[0] 'nobody' in '/': no_such_user",
		`"queues":[{"nmae":"orders","vhost":"/"}]`:                                                   "queues[0] in '/': its name is missing",
		`"queues":[{"name":"orders"}]`:                                                               "/api/definitions/VHOST",
		`"exchanges":[{"name":"x","vhost":"none","type":"direct"}]`:                                  "exchanges[0] 'x' in 'none': no_such_vhost: none",
		`"bindings":[{"source":"amq.topic","vhost":"/","destination":"q","destination_type":"que"}]`: "want queue or exchange",
		`"queues":[{"name":"q","vhost":"/","arguments":{"x-max-length":"5"}}]`:                       "x-max-length",
	} {
		got := bt.Request(t, b, bt.Guest, "POST", "definitions", `{"policies":[{"vhost":"/","name":"cap","pattern":"x","definition":{"max-length":1}}],`+text+`}`, 400)
		testsupport.ExpectText(t, "importing "+text, got, want)
	}
	bt.Request(t, b, bt.Guest, "GET", "vhosts/shop", "", 404)
	bt.Request(t, b, bt.Guest, "GET", "policies/%2f/cap", "", 404)
	bt.Request(t, b, bt.Guest, "POST", "definitions", rabbitDefinitions(shortPolicy, strings.Join([]string{operatorPolicy, shovel, shopLimits}, ",")), 204)
	const guest = "guest:p"
	bt.Request(t, b, bt.Guest, "GET", "whoami", "", 401)
	exported := bt.Request(t, b, guest, "GET", "definitions", "", 200)
	for _, want := range []string{ordersQueue, eventsExchange, eventsToOrders, guestPermission, shortPolicy, operatorPolicy, shovel, shopLimits, globalParameter, eventsTopics, guestLimits} {
		testsupport.ExpectText(t, "the export", exported, want)
	}
	// Repeat the import. Then import into a vhost that the definitions don't mention.
	bt.Request(t, b, guest, "POST", "definitions", exported, 204)
	bt.Request(t, b, guest, "PUT", "vhosts/copy", "", 201)
	shop := bt.Request(t, b, guest, "GET", "definitions/shop", "", 200)
	bt.Request(t, b, guest, "POST", "definitions/copy", shop, 204)
	bt.Request(t, b, guest, "POST", "definitions/copy", shop, 204)
	if got := bt.Request(t, b, guest, "GET", "definitions/copy", "", 200); got != shop {
		t.Errorf("the copy's definitions are %s, want %s", got, shop)
	}
	// An import raises limits before it creates queues. A connection limit of 0 does not keep an
	// administrator from importing.
	bt.Request(t, b, guest, "PUT", "vhost-limits/copy/max-connections", `{"value":0}`, 204)
	larger := strings.Replace(strings.Replace(shop, `"queues":[`, `"queues":[{"name":"more","durable":true},`, 1), `"max-queues":1`, `"max-queues":2`, 1)
	bt.Request(t, b, guest, "POST", "definitions/copy", larger, 204)
	bt.Request(t, b, guest, "GET", "queues/copy/more", "", 200)
	bt.Request(t, b, guest, "PUT", "queues/copy/third", `{"durable":true}`, 400)
}

func TestEachBrokerAnswersForTheCluster(t *testing.T) {
	t.Parallel()
	c := bt.StartCluster(t, 3)
	names := c.Others()
	for i, name := range names {
		ch := bt.OpenChannel(t, bt.Dial(t, c.Address(name)))
		queue := fmt.Sprintf("q%d", i)
		bt.DeclareQueue(t, ch, queue, nil)
		_, err := ch.Consume("q0", "of "+name, true, false, false, false, nil)
		bt.Must(t, err)
		bt.PublishConfirmed(t, ch, queue, []byte("m"))
	}
	at := c.Brokers[names[2]]
	var connections []struct{ Name, Node string }
	var overview struct {
		Brokers []string
		Totals  struct{ Connections, Channels, Consumers int } `json:"object_totals"`
		Stats   struct{ Publish int }                          `json:"message_stats"`
	}
	read := func(path string, v any) {
		t.Helper()
		bt.Must(t, json.Unmarshal([]byte(bt.Request(t, at, bt.Guest, "GET", path, "", 200)), v))
	}
	c.Eventually("the overview to list all 3 brokers", func() bool {
		read("overview", &overview)
		return len(overview.Brokers) == 3
	})
	if o := overview; o.Totals.Connections != 3 || o.Totals.Channels != 3 || o.Totals.Consumers != 3 || o.Stats.Publish != 3 {
		t.Errorf("the overview is %+v, want 3 each of connections, channels, consumers and publishes", o)
	}
	read("connections", &connections)
	if len(connections) != 3 || connections[0].Node == connections[1].Node {
		t.Fatalf("the connections are %+v, want 3 on different brokers", connections)
	}
	var own []struct{ Name, Node string }
	read("connections?own=true", &own)
	if len(own) != 1 || own[0].Node != names[2] {
		t.Errorf("own=true lists %+v, want only this broker's connection", own)
	}
	var page struct{ Items []struct{ Node string } }
	read("channels?page=1&page_size=2&sort=node&sort_reverse=true", &page)
	if len(page.Items) != 2 || page.Items[0].Node != names[2] {
		t.Errorf("the page is %+v, want 2 channels in reverse order of brokers", page)
	}
	var queue struct {
		Details []struct {
			Tag string `json:"consumer_tag"`
		} `json:"consumer_details"`
	}
	read("queues/%2f/q0", &queue)
	if len(queue.Details) != 3 {
		t.Errorf("the queue is %+v, want details of 3 consumers", queue)
	}
	bt.ExpectAnswer(t, at, bt.Guest, "GET", "nodes/"+names[0], "", 200, `"goroutines"`)
	for _, one := range connections {
		path := "connections/" + url.PathEscape(one.Name)
		bt.Request(t, at, bt.Guest, "GET", path, "", 200)
		bt.Request(t, at, bt.Guest, "DELETE", path, "", 204)
	}
	bt.Request(t, at, bt.Guest, "GET", "connections/none", "", 404)
	c.Eventually("the connections to close", func() bool {
		read("connections", &connections)
		return len(connections) == 0
	})
}

func TestProtectedVhostCannotBeDeleted(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t)
	bt.Request(t, b, bt.Guest, "PUT", "vhosts/kept", "", 201)
	for range 2 {
		bt.Request(t, b, bt.Guest, "POST", "vhosts/kept/deletion/protection", "", 204)
	}
	bt.ExpectAnswer(t, b, bt.Guest, "DELETE", "vhosts/kept", "", 412, "protected from deletion")
	bt.ExpectAnswer(t, b, bt.Guest, "GET", "vhosts/kept", "", 200, `"protected_from_deletion":true`)
	for range 2 {
		bt.Request(t, b, bt.Guest, "DELETE", "vhosts/kept/deletion/protection", "", 204)
	}
	bt.Request(t, b, bt.Guest, "DELETE", "vhosts/kept", "", 204)
	bt.Request(t, b, bt.Guest, "POST", "vhosts/none/deletion/protection", "", 404)
}
