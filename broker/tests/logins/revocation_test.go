package logins

import (
	"context"
	"errors"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	azure "github.com/Azure/go-amqp"
	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/stomptest"
	"github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	tl "github.com/mirrormq/mirrormq/internal/testsupport/testlogin"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	"github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// startWithUser starts a broker with all protocols, and with the user u, who may do everything.
func startWithUser(t *testing.T) (*broker.Broker, bt.Client) {
	t.Helper()
	b, _ := bt.StartBroker(t, with(nil), func(c *broker.Config) {
		c.MQTT, c.STOMP, c.Stream = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	})
	bt.AddUser(t, b, ".*", ".*", ".*")
	return b, bt.NewClient(t, b)
}

// allowTopics lets u read only the topics that match the pattern.
func allowTopics(t *testing.T, b *broker.Broker, pattern string) {
	t.Helper()
	body := `{"exchange":"amq.topic","write":".*","read":"` + pattern + `"}`
	bt.Request(t, b, bt.Guest, "PUT", "topic-permissions/%2f/u", body, 201, 204)
}

// subscribe starts a consumer whose tag is its queue's name.
func subscribe(t *testing.T, ch *amqp091.Channel, queue string) <-chan amqp091.Delivery {
	t.Helper()
	deliveries, err := ch.Consume(queue, queue, false, false, false, false, nil)
	bt.Must(t, err)
	return deliveries
}

func expectCancel(t *testing.T, cancels <-chan string, want string) {
	t.Helper()
	select {
	case tag := <-cancels:
		if tag != want {
			t.Fatalf("got a cancel for %q, want one for %q", tag, want)
		}
	case <-time.After(bt.Timeout):
		t.Fatalf("the consumer %q still runs, want it cancelled", want)
	}
}

func TestARevocationCancelsTheConsumersOfAllBrokersAndLosesNothing(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 3, with(nil))
	b1 := c.Brokers["b1"]
	bt.AddUser(t, b1, ".*", ".*", ".*")
	guest := bt.NewClient(t, b1)
	channels, cancels := map[string]*amqp091.Channel{}, map[string]chan string{}
	kept := map[string]<-chan amqp091.Delivery{}
	for name, b := range c.Brokers {
		guest.Declare(name, amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": 0})
		guest.Declare("kept-"+name, nil)
		guest.PublishConfirmed(name, bt.Texts("held")...)
		ch := bt.OpenChannel(t, connect(t, b, "u", "u"))
		channels[name], cancels[name] = ch, ch.NotifyCancel(make(chan string, 2))
		bt.ExpectNext(t, subscribe(t, ch, name), "held")
		kept[name] = subscribe(t, ch, "kept-"+name)
	}

	bt.AddUser(t, b1, ".*", ".*", "^kept")
	for name, ch := range channels {
		expectCancel(t, cancels[name], name)
		bt.Must(t, ch.Ack(1, false)) // It comes too late, and is no error.
		wait.For(t, "the unacked message to return", func() bool { return bt.Queue(t, b1, name).Ready == 1 })
		guest.PublishConfirmed(name, bt.Texts("new")...)
		others := guest.Subscribe(name)
		bt.ExpectNext(t, others, "held")
		bt.ExpectNext(t, others, "new")
		guest.PublishConfirmed("kept-"+name, bt.Texts("allowed")...)
		bt.ExpectNext(t, kept[name], "allowed")
	}

	bt.Request(t, b1, bt.Guest, "DELETE", "permissions/%2f/u", "", 204)
	for name := range channels {
		expectCancel(t, cancels[name], "kept-"+name)
	}
}

func TestARevokedTopicCancelsTheConsumerOfAnExclusiveQueue(t *testing.T) {
	t.Parallel()
	b, guest := startWithUser(t)
	ch := bt.OpenChannel(t, connect(t, b, "u", "u"))
	cancels := ch.NotifyCancel(make(chan string, 2))
	_, err := ch.QueueDeclare("own", false, false, true, false, nil)
	bt.Must(t, errors.Join(err, ch.QueueBind("own", "secret", "amq.topic", false, nil)))
	guest.Declare("prepared", nil)
	guest.Bind("prepared", "secret", "amq.topic")
	prepared := subscribe(t, ch, "prepared")
	subscribe(t, ch, "own")

	allowTopics(t, b, "^open")
	expectCancel(t, cancels, "own")
	guest.Send("amq.topic", "secret", amqp091.Publishing{Body: []byte("m")})
	bt.ExpectNext(t, prepared, "m") // Another user has made that binding.
	_, err = ch.Consume("own", "", false, false, false, false, nil)
	expectCode(t, err, 403, "access to topic 'secret'")
}

func TestARevocationDetachesOnlyItsLinkOfAMQP10(t *testing.T) {
	t.Parallel()
	b, guest := startWithUser(t)
	guest.Declare("lost", nil)
	guest.Declare("kept", nil)
	guest.PublishConfirmed("lost", bt.Texts("held")...)
	ctx, cancel := context.WithTimeout(t.Context(), bt.Timeout)
	defer cancel()
	c, err := azure.Dial(ctx, "amqp://"+b.AMQPAddr().String(), &azure.ConnOptions{SASLType: azure.SASLTypePlain("u", "u")})
	bt.Must(t, err)
	defer c.Close()
	session := bt.ValueOf[*azure.Session](t)(c.NewSession(ctx, nil))
	receiver, message := bt.ValueOf[*azure.Receiver](t), bt.ValueOf[*azure.Message](t)
	lost, kept := receiver(session.NewReceiver(ctx, "/queues/lost", nil)), receiver(session.NewReceiver(ctx, "/queues/kept", nil))
	message(lost.Receive(ctx, nil))

	bt.AddUser(t, b, ".*", ".*", "^kept")
	if _, err = lost.Receive(ctx, nil); err == nil || !strings.Contains(err.Error(), "unauthorized-access") {
		t.Fatalf("got %v, want amqp:unauthorized-access", err)
	}
	bt.ExpectNext(t, guest.Subscribe("lost"), "held")
	guest.PublishConfirmed("kept", bt.Texts("allowed")...)
	message(kept.Receive(ctx, nil))
}

func TestARevocationEndsASubscriptionOfSTOMP(t *testing.T) {
	t.Parallel()
	b, guest := startWithUser(t)
	c := stomptest.Dial(t, b.Addr("stomp").String()).Login("login:u passcode:u")
	c.Do("SUBSCRIBE id:q destination:/queue/q ack:client")
	c.Do("SUBSCRIBE id:t destination:/topic/secret durable:true auto-delete:false")
	guest.PublishConfirmed("q", bt.Texts("held")...)
	c.Expect("MESSAGE", "held")

	allowTopics(t, b, "^open")
	c.Expect("ERROR subscription:t message:access_refused")
	bt.AddUser(t, b, ".*", ".*", "")
	c.Expect("ERROR subscription:q message:access_refused")
	bt.ExpectNext(t, guest.Subscribe("q"), "held")
}

func TestARevocationDisconnectsASubscriberOfMQTT(t *testing.T) {
	t.Parallel()
	const notAuthorized, resumes = "0x87", "user=u password=u client=d session-expiry=600"
	b, guest := startWithUser(t)
	dial := func() *mqtttest.Client { return mqtttest.Dial(t, b.Addr("mqtt").String(), 5) }
	clean := dial().Connect("user=u password=u clean=1").Subscribe("secret:0")
	allowed := dial().Connect("user=u password=u clean=1").Subscribe("open:0")
	persistent := dial().Connect(resumes).Subscribe("secret:1")

	allowTopics(t, b, "^open")
	clean.ExpectClosed(notAuthorized)
	persistent.ExpectClosed(notAuthorized)
	publisher := dial().Connect("clean=1")
	publisher.Publish("qos=1 topic=secret payload=waits")
	guest.Send("amq.topic", "open", amqp091.Publishing{Body: []byte("m")})
	allowed.Receive("payload=m")
	refused := dial()
	refused.Send("CONNECT " + resumes)
	refused.Expect("CONNACK reason=" + notAuthorized)

	allowTopics(t, b, ".*")
	dial().Connect(resumes, "present=1").Receive("payload=waits")
	bt.Request(t, b, bt.Guest, "DELETE", "permissions/%2f/u", "", 204)
	allowed.ExpectClosed(notAuthorized)
}

func TestARevocationEndsTheReadersOfAStream(t *testing.T) {
	t.Parallel()
	b, guest := startWithUser(t)
	guest.Declare("s", amqp091.Table{"x-queue-type": "stream"})
	c := streamtest.Open(t, b.Addr("stream").String(), "u", "u")
	c.Subscribe(1, "s", streamtest.At(0), "")
	ch := bt.OpenChannel(t, connect(t, b, "u", "u"))
	cancels := ch.NotifyCancel(make(chan string, 1))
	bt.Must(t, ch.Qos(10, 0, false))
	subscribe(t, ch, "s")

	bt.AddUser(t, b, ".*", ".*", "")
	c.ExpectFields(streamproto.MetadataUpdate, streamproto.StreamUnavailable, "s")
	expectCancel(t, cancels, "s")
}

func TestAConsumerOutlastsItsBackendsOutageButNotARevocation(t *testing.T) {
	t.Parallel()
	service := tl.NewService(t, tl.Shop)
	b, _ := bt.StartBroker(t, with(tl.With(service.Settings(), "auth_cache.cache_ttl", "0")))
	guest := bt.NewClient(t, b)
	guest.Declare("shop-1", nil)
	ch := bt.OpenChannel(t, connect(t, b, "shop", "secret"))
	cancels := ch.NotifyCancel(make(chan string, 1))
	deliveries := subscribe(t, ch, "shop-1")

	var unanswered atomic.Int32
	service.Set(func(kind string, _ url.Values) string {
		if kind == "resource" {
			unanswered.Add(1)
		}
		return ""
	})
	wait.For(t, "two checks of the consumer's right", func() bool { return unanswered.Load() >= 2 })
	guest.PublishConfirmed("shop-1", bt.Texts("m")...)
	bt.ExpectNext(t, deliveries, "m")
	service.Set(refusing("resource", "deny"))
	expectCancel(t, cancels, "shop-1")
}

func TestANarrowerTokenLeavesTheChannelsOtherConsumers(t *testing.T) {
	t.Parallel()
	issuer := tl.NewIssuer(t, "k")
	b, _ := bt.StartBroker(t, with(issuer.Settings()))
	c := connect(t, b, "", issuer.Token("app", everything))
	bt.Must(t, errors.Join(declare(t, c, "kept"), declare(t, c, "lost")))
	ch := bt.OpenChannel(t, c)
	cancels := ch.NotifyCancel(make(chan string, 1))
	kept := subscribe(t, ch, "kept")
	subscribe(t, ch, "lost")

	bt.Must(t, c.UpdateSecret(issuer.Token("app", "read:*/kept write:*/*"), ""))
	expectCancel(t, cancels, "lost")
	bt.Must(t, publish(t, c, "", "kept"))
	bt.Next(t, kept)
}
