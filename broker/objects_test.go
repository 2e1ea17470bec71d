package broker

import (
	"encoding/json"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/admin"
	"github.com/mirrormq/mirrormq/broker/internal/management"
)

// The request bodies come from RabbitMQ's tools. rabbitmqadmin writes booleans and numbers as text.
func TestQueuesAreDeclaredAndFilledOverHTTP(t *testing.T) {
	b, _ := startBroker(t, overHTTP)
	order(t, b, asGuest, "PUT", "users/reader", `{"password":"reader","tags":"management"}`, 201)
	order(t, b, asGuest, "PUT", "permissions/%2f/reader", `{"configure":"","write":"","read":".*"}`, 201)
	order(t, b, asGuest, "PUT", "users/stranger", `{"password":"stranger","tags":"management"}`, 201)
	const reader, stranger = "reader:reader", "stranger:stranger"
	const all = `{"count":"9","encoding":"auto","ackmode":"ack_requeue_true"}`
	for _, c := range []struct {
		as, method, path, body string
		code                   int
		answer                 string // a substring of the expected answer
	}{
		{asGuest, "PUT", "queues/%2f/q", `{"durable":"true","auto_delete":"false","arguments":{"x-max-length":3,"x-overflow":"reject-publish"}}`, 201, ""},
		{asGuest, "PUT", "queues/%2f/q", `{"arguments":{"x-max-length":3,"x-overflow":"reject-publish"}}`, 204, ""},
		{asGuest, "PUT", "queues/%2f/q", `{"durable":"maybe"}`, 400, "want true or false"},
		{asGuest, "PUT", "queues/%2f/q", `{"arguments":{"x-max-length":4}}`, 400, `"reason":"inequivalent arg 'x-max-length' for queue 'q' in vhost '/': received '4' but current is '3'"`},
		{asGuest, "PUT", "queues/none/q", ``, 404, ""},
		{asGuest, "PUT", "queues/%2f/" + strings.Repeat("q", 256), ``, 400, "exceeds 255 bytes"},
		{reader, "PUT", "queues/%2f/other", ``, 401, "configure access to queue 'other' in vhost '/' refused"},
		{stranger, "PUT", "queues/%2f/other", ``, 401, ""},
		{asGuest, "PUT", "exchanges/%2f/x", `{"type":"topic","durable":true,"internal":"false","arguments":[]}`, 201, ""},
		{asGuest, "PUT", "exchanges/%2f/y", `{"type":"fanout"}`, 201, ""},
		{asGuest, "PUT", "exchanges/%2f/y", `{"type":"nosuch"}`, 400, "nosuch"},
		{asGuest, "POST", "bindings/%2f/e/x/q/q", `{"routing_key":"a/~.*","arguments":{}}`, 201, ""},
		{asGuest, "POST", "bindings/%2f/e/x/e/y", `{"routing_key":"k","arguments":{"n":1}}`, 201, ""},
		{asGuest, "GET", "bindings/%2f/e/x/q/q/a%252F%257E.%252A", ``, 200, `"routing_key":"a/~.*"`},
		{asGuest, "POST", "exchanges/%2f/x/publish", `{"properties":{"headers":{"n":1},"delivery_mode":2},"routing_key":"a/~.b","payload":"one","payload_encoding":"string"}`, 200, `{"routed":true}`},
		{asGuest, "POST", "exchanges/%2f/amq.default/publish", `{"properties":[],"routing_key":"q","payload":"/wA=","payload_encoding":"base64"}`, 200, `{"routed":true}`},
		{asGuest, "POST", "exchanges/%2f/x/publish", `{"properties":{},"routing_key":"b","payload":"lost","payload_encoding":"string"}`, 200, `{"routed":false}`},
		{asGuest, "POST", "exchanges/%2f/x/publish", `{"payload":"two"}`, 400, "required"},
		{reader, "POST", "exchanges/%2f/x/publish", `{"properties":{},"routing_key":"b","payload":"","payload_encoding":"string"}`, 401, "write access"},
		{reader, "POST", "queues/%2f/q/get", all, 200, `"message_count":1,"properties":{"headers":{"n":1},"delivery_mode":2},"payload":"one","payload_encoding":"string"},{`},
		{reader, "POST", "queues/%2f/q/get", all, 200, `"payload":"/wA=","payload_encoding":"base64"}]`},
		{reader, "POST", "queues/%2f/q/get", `{"count":1,"encoding":"auto","ackmode":"ack_requeue_false","truncate":2}`, 200, `"payload_bytes":3,"redelivered":true,"exchange":"x"`},
		{reader, "POST", "queues/%2f/q/get", `{"count":1,"encoding":"auto"}`, 400, "ackmode"},
		{asGuest, "DELETE", "queues/%2f/q?if-empty=true", ``, 400, "queue 'q' in vhost '/' not empty"},
		{asGuest, "DELETE", "queues/%2f/q/contents", ``, 204, ""},
		{asGuest, "POST", "queues/%2f/q/get", all, 200, "[]"},
		{asGuest, "DELETE", "exchanges/%2f/x?if-unused=true", ``, 400, "in use"},
		{asGuest, "DELETE", "bindings/%2f/e/x/q/q/a%252F%257E.%252A", ``, 204, ""},
		{asGuest, "GET", "bindings/%2f/e/x/q/q", ``, 200, "[]"},
		{asGuest, "DELETE", "exchanges/%2f/x", ``, 204, ""},
		{asGuest, "DELETE", "exchanges/%2f/x", ``, 404, ""},
		{asGuest, "DELETE", "exchanges/%2f/amq.direct", ``, 401, "amq.direct"},
		{asGuest, "DELETE", "queues/%2f/q", ``, 204, ""},
		{asGuest, "DELETE", "queues/%2f/q", ``, 404, ""},
	} {
		if got := order(t, b, c.as, c.method, c.path, c.body, c.code); !strings.Contains(got, c.answer) {
			t.Errorf("%s %s %s: %s, want %s", c.method, c.path, c.body, got, c.answer)
		}
	}
}

func TestAVhostIsAlive(t *testing.T) {
	b, _ := startBroker(t, overHTTP)
	for range 2 {
		if got := order(t, b, asGuest, "GET", "aliveness-test/%2f", "", 200); got != `{"status":"ok"}` {
			t.Errorf("the aliveness test answered %s, want status ok", got)
		}
	}
	emptied(t, b, "aliveness-test")
}

func TestAVhostThatConfirmsNothingIsNotAlive(t *testing.T) {
	c := startCluster(t, 3, overHTTP, func(c *Config) { c.PublishTimeout, c.AckQuorum = 300*time.Millisecond, "all" })
	leader := c.leader(firstGroup)
	order(t, c.brokers[leader], asGuest, "GET", "aliveness-test/%2f", "", 200)
	c.stop(c.others(leader)[1])
	if got := order(t, c.brokers[leader], asGuest, "GET", "aliveness-test/%2f", "", 503); !strings.Contains(got, "not confirmed") {
		t.Errorf("the aliveness test answered %s, want 'not confirmed'", got)
	}
}

func TestLargeHeadersBoundWhatIsGotOverHTTP(t *testing.T) {
	b, _ := startBroker(t, overHTTP)
	order(t, b, asGuest, "PUT", "queues/%2f/q", "{}", 201)
	const large, n = 100_000, 50
	message := fmt.Sprintf(`{"properties":{"headers":{"h":"%0*d"}},"routing_key":"q","payload":"","payload_encoding":"string"}`, large, 0)
	for range n {
		order(t, b, asGuest, "POST", "exchanges/%2f/amq.default/publish", message, 200)
	}
	got := order(t, b, asGuest, "POST", "queues/%2f/q/get", fmt.Sprintf(`{"count":%d,"encoding":"auto","ackmode":"ack_requeue_true"}`, n), 200)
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

// A parameter that is only stored, limits, and a topic permission.
const (
	shovel          = `{"value":{"src-uri":"amqp://","src-queue":"orders"},"vhost":"shop","component":"shovel","name":"away"}`
	shopLimits      = `{"value":{"max-queues":1},"vhost":"shop","component":"vhost-limits","name":"limits"}`
	globalParameter = `{"name":"internal_cluster_id","value":"rabbitmq-cluster-id-x"}`
	eventsTopics    = `{"user":"guest","vhost":"shop","exchange":"events","write":"^order\\.","read":""}`
	guestLimits     = `"limits":{"max-channels":1000}`
)

// rabbitDefinitions returns a RabbitMQ export with policies, parameters and a changed password for
// guest.
func rabbitDefinitions(policies, parameters string) string {
	return `{"rabbit_version":"3.10.8","rabbitmq_version":"3.10.8","product_name":"RabbitMQ","product_version":"3.10.8",
"users":[{"name":"guest","password_hash":"tYtYTgJq5nxlHzUmN1FXSbvBVMF+a65Rp8D+cqoRXXGiA57B","hashing_algorithm":"rabbit_password_hashing_sha256","tags":["administrator"],` + guestLimits + `}],
"vhosts":[{"name":"/"},{"name":"shop"}],"permissions":[` + guestPermission + `],"topic_permissions":[` + eventsTopics + `],"parameters":[` + parameters + `],
"global_parameters":[` + globalParameter + `],"policies":[` + policies + `],
"queues":[` + ordersQueue + `],"exchanges":[` + eventsExchange + `],"bindings":[` + eventsToOrders + `]}`
}

func TestDefinitionsAreImportedAndExported(t *testing.T) {
	b, _ := startBroker(t, overHTTP)
	for _, refused := range []struct{ policies, parameters, want string }{
		{`{"vhost":"/","name":"ha"}`, "", "policies[0] 'ha' in '/': [{key_missing,pattern},{key_missing,definition}]"},
		{"", `{"vhost":"/","component":"vhost-limits","name":"limits","value":{"max-foo":1}}`, "parameters[0] 'limits' in '/': Validation failed"},
		{"", `{"vhost":"none","component":"shovel","name":"s","value":{}}`, "parameters[0] 's' in 'none': no_such_vhost: none"},
	} {
		if got := order(t, b, asGuest, "POST", "definitions", rabbitDefinitions(refused.policies, refused.parameters), 400); !strings.Contains(got, refused.want) {
			t.Errorf("the import answered %s, want %s", got, refused.want)
		}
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
		got := order(t, b, asGuest, "POST", "definitions", `{"policies":[{"vhost":"/","name":"cap","pattern":"x","definition":{"max-length":1}}],`+text+`}`, 400)
		if !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", text, got, want)
		}
	}
	order(t, b, asGuest, "GET", "vhosts/shop", "", 404)
	order(t, b, asGuest, "GET", "policies/%2f/cap", "", 404)
	order(t, b, asGuest, "POST", "definitions", rabbitDefinitions(shortPolicy, strings.Join([]string{operatorPolicy, shovel, shopLimits}, ",")), 204)
	const guest = "guest:p"
	order(t, b, asGuest, "GET", "whoami", "", 401)
	exported := order(t, b, guest, "GET", "definitions", "", 200)
	for _, want := range []string{ordersQueue, eventsExchange, eventsToOrders, guestPermission, shortPolicy, operatorPolicy, shovel, shopLimits, globalParameter, eventsTopics, guestLimits} {
		if !strings.Contains(exported, want) {
			t.Errorf("%s is not in %s", want, exported)
		}
	}
	// Import again, and then into another vhost that no object names.
	order(t, b, guest, "POST", "definitions", exported, 204)
	order(t, b, guest, "PUT", "vhosts/copy", "", 201)
	shop := order(t, b, guest, "GET", "definitions/shop", "", 200)
	order(t, b, guest, "POST", "definitions/copy", shop, 204)
	order(t, b, guest, "POST", "definitions/copy", shop, 204)
	if got := order(t, b, guest, "GET", "definitions/copy", "", 200); got != shop {
		t.Errorf("the copy's definitions are %s, want %s", got, shop)
	}
	// An import raises limits before it creates queues. No limit locks out an administrator.
	order(t, b, guest, "PUT", "vhost-limits/copy/max-connections", `{"value":0}`, 204)
	larger := strings.Replace(strings.Replace(shop, `"queues":[`, `"queues":[{"name":"more","durable":true},`, 1), `"max-queues":1`, `"max-queues":2`, 1)
	order(t, b, guest, "POST", "definitions/copy", larger, 204)
	order(t, b, guest, "GET", "queues/copy/more", "", 200)
	order(t, b, guest, "PUT", "queues/copy/third", `{"durable":true}`, 400)
}

func TestEachBrokerAnswersForTheCluster(t *testing.T) {
	c := startCluster(t, 3, overHTTP)
	names := c.others()
	for i, name := range names {
		ch := openChannel(t, dial(t, c.address(name)))
		queue := fmt.Sprintf("q%d", i)
		if _, err := ch.QueueDeclare(queue, true, false, false, false, nil); err != nil {
			t.Fatal(err)
		}
		if _, err := ch.Consume("q0", "of "+name, true, false, false, false, nil); err != nil {
			t.Fatal(err)
		}
		publishSafely(t, ch, queue, []byte("m"))
	}
	at := c.brokers[names[2]]
	var connections []struct{ Name, Node string }
	var overview struct {
		Brokers []string
		Totals  struct{ Connections, Channels, Consumers int } `json:"object_totals"`
		Stats   struct{ Publish int }                          `json:"message_stats"`
	}
	read := func(path string, v any) {
		t.Helper()
		if err := json.Unmarshal([]byte(order(t, at, asGuest, "GET", path, "", 200)), v); err != nil {
			t.Fatal(err)
		}
	}
	c.eventually("all brokers can be asked", func() bool {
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
	if read("connections?own=true", &own); len(own) != 1 || own[0].Node != names[2] {
		t.Errorf("own=true lists %+v, want only this broker's connection", own)
	}
	var page struct{ Items []struct{ Node string } }
	if read("channels?page=1&page_size=2&sort=node&sort_reverse=true", &page); len(page.Items) != 2 || page.Items[0].Node != names[2] {
		t.Errorf("the page is %+v, want 2 channels in reverse order of brokers", page)
	}
	var queue struct {
		Details []struct {
			Tag string `json:"consumer_tag"`
		} `json:"consumer_details"`
	}
	if read("queues/%2f/q0", &queue); len(queue.Details) != 3 {
		t.Errorf("the queue is %+v, want details of 3 consumers", queue)
	}
	if node := order(t, at, asGuest, "GET", "nodes/"+names[0], "", 200); !strings.Contains(node, `"goroutines"`) {
		t.Errorf("the other node is %s, want it to include goroutines", node)
	}
	for _, one := range connections {
		path := "connections/" + url.PathEscape(one.Name)
		order(t, at, asGuest, "GET", path, "", 200)
		order(t, at, asGuest, "DELETE", path, "", 204)
	}
	order(t, at, asGuest, "GET", "connections/none", "", 404)
	c.eventually("they are closed", func() bool {
		read("connections", &connections)
		return len(connections) == 0
	})
}

func TestAProtectedVhostStays(t *testing.T) {
	b, _ := startBroker(t, overHTTP)
	order(t, b, asGuest, "PUT", "vhosts/kept", "", 201)
	for range 2 {
		order(t, b, asGuest, "POST", "vhosts/kept/deletion/protection", "", 204)
	}
	if got := order(t, b, asGuest, "DELETE", "vhosts/kept", "", 412); !strings.Contains(got, "protected from deletion") {
		t.Errorf("the delete answered %s, want 'protected from deletion'", got)
	}
	if got := order(t, b, asGuest, "GET", "vhosts/kept", "", 200); !strings.Contains(got, `"protected_from_deletion":true`) {
		t.Errorf("the vhost is %s, want protected_from_deletion", got)
	}
	for range 2 {
		order(t, b, asGuest, "DELETE", "vhosts/kept/deletion/protection", "", 204)
	}
	order(t, b, asGuest, "DELETE", "vhosts/kept", "", 204)
	order(t, b, asGuest, "POST", "vhosts/none/deletion/protection", "", 404)
}

// Other brokers send requests as soon as there is a link, even to a broker that is still starting.
func TestAStartingBrokerIsAskedForQueues(t *testing.T) {
	b, address := startBroker(t, overHTTP)
	if _, err := openChannel(t, dial(t, address)).QueueDeclare("mine", false, false, true, false, nil); err != nil {
		t.Fatal(err)
	}
	config := b.managementConfig()
	config.IsReady = func() bool { return false }
	source := management.New(config)
	source.Open(b.components())
	starting := admin.Source(source)
	q, consumers, err := starting.Queue("/", "mine")
	if err != nil || !q.Exclusive || len(consumers) > 0 || len(starting.Queues()) != 1 {
		t.Errorf("got the queue %+v, %v; want one exclusive queue without consumers", q, err)
	}
}
