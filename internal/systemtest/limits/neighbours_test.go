package limits

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	azure "github.com/Azure/go-amqp"
	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/host/freeport"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/stomptest"
	"github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	"github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// neighbourhood is a broker with 512 MiB, and a channel to it.
type neighbourhood struct {
	growth
	ctx                 context.Context // ends when the run takes too long
	stomp, mqtt, stream string
	bystander           *bystander
}

func newNeighbourhood(t *testing.T) neighbourhood {
	at, err := freeport.Addresses(3)
	testsupport.Must(t, err)
	b := start(t, systemtest.Binary(t), 512<<20, "--memory-high-watermark", "205MiB", "--stomp", at[0], "--mqtt", at[1], "--stream", at[2])
	connection, channel, err := b.channel()
	testsupport.Must(t, err)
	s, err := standBy(t.Context(), b, "bystander")
	testsupport.Must(t, err)
	t.Cleanup(s.end)
	ctx, cancel := context.WithTimeout(t.Context(), 3*wait.Patience)
	t.Cleanup(cancel)
	context.AfterFunc(ctx, func() { _ = connection.CloseDeadline(time.Now()) }) // A blocked publish ignores its context.
	return neighbourhood{growth{broker: b, Channel: channel, t: t, times: size(10, 1)}, ctx, at[0], at[1], at[2], s}
}

// checkBystander fails unless the bystander has made steady progress, and still does.
func (n neighbourhood) checkBystander() {
	var passed int
	var longest time.Duration
	for round := 0; round < 2; {
		more, gap, err := n.bystander.since()
		passed, longest = passed+more, max(longest, gap)
		if err != nil || longest > maxGap {
			n.t.Fatalf("the bystander has a gap of %v and the error %v, want steady progress", longest, err)
		}
		if round == 0 || more > 0 {
			round++
		}
		pause(n.t, 10*pace)
	}
	n.t.Logf("the bystander passed %d messages, with a gap of at most %v; %d alarms; %d MiB resident at most",
		passed, longest.Round(time.Millisecond), n.lines("alarm: publishers are blocked"), resident(n.PID(), "VmHWM:")>>20)
}

// TestNeighbours plays clients that are slow or large. None may kill the broker, or block the bystander.
func TestNeighbours(t *testing.T) {
	systemtest.Suite(t)
	for _, run := range []struct {
		name string
		play func(neighbourhood)
	}{
		{"AMQP 1.0 never reads large properties", neighbourhood.unreadProperties},
		{"AMQP 1.0 never reads a stream", func(n neighbourhood) { n.unreadStream(n.stallAMQP10) }},
		{"STOMP never reads a stream", func(n neighbourhood) { n.unreadStream(n.stallStream) }},
		{"STOMP never reads a topic", neighbourhood.unreadTopic},
		{"MQTT never acknowledges retained messages", neighbourhood.unacknowledgedRetained},
		{"clean sessions never read", func(n neighbourhood) { n.unreadPayloads("clean=1") }},
		{"persistent sessions never read", func(n neighbourhood) { n.unreadPayloads("session-expiry=3600") }},
		{"MQTT sends large messages", neighbourhood.largePublishers},
		{"the stream protocol sends large frames", neighbourhood.largeFrames},
		{"thousands never read", neighbourhood.unreadBacklogs},
		{"AMQP 1.0 sends large messages", neighbourhood.largeSenders},
		{"devices with wills lose their sockets at once", neighbourhood.outage},
	} {
		t.Run(run.name, func(t *testing.T) {
			n := newNeighbourhood(t)
			run.play(n)
			pause(t, time.Second)
			n.checkBystander()
		})
	}
}

// stallable is a socket that reads nothing once it is stalled.
type stallable struct {
	net.Conn
	isStalled atomic.Bool
	ended     <-chan struct{}
}

func (s *stallable) Read(b []byte) (int, error) {
	if s.isStalled.Load() {
		<-s.ended
		return 0, net.ErrClosed
	}
	return s.Conn.Read(b)
}

func (n neighbourhood) dialAMQP10() (*azure.Session, *stallable) {
	n.t.Helper()
	raw, err := net.Dial("tcp", n.amqp)
	testsupport.Must(n.t, err)
	n.t.Cleanup(func() { raw.Close() })
	testsupport.Must(n.t, raw.(*net.TCPConn).SetReadBuffer(64<<10))
	socket := &stallable{Conn: raw, ended: n.t.Context().Done()}
	connection, err := azure.NewConn(n.ctx, socket, &azure.ConnOptions{SASLType: azure.SASLTypePlain("guest", "guest")})
	testsupport.Must(n.t, err)
	session, err := connection.NewSession(n.ctx, nil)
	testsupport.Must(n.t, err)
	return session, socket
}

func (n neighbourhood) sender(queue string) *azure.Sender {
	n.t.Helper()
	session, _ := n.dialAMQP10()
	sender, err := session.NewSender(n.ctx, "/queues/"+queue, nil)
	testsupport.Must(n.t, err)
	return sender
}

// stallAMQP10 asks for one message, and stops reading.
func (n neighbourhood) stallAMQP10(queue string) {
	session, socket := n.dialAMQP10()
	receiver, err := session.NewReceiver(n.ctx, "/queues/"+queue, &azure.ReceiverOptions{Credit: -1})
	testsupport.Must(n.t, err)
	socket.isStalled.Store(true)
	testsupport.Must(n.t, receiver.IssueCredit(1))
}

func (n neighbourhood) stallSTOMP(subscribe string) {
	c := stomptest.Dial(n.t, n.stomp).Login("login:guest", "passcode:guest")
	testsupport.Must(n.t, c.Socket.(*net.TCPConn).SetReadBuffer(64<<10))
	c.Do("SUBSCRIBE id:s " + subscribe)
}

func (n neighbourhood) stallStream(stream string) {
	n.stallSTOMP("ack:client prefetch-count:5 destination:/amq/queue/" + stream)
}

// expectMessage shows that a well-behaved receiver gets a large message beside the neighbours.
func (n neighbourhood) expectMessage(queue string, options *azure.ReceiverOptions) {
	n.t.Helper()
	session, _ := n.dialAMQP10()
	receiver, err := session.NewReceiver(n.ctx, "/queues/"+queue, options)
	testsupport.Must(n.t, err)
	_, err = receiver.Receive(n.ctx, nil)
	testsupport.Must(n.t, err)
}

func (n neighbourhood) unreadProperties() {
	const receivers = 50
	n.declare("large", true, nil)
	sender, m := n.sender("large"), azure.NewMessage([]byte("small"))
	m.ApplicationProperties = map[string]any{"text": strings.Repeat("x", 12<<20)}
	for range receivers + 1 {
		testsupport.Must(n.t, sender.Send(n.ctx, m, nil))
	}
	for range receivers {
		n.stallAMQP10("large")
	}
	wait.For(n.t, "each neighbour to hold a message", func() bool { return n.queue("large").Unacked == receivers })
	n.expectMessage("large", nil)
}

// unreadStream lets all readers wait at the stream's end, so that each new message wakes all of them.
func (n neighbourhood) unreadStream(stall func(stream string)) {
	n.declare("stream", true, amqp091.Table{"x-queue-type": "stream"})
	for range 60 * n.times {
		stall("stream")
	}
	for range 5 {
		testsupport.Must(n.t, publishOne(n.ctx, n.Channel, "", "stream", make([]byte, 10_000_000)))
	}
	first := azure.NewLinkFilter("rabbitmq:stream-offset-spec", 0, "first")
	n.expectMessage("stream", &azure.ReceiverOptions{Filters: []azure.LinkFilter{first}})
}

func (n neighbourhood) unreadTopic() {
	n.stallSTOMP("destination:/topic/news")
	for range 600 {
		testsupport.Must(n.t, publishOne(n.ctx, n.Channel, "amq.topic", "news", make([]byte, 1<<20)))
	}
	if got := n.lines("a subscriber is too slow"); got != 1 {
		n.t.Errorf("the log names %d slow subscribers, want 1", got)
	}
}

func (n neighbourhood) unacknowledgedRetained() {
	const topics, batch = 15_000, 100
	connect := func() *mqtttest.Client { return mqtttest.Dial(n.t, n.mqtt, 5).Connect("clean=1 receive-maximum=10") }
	publisher := connect()
	for i := range topics {
		publisher.Send(fmt.Sprintf("PUBLISH retain=1 qos=1 id=%d topic=state/%d payload=online", 1+i, i))
		if i >= batch {
			publisher.Expect("PUBACK")
		}
	}
	for range batch {
		publisher.Expect("PUBACK")
	}
	for range size(3000, 600) {
		connect().Subscribe("state/#:1")
	}
	last := connect().Subscribe("state/#:0")
	for range topics {
		last.Receive("retain=1")
	}
}

func (n neighbourhood) unreadPayloads(session string) {
	connect := func(i int) *mqtttest.Client {
		return mqtttest.Dial(n.t, n.mqtt, 5).Connect(fmt.Sprint(session, " client=c", i)).Subscribe("news:1")
	}
	reader := connect(0)
	for i := range 50 * n.times {
		testsupport.Must(n.t, connect(1+i).Socket.(*net.TCPConn).SetReadBuffer(64<<10))
	}
	publisher := mqtttest.Dial(n.t, n.mqtt, 5).Connect("clean=1")
	for range 2 {
		publisher.Publish("qos=1 topic=news payload=" + strings.Repeat("x", 12<<20))
		reader.Receive("topic=news")
	}
}

func (n neighbourhood) largePublishers() {
	packet := mqtttest.Parse("PUBLISH qos=1 id=1 topic=news payload=" + strings.Repeat("x", 8<<20)).Encode(5)
	publishers := make([]*mqtttest.Client, 12*n.times)
	for i := range publishers {
		publishers[i] = mqtttest.Dial(n.t, n.mqtt, 5).Connect("clean=1")
	}
	for _, p := range publishers {
		go func() { _, _ = p.Socket.Write(packet) }() // A failed write shows as a missing PUBACK.
	}
	for _, p := range publishers {
		p.Expect("PUBACK id=1")
	}
}

// largeFrames has all frames unfinished at once, as slow networks do.
func (n neighbourhood) largeFrames() {
	n.declare("stream", true, amqp091.Table{"x-queue-type": "stream"})
	frame := publishStream(place{}, 0, "", filler[:1_000_000])
	publishers := make([]*streamtest.Client, size(500, 100))
	for i := range publishers {
		publishers[i] = streamtest.Open(n.t, n.stream, "guest", "guest")
		publishers[i].Call(streamproto.OK, streamproto.DeclarePublisher, uint8(0), "", "stream")
	}
	for _, p := range publishers {
		go func() { // A failed write shows as a missing confirm.
			for piece := range slices.Chunk(frame, 100_000) {
				_, _ = p.Socket.Write(piece)
				pause(n.t, 50*time.Millisecond)
			}
		}()
	}
	for _, p := range publishers {
		p.Expect(streamproto.PublishConfirm)
	}
}

// unreadBacklogs gives each consumer messages that need no reservation, from other entries of the log than the rest.
func (n neighbourhood) unreadBacklogs() {
	const prefetch = 10
	consumers, m := size(2000, 1000), amqp091.Publishing{Body: []byte(filler[:60_000])}
	n.declare("backlog", true, nil)
	for range consumers * prefetch {
		testsupport.Must(n.t, n.PublishWithContext(n.ctx, "", "backlog", false, false, m))
	}
	testsupport.Must(n.t, publishOne(n.ctx, n.Channel, "", "backlog", m.Body))
	for range consumers {
		n.stallSTOMP(fmt.Sprint("destination:/amq/queue/backlog ack:client prefetch-count:", prefetch))
	}
	wait.For(n.t, "each neighbour to hold its messages", func() bool { return int(n.queue("backlog").Unacked) == consumers*prefetch })
	n.expectMessage("backlog", nil)
}

func (n neighbourhood) largeSenders() {
	n.declare("large", true, nil)
	m := azure.NewMessage(make([]byte, 8<<20))
	errs := make([]error, 12*n.times)
	var all sync.WaitGroup
	for i := range errs {
		sender := n.sender("large")
		all.Go(func() {
			for range size(1, 3) {
				if err := sender.Send(n.ctx, m, nil); err != nil {
					errs[i] = fmt.Errorf("sender %d: %w", i, err)
				}
			}
		})
	}
	all.Wait()
	testsupport.Must(n.t, errors.Join(errs...))
}

func (n neighbourhood) outage() {
	n.declare("wills", true, nil)
	testsupport.Must(n.t, n.QueueBind("wills", "gone.#", "amq.topic", false, nil))
	devices := make([]*mqtttest.Client, size(8000, 2000))
	number := 0
	for batch := range slices.Chunk(devices, 100) {
		for i := range batch {
			number++
			batch[i] = mqtttest.Dial(n.t, n.mqtt, 5)
			batch[i].Send(fmt.Sprintf("CONNECT clean=1 client=d%d will-qos=1 will-topic=gone/%[1]d will-payload=x", number))
			batch[i].Send(fmt.Sprintf("SUBSCRIBE id=1 filter=orders/%d:1", number))
		}
		for _, d := range batch {
			d.Expect("CONNACK")
			d.Expect("SUBACK")
		}
	}
	for _, d := range devices {
		d.Socket.Close()
	}
	wait.For(n.t, "all wills", func() bool { return int(n.queue("wills").Ready) == len(devices) })
}
