package migration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func sessionQueue(client string) string { return "mqtt-subscription-" + client + "qos1" }

func sessionPath(client string) string { return "queues/%2f/" + sessionQueue(client) }

func bindingPath(client, key string) string {
	return "bindings/%2f/e/amq.topic/q/" + sessionQueue(client) + "/" + key
}

// startWithSessions starts a migration. The old broker has a session for each client, with a subscription
// to "a" and a waiting message.
func startWithSessions(t *testing.T, clients ...string) (*sides, bt.Client) {
	s := startSides(t, func(c *broker.Config) { c.MQTT = "127.0.0.1:0" })
	old := bt.NewClient(t, s.old)
	for _, client := range clients {
		old.Declare(sessionQueue(client), nil)
		old.Bind(sessionQueue(client), "a", "amq.topic")
	}
	old.ExpectConfirms("amq.topic", "a", "waiting", true)
	s.start()
	return s, old
}

func (s *sides) device(fields string) *mqtttest.Client {
	return mqtttest.Dial(s.t, s.here.Addr("mqtt").String(), 5).Connect(fields)
}

func TestATwinGoesWithItsSession(t *testing.T) {
	t.Parallel()
	s, old := startWithSessions(t, "wiped", "by-hand")
	bt.Request(t, s.here, bt.Guest, "DELETE", sessionPath("by-hand"), "", 204)
	short := s.device("client=short session-expiry=1").Subscribe("a:1")
	member := s.device("clean=1").Subscribe("$share/g/a:1")
	awaitOldQueues := func(want int) {
		wait.Until(t, "the twins", func() error {
			var names []string
			for _, q := range bt.Get[[]apitypes.Queue](t, s.old, "queues") {
				if strings.HasPrefix(q.Name, "mqtt-subscription-") {
					names = append(names, q.Name)
				}
			}
			if len(names) != want {
				return fmt.Errorf("the old broker has %q, want %d queues", names, want)
			}
			return nil
		})
	}
	awaitOldQueues(4)
	s.device("clean=1 client=wiped").Disconnect()
	short.Disconnect()
	member.Disconnect()
	awaitOldQueues(1)
	old.ExpectReady(sessionQueue("by-hand"), 1)
}

func TestACleanStartGetsNothingOfTheFormerSession(t *testing.T) {
	t.Parallel()
	s, old := startWithSessions(t, "fresh")
	device := s.device("clean=1 client=fresh session-expiry=600").Subscribe("b:1")
	awaitDefinition(t, s.old, bindingPath("fresh", "b"), 200)
	old.ExpectConfirms("amq.topic", "a", "unwanted", true)
	old.ExpectConfirms("amq.topic", "b", "wanted", true)
	device.Receive("payload=wanted")
	expectDefinitions(t, s.here, map[string]string{bindingPath("fresh", "a"): ""})
}

func TestATwinStaysWhileItsDeviceIsAtTheOldBroker(t *testing.T) {
	t.Parallel()
	s, old := startWithSessions(t, "both")
	deliveries := old.Subscribe(sessionQueue("both"))
	bt.ExpectNext(t, deliveries, "waiting")
	s.device("clean=1 client=both").Disconnect()
	awaitDefinition(t, s.here, bindingPath("both", "a"), 200)
	bt.NewClient(t, s.here).ExpectConfirms("amq.topic", "a", "later", true)
	bt.ExpectNext(t, deliveries, "later")
}

// The device may have been at the old broker meanwhile.
func TestALongExpiryKeepsTheQueuesOnBothSides(t *testing.T) {
	t.Parallel()
	s, _ := startWithSessions(t)
	s.device("client=away session-expiry=11").Subscribe("a:1").Disconnect()
	witness := s.device("clean=1").Subscribe("will:0")
	late := s.device("client=late session-expiry=12 will-topic=will will-payload=gone will-delay=12")
	late.Send("DISCONNECT reason=4")
	if _, err := witness.Read(time.Minute); err != nil {
		t.Fatalf("want the will that follows the expiry: %v", err)
	}
	for _, b := range []*broker.Broker{s.here, s.old} {
		expectDefinitions(t, b, map[string]string{bindingPath("away", "a"): "amq.topic"})
	}
}

func TestACleanSessionHearsTheOldBroker(t *testing.T) {
	t.Parallel()
	s, old := startWithSessions(t)
	device := s.device("clean=1").Subscribe("news:0")
	wait.For(t, "a message from the old broker", func() bool {
		old.Send("amq.topic", "news", amqp091.Publishing{})
		_, err := device.Read(50 * time.Millisecond)
		return err == nil
	})
}
