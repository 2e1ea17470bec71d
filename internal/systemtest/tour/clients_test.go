package tour

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	azure "github.com/Azure/go-amqp"
	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/testcluster"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/stomptest"
	"github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	"github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

func TestEachClientSendsAtOneBrokerAndReceivesAtAnother(t *testing.T) {
	c := start(t)
	for _, each := range []struct {
		name string
		play func(t *testing.T, from, to *testcluster.Broker)
	}{
		{"AMQP 0-9-1", playAMQP091},
		{"AMQP 1.0", playAMQP10},
		{"MQTT", playMQTT},
		{"STOMP", playSTOMP},
		{"the stream protocol", playStream},
		{"the SDK", playSDK},
		{"publish and consume", playCommands},
		{"a benchmark", playBenchmark},
	} {
		t.Run(each.name, func(t *testing.T) { each.play(t, c.Brokers[0], c.Brokers[1]) })
	}
}

func playAMQP091(t *testing.T, from, to *testcluster.Broker) {
	publish(t, declare(t, from, "amqp091", nil), "amqp091", "hello")
	take(t, declare(t, to, "amqp091", nil), "amqp091", "hello")
}

func playAMQP10(t *testing.T, from, to *testcluster.Broker) {
	ctx := patiently(t)
	open := func(b *testcluster.Broker) *azure.Session {
		declare(t, b, "amqp10", nil)
		conn, err := azure.Dial(ctx, b.URL(), &azure.ConnOptions{SASLType: azure.SASLTypePlain("guest", "guest")})
		testsupport.Must(t, err)
		t.Cleanup(func() { testsupport.Must(t, conn.Close()) })
		session, err := conn.NewSession(ctx, nil)
		testsupport.Must(t, err)
		return session
	}
	sender, err := open(from).NewSender(ctx, "/queues/amqp10", nil)
	testsupport.Must(t, err)
	testsupport.Must(t, sender.Send(ctx, azure.NewMessage([]byte("hello")), nil))
	receiver, err := open(to).NewReceiver(ctx, "/queues/amqp10", nil)
	testsupport.Must(t, err)
	message, err := receiver.Receive(ctx, nil)
	testsupport.Must(t, err)
	expect(t, string(message.GetData()), "hello")
	testsupport.Must(t, receiver.AcceptMessage(ctx, message))
}

func playMQTT(t *testing.T, from, to *testcluster.Broker) {
	subscriber := connectMQTT(t, to).Subscribe("sensors/+:1")
	connectMQTT(t, from).Publish("topic=sensors/door qos=1 payload=open")
	subscriber.Receive("topic=sensors/door qos=1 payload=open")
}

// connectMQTT tries again until the new brokers have agreed on a format level, which MQTT needs.
func connectMQTT(t *testing.T, b *testcluster.Broker) (c *mqtttest.Client) {
	wait.Until(t, b.Name+" to accept MQTT", func() error {
		c = mqtttest.Dial(t, b.MQTT, 5)
		c.Send("CONNECT clean=1")
		if answer, err := c.Read(wait.Patience); err != nil || answer.Number("reason") != 0 {
			return fmt.Errorf("got %v and the error %v", answer, err)
		}
		return nil
	})
	return c
}

func playSTOMP(t *testing.T, from, to *testcluster.Broker) {
	stomptest.Dial(t, from.STOMP).Login().Do("SEND destination:/queue/stomp", "hello")
	subscriber := stomptest.Dial(t, to.STOMP).Login()
	subscriber.Send("SUBSCRIBE id:1 destination:/queue/stomp")
	subscriber.Expect("MESSAGE", "hello")
}

func playStream(t *testing.T, from, to *testcluster.Broker) {
	const id = uint8(1)
	open := func(b *testcluster.Broker) *streamtest.Client {
		declare(t, b, "events", amqp091.Table{"x-queue-type": "stream"})
		return streamtest.Open(t, b.Stream, "guest", "guest")
	}
	writer := open(from)
	writer.Call(streamproto.OK, streamproto.DeclarePublisher, id, "", "events")
	writer.Publish(id, 1, "hello")
	reader := open(to)
	reader.Subscribe(id, "events", streamtest.At(0), "")
	reader.ExpectChunk(id, "0:hello")
}

func playSDK(t *testing.T, from, to *testcluster.Broker) {
	ctx := patiently(t)
	dial := func(b *testcluster.Broker) *client.Client {
		c, err := client.Dial(ctx, b.URL(), client.Config{})
		testsupport.Must(t, err)
		t.Cleanup(func() { testsupport.Must(t, c.Close(context.Background())) })
		testsupport.Must(t, c.Declare(ctx, client.Queue{Name: "sdk"}))
		return c
	}
	producer, err := dial(from).NewProducer(ctx, client.ProducerConfig{})
	testsupport.Must(t, err)
	testsupport.Must(t, producer.Publish(ctx, client.Message{RoutingKey: "sdk", Body: []byte("hello")}))
	var bodies string
	testsupport.Must(t, dial(to).Consume(ctx, "sdk", client.ConsumerConfig{UntilEmpty: true}, func(_ context.Context, d *client.Delivery) error {
		bodies += string(d.Body)
		return nil
	}))
	expect(t, bodies, "hello")
}

func playCommands(t *testing.T, from, to *testcluster.Broker) {
	mirrormq(t, "first\nsecond\n", "publish", "--url", from.URL(), "--declare", "lines")
	expect(t, mirrormq(t, "", "consume", "--url", to.URL(), "lines"), "first\nsecond\n")
	expect(t, mirrormq(t, "", "consume", "--url", from.URL(), "lines"), "")
}

// playBenchmark relies on the command's own check: it fails unless each message arrives once, in order and intact.
func playBenchmark(t *testing.T, from, to *testcluster.Broker) {
	report := mirrormq(t, "", "bench", "run", "--url", from.URL()+","+to.URL(), "--rate", "2000", "--warm-up", "0s", "--duration", "1s")
	testsupport.ExpectText(t, "the report", report, "once each, in order, intact")
}

// mirrormq runs a command, which must succeed, and returns its standard output.
func mirrormq(t *testing.T, input string, args ...string) string {
	t.Helper()
	var complaints strings.Builder
	command := exec.CommandContext(patiently(t), systemtest.Binary(t), args...)
	command.Stdin, command.Stderr = strings.NewReader(input), &complaints
	out, err := command.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", command, err, out, &complaints)
	}
	return string(out)
}

func expect(t *testing.T, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("received %q, want %q", got, want)
	}
}
