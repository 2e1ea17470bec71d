package amqp10

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	azure "github.com/Azure/go-amqp"
	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	wire "github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

func TestAnAttachSaysWhetherItDelaysAndIsDurable(t *testing.T) {
	const source, offeredCapabilities, durable = 5, 11, 1
	b, old, _ := start(t)
	old.Declare("s", amqp091.Table{"x-queue-type": "stream"})
	c := dialRaw(t, b)
	for target, want := range map[string]bool{"/queues/q": true, "/exchanges/amq.topic": true, "": true, "/queues/s": false} {
		s := c.begin(0, 100)
		s.write(s.attachFrame(0, false, unsettled, target))
		if got := s.expect(wire.Attach)[offeredCapabilities].Has("DELAYED_DELIVERY"); got != want {
			t.Errorf("%q offers delays: %t, want %t", target, got, want)
		}
		s.expect(wire.Flow)
	}
	// Shovels ask for a durable source that ends with its session.
	for address, want := range map[string]uint32{"/queues/q": 2, "/topic/k": 0, "/exchange/amq.direct/k": 0} {
		s := c.begin(0, 100)
		asked := wire.NewComposite(nil, wire.Source).Text(address).Uint(2).End()
		s.write(s.frame(wire.Attach).Text("link").Uint(0).Bool(true).Null(2).Encoded(asked).EndFrame())
		var answer wire.Fields
		s.expect(wire.Attach)[source].Composite(&answer)
		if got := answer[durable].Or(9); got != want {
			t.Errorf("%s has the durability %d, want %d", address, got, want)
		}
	}
}

func TestADurableSubscriptionToAnExchangeIsRefused(t *testing.T) {
	_, _, c := start(t)
	for _, options := range []azure.ReceiverOptions{{SourceExpiryPolicy: azure.ExpiryPolicyNever}, {SourceExpiryTimeout: 60}} {
		options.SourceDurability = azure.DurabilityUnsettledState
		_, err := c.NewReceiver(c.context(), "/topic/k", &options)
		testsupport.ExpectText(t, "the refusal", fmt.Sprint(err), "bind a durable queue")
		c.receiver("/queues/q", options)
	}
}

func TestALoginThatCannotBeCheckedGetsNoOutcome(t *testing.T) {
	t.Parallel()
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }))
	defer service.Close()
	b, _ := bt.StartBroker(t, func(c *broker.Config) {
		c.Logins = map[string]string{"auth_backends.1": "http", "auth_http.user_path": service.URL}
	})
	_, err := azure.Dial(t.Context(), "amqp://u:u@"+b.AMQPAddr().String(), nil)
	if !errors.Is(err, io.EOF) {
		t.Errorf("got %v, want the end of the socket, after which clients try again", err)
	}
}

func TestASenderToADeletedExchangeGetsNotFound(t *testing.T) {
	_, old, c := start(t)
	old.DeclareExchange("x", "fanout")
	s := c.sender("/exchanges/x")
	bt.Must(t, old.ExchangeDelete("x", false, false))
	expectCondition(t, s.Send(c.context(), message("m"), nil), azure.ErrCondNotFound)
}

func TestARenewalEndsLinksWhoseRightsAreRevoked(t *testing.T) {
	b, _, _ := start(t)
	for _, left := range []struct{ write, read string }{{".*", "^$"}, {"^$", ".*"}} {
		bt.AddUser(t, b, ".*", ".*", ".*")
		c := connect(t, b, azure.ConnOptions{SASLType: azure.SASLTypePlain("u", "u")})
		c.sender("/queues/q")
		r := c.receiver("/queues/q", azure.ReceiverOptions{})
		requests := c.sender("/management")
		c.receiver("/management", azure.ReceiverOptions{Name: requests.LinkName()})
		bt.AddUser(t, b, ".*", left.write, left.read)
		renewal := &azure.Message{Properties: &azure.MessageProperties{Subject: new("PUT"), To: new("/auth/tokens")}, Value: []byte("u")}
		_ = requests.Send(c.context(), renewal, nil) // The client may see the session's end first.
		_, err := r.Receive(c.context(), nil)
		expectCondition(t, err, azure.ErrCondUnauthorizedAccess)
	}
}
