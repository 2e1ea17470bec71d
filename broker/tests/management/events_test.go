package management

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	amqp10 "github.com/Azure/go-amqp"
	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/stomptest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func withEvents(c *broker.Config) { c.EventExchange = true }

// bindEvents declares the queue "events".
func bindEvents(c bt.Client, arguments amqp091.Table, keys ...string) {
	c.Declare("events", arguments)
	for _, key := range keys {
		c.Bind("events", key, "amq.rabbitmq.event")
	}
}

// expectEvent takes the next event, and checks its key and one header.
func expectEvent(t *testing.T, events <-chan amqp091.Delivery, key, header string, want any) {
	t.Helper()
	if d := bt.Next(t, events); d.RoutingKey != key || d.Headers[header] != want {
		t.Fatalf("got %s %v, want %s with %s=%v", d.RoutingKey, d.Headers, key, header, want)
	}
}

// expectHistory waits for the given events, oldest first.
func expectHistory(t *testing.T, b *broker.Broker, as, query string, want ...string) {
	t.Helper()
	wait.Until(t, "the history for "+query, func() error {
		var got []string
		for _, e := range slices.Backward(bt.Decode[apitypes.Events](t, bt.Request(t, b, as, "GET", "events?"+query, "", 200)).Items) {
			host, _, _ := strings.Cut(e.Address, ":")
			got = append(got, strings.Join(strings.Fields(fmt.Sprintln(e.Kind, e.Name, e.User, host, e.Via, e.Details)), " "))
		}
		if !slices.Equal(got, want) {
			return fmt.Errorf("got %q, want %q", got, want)
		}
		return nil
	})
}

func TestAClusterReportsAChangeOnceAndRemembersIt(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 3, withEvents)
	c.Eventually("the format level of the history", func() bool {
		code, _ := bt.Try(t, c.Brokers["b3"], bt.Guest, "GET", "events", "")
		return code == 200
	})
	bindEvents(bt.NewClient(t, c.Brokers["b1"]), nil, "queue.deleted", "user.created")
	client := bt.NewClient(t, c.Brokers["b3"])
	client.Declare("orders", nil)
	client.PublishRange("orders", 0, 2)
	bt.ValueOf[int](t)(client.QueuePurge("orders", false))
	bt.ValueOf[int](t)(client.QueueDelete("orders", false, false, false))
	c.Stop("b3")
	c.Stop("b1", "b2")
	c.Start("b1", "b2")
	const by = " orders guest 127.0.0.1 AMQP 0-9-1 "
	expectHistory(t, c.Brokers["b2"], bt.Guest, "search=orders+b3",
		"queue.created"+by+"type=classic", "queue.purged"+by+"messages=2", "queue.deleted"+by+"type=classic")
	events := bt.NewClient(t, c.Brokers["b1"]).Subscribe("events")
	bt.Request(t, c.Brokers["b2"], bt.Guest, "PUT", "users/last", `{"tags":""}`, 201)
	expectEvent(t, events, "queue.deleted", "user_who_performed_action", "guest")
	expectEvent(t, events, "user.created", "name", "last")
}

func TestTheHistoryShowsWhatTheViewerMaySee(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	request := func(method, path, body string) { bt.Request(t, b, bt.Guest, method, path, body, 201, 204) }
	bt.Request(t, b, bt.Guest, "GET", "exchanges/%2f/amq.rabbitmq.event", "", 404)
	bt.Request(t, b, bt.Guest, "GET", "events?after=-1", "", 400)
	c.Declare("brief", bt.ExpiresAfter(50))
	expectHistory(t, b, bt.Guest, "search=DELETED+brief", "queue.deleted brief expiry type=classic x-expires=50")

	request("PUT", "users/ann", `{"password":"ann","tags":"management"}`)
	request("PUT", "vhosts/eu", "")
	request("PUT", "queues/eu/former", `{"durable":true}`)
	request("DELETE", "vhosts/eu", "")
	request("PUT", "vhosts/eu", "")
	request("PUT", "permissions/eu/ann", bt.AllPermissions)
	request("PUT", "queues/eu/q", `{"durable":true}`)
	request("DELETE", "connections/username/ann", "")
	bt.Request(t, b, "ann:ann", "DELETE", "queues/eu/q", "", 204)
	expectHistory(t, b, "ann:ann", "", "queue.created q HTTP type=classic", "queue.deleted q ann 127.0.0.1 HTTP type=classic")
	expectHistory(t, b, "ann:ann", "search=guest")
	const by = " ann guest 127.0.0.1 HTTP"
	expectHistory(t, b, bt.Guest, "search=ann&user=guest", "user.created"+by, "user.tags.set"+by+` tags="management"`,
		"permission.created"+by+` configure=".*" write=".*" read=".*"`, "connections.closed"+by+` reason="Closed via management plugin"`)
}

func TestEventsHistoryAndLogHaveTheRightsButNoSecret(t *testing.T) {
	t.Parallel()
	log := bt.ValueOf[*os.File](t)(os.Create(filepath.Join(t.TempDir(), "log")))
	t.Cleanup(func() { _ = log.Close() })
	b, address := bt.StartBroker(t, withEvents, func(c *broker.Config) { c.Logger = slog.New(slog.NewTextHandler(log, nil)) })
	c := bt.NewClient(t, b)
	bindEvents(c, nil, "#")
	put := func(path, body string) { bt.Request(t, b, bt.Guest, "PUT", path, body, 201) }
	put("users/ann", `{"password":"s3cret","tags":"monitoring"}`)
	put("global-parameters/key", `{"value":"s3cret"}`)
	put("parameters/federation-upstream/%2f/u", `{"value":{"uri":"amqp://ann:s3cret@`+address+`"}}`)
	if _, err := amqp091.Dial("amqp://guest:s3cret@" + address); err == nil {
		t.Fatal("a wrong password was accepted")
	}
	put("permissions/%2f/ann", `{"configure":"a","write":"b","read":"c"}`)
	events, all := c.Subscribe("events"), ""
	for !strings.Contains(all, "permission.created") {
		d := bt.Next(t, events)
		all += fmt.Sprintln(d.RoutingKey, d.Headers)
	}
	all += bt.Request(t, b, bt.Guest, "GET", "events", "", 200) + string(bt.ValueOf[[]byte](t)(os.ReadFile(log.Name())))
	for _, want := range []string{"user.authentication.failure", "amqp://***@", "name=ann tags=monitoring by=guest", "vhost=/ configure=a write=b read=c by=guest"} {
		testsupport.ExpectText(t, "the events and the log", all, want)
	}
	if strings.Contains(all, "s3cret") {
		t.Errorf("want no secret in:\n%s", all)
	}
}

func TestClientsOfOtherProtocolsCauseAndReceiveEvents(t *testing.T) {
	t.Parallel()
	b, address := bt.StartBroker(t, withEvents, func(c *broker.Config) { c.MQTT, c.STOMP, c.EventProtocol = "127.0.0.1:0", "127.0.0.1:0", "amqp_1_0" })
	bindEvents(bt.NewClient(t, b), nil, "connection.created")
	conn := bt.ValueOf[*amqp10.Conn](t)(amqp10.Dial(t.Context(), "amqp://guest:guest@"+address, nil))
	defer conn.Close()
	session := bt.ValueOf[*amqp10.Session](t)(conn.NewSession(t.Context(), nil))
	receiver := bt.ValueOf[*amqp10.Receiver](t)(session.NewReceiver(t.Context(), "/queues/events", &amqp10.ReceiverOptions{Credit: 10}))
	stomp := stomptest.Dial(t, b.Addr("stomp").String()).Login()
	stomp.Do("SUBSCRIBE id:1 destination:/exchange/amq.rabbitmq.event/connection.closed")
	mqtttest.Dial(t, b.Addr("mqtt").String(), 5).Connect("client=lamp").Subscribe("t:0").Disconnect()
	stomp.Expect("MESSAGE x-opt-client-id:lamp")
	for want := []any{"{1,0}", "{'STOMP',{1,2}}", "{'MQTT',{5,0}}"}; len(want) > 0; {
		m := bt.ValueOf[*amqp10.Message](t)(receiver.Receive(t.Context(), nil))
		if got := m.Annotations["x-opt-protocol"]; got == want[0] {
			want = want[1:]
		} else if got != "{0,9,1}" { // The first client's event may be routed after the binding.
			t.Fatalf("got the annotations %v, want the protocol %s", m.Annotations, want[0])
		}
	}
}

func TestAnAlarmIsAnEventAndLeavesAGap(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t, withEvents)
	c := bt.NewClient(t, b)
	bindEvents(c, nil, "alarm.*", "user.created")
	events := c.Subscribe("events")
	bt.Request(t, b, bt.Guest, "PUT", "broker/settings", `{"disk_free_limit":{"bytes":1000000000000000}}`, 204)
	expectEvent(t, events, "alarm.set", "source", "disk")
	bt.Request(t, b, bt.Guest, "PUT", "users/unseen", `{"tags":""}`, 201)
	wait.For(t, "the count of the dropped event", func() bool {
		_, metrics := bt.Fetch(t, bt.Guest, "GET", "http://"+b.HTTPAddr().String()+"/metrics", "")
		return strings.Contains(metrics, `mirrormq_observations_dropped_total{kind="event"} 1`)
	})
	bt.Request(t, b, bt.Guest, "PUT", "broker/settings", `{"disk_free_limit":{"bytes":1}}`, 204)
	expectEvent(t, events, "alarm.cleared", "x-mirrormq-dropped", int64(1))
}

func TestTheEventExchangeComesBackWithItsVhost(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t, withEvents, func(c *broker.Config) { c.EventVhost = "audit" })
	bt.Request(t, b, bt.Guest, "DELETE", "vhosts/audit", "", 204)
	bt.Request(t, b, bt.Guest, "PUT", "vhosts/audit", "", 201)
	wait.For(t, "the exchange", func() bool {
		code, _ := bt.Try(t, b, bt.Guest, "GET", "exchanges/audit/amq.rabbitmq.event", "")
		return code == 200
	})
	bt.Request(t, b, bt.Guest, "PUT", "queues/audit/q", `{"durable":true}`, 201)
	bt.Request(t, b, bt.Guest, "POST", "bindings/audit/e/amq.rabbitmq.event/q/q", `{"routing_key":"user.#"}`, 201)
	fresh, _ := bt.StartBroker(t, withEvents, func(c *broker.Config) { c.EventVhost = "audit" })
	bt.RestoreTo(t, fresh, "", bt.BackupOf(t, b, ""), 200)
	bt.ExpectAnswer(t, fresh, bt.Guest, "GET", "queues/audit/q/bindings", "", 200, "user.#")
}
