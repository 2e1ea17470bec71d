package broker_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"go.uber.org/goleak"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/host/pause"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

func TestBehaviour26Blocked(t *testing.T) {
	t.Parallel()
	b := broker.StartInMemory(t, 1)
	f, address := serveFront(t, b)
	c := bt.OpenChannelRaw(t, address)
	old := bt.OpenRaw(t, address, bt.RawOptions{Capabilities: amqp.Table{"nothing": true}})
	old.OpenChannel(1)
	idle := bt.OpenChannelRaw(t, address)
	c.Declare("q")
	c.Publish("", "nowhere", "body", bt.Mandatory)
	bt.Receive[*amqp.BasicReturn](c, 1)
	c.Content()
	old.Publish("", "nowhere", "body", bt.Mandatory)
	bt.Receive[*amqp.BasicReturn](old, 1)
	old.Content()

	f.Block("low on disk")
	c.ExpectSilence() // A connection is neither blocked nor notified until it publishes during the alarm.
	idle.ExpectSilence()
	c.Publish("", "nowhere", "body")
	old.Publish("", "nowhere", "body")
	if m := bt.Receive[*amqp.ConnectionBlocked](c, 0); m.Reason != "low on disk" {
		t.Errorf("connection.blocked is %+v, want the reason 'low on disk'", m)
	}
	c.Send(1, &amqp.ChannelFlow{Active: true})
	old.Send(1, &amqp.ChannelFlow{Active: true})
	idle.Publish("", "nowhere", "body")
	if m := bt.Receive[*amqp.ConnectionBlocked](idle, 0); m.Reason != "low on disk" {
		t.Errorf("connection.blocked is %+v, want the reason 'low on disk'", m)
	}
	f.Block("")
	bt.Receive[*amqp.ConnectionUnblocked](c, 0)
	bt.Receive[*amqp.ConnectionUnblocked](idle, 0)
	// The broker now reads the frames that the clients sent while they were blocked.
	bt.Receive[*amqp.ChannelFlowOk](c, 1)
	bt.Receive[*amqp.ChannelFlowOk](old, 1)
	c.ExpectSilence()
	idle.ExpectSilence()

	f.Block("low on memory") // Each alarm begins anew.
	defer f.Block("")
	c.ExpectSilence()
}

func TestAnAlarmBlocksTheRestOfAMessage(t *testing.T) {
	t.Parallel()
	f, address := serveFront(t, broker.StartInMemory(t, 1))
	c := bt.OpenChannelRaw(t, address)
	c.Declare("q")
	c.Write(amqp.AppendHeader(amqp.AppendMethod(nil, 1, &amqp.BasicPublish{RoutingKey: "q"}), 1, 4, []byte{0, 0}))
	c.OpenChannel(2) // The answer shows that the broker has read the message's header.
	f.Block("low on disk")
	c.Write(amqp.AppendBody(nil, 1, 4096, []byte("body")))
	bt.Receive[*amqp.ConnectionBlocked](c, 0)
	f.Block("")
	bt.Receive[*amqp.ConnectionUnblocked](c, 0)
	c.ExpectQueue("q", "body")
}

func TestAnAlarmBlocksOnlyACommitWithPublishes(t *testing.T) {
	t.Parallel()
	f, address := serveFront(t, broker.StartInMemory(t, 1))
	publisher, worker := bt.OpenChannelRaw(t, address), bt.OpenChannelRaw(t, address)
	worker.Declare("q", bt.DurableQueue)
	worker.Publish("", "q", "before")
	job, _, _ := worker.Get("q")
	bt.Call[*amqp.TxSelectOk](worker, &amqp.TxSelect{})
	bt.Call[*amqp.TxSelectOk](publisher, &amqp.TxSelect{})
	publisher.Publish("", "q", "held")
	publisher.ExpectSilence()

	f.Block("low on disk")
	worker.Send(1, &amqp.BasicAck{DeliveryTag: job.DeliveryTag})
	bt.Call[*amqp.TxCommitOk](worker, &amqp.TxCommit{})
	publisher.Send(1, &amqp.TxCommit{})
	bt.Receive[*amqp.ConnectionBlocked](publisher, 0)
	worker.ExpectQueue("q")
	f.Block("")
	bt.Receive[*amqp.ConnectionUnblocked](publisher, 0)
	bt.Receive[*amqp.TxCommitOk](publisher, 1)
	worker.ExpectQueue("q", "held")
}

func TestBehaviour20SilentClientIsDropped(t *testing.T) {
	t.Parallel()
	_, address := serveFront(t, broker.StartInMemory(t, 1), func(c *frontConfig) { c.AMQP.HandshakeTimeout = 50 * time.Millisecond })
	c := bt.DialRaw(t, address)
	c.ExpectEnd()
	c = bt.DialRaw(t, address)
	c.Write([]byte(amqp.ProtocolHeader))
	bt.Receive[*amqp.ConnectionStart](c, 0)
	c.ExpectEnd()
}

// callOrder is a group that records the order of acks and channel closes.
type callOrder struct {
	messaging.Group
	calls chan string
}

func (g callOrder) Submit(s *gateway.Submission) {
	if len(s.Settlements) > 0 {
		g.calls <- "settled"
	}
	g.Group.Submit(s)
}

func (g callOrder) EndChannel(h queue.ChannelID, failed gateway.Failed, sentAway bool, done func()) {
	g.calls <- "closed"
	g.Group.EndChannel(h, failed, sentAway, done)
}

func TestAcksBeforeAChannelErrorTakeEffect(t *testing.T) {
	t.Parallel()
	calls := make(chan string, 16)
	_, address := serveFront(t, broker.StartInMemory(t, 1), wrapGroups(func(_ groupID, g messaging.Group) messaging.Group {
		return callOrder{g, calls}
	}))
	for name, second := range map[string]amqp.Method{
		"a double ack":        &amqp.BasicAck{DeliveryTag: 1},
		"an unknown exchange": &amqp.BasicPublish{Exchange: "missing"},
		"a missing queue":     &amqp.BasicConsume{Queue: "missing"},
	} {
		c := bt.OpenChannelRaw(t, address)
		c.Declare("q" + c.Socket.LocalAddr().String())
		c.Publish("", "q"+c.Socket.LocalAddr().String(), "body")
		c.Get("")
		// The broker reads both methods at once. The error must not overtake the ack.
		c.Send(1, &amqp.BasicAck{DeliveryTag: 1}, second)
		bt.Receive[*amqp.ChannelClose](c, 1)
		if first := <-calls; first != "settled" {
			t.Errorf("%s: the channel was closed before its ack was submitted, want the ack first", name)
		}
		c.Send(1, &amqp.ChannelCloseOk{})
		<-calls // Discard the second call.
	}
}

func TestStuckGroupAppliesBackpressureToPublisher(t *testing.T) {
	t.Parallel()
	stuck := &stuckGroup{}
	_, address := serveFront(t, broker.StartInMemory(t, 1), wrapGroups(func(_ groupID, g messaging.Group) messaging.Group {
		return stuckOver{g, stuck}
	}))
	c := bt.OpenChannelRaw(t, address)
	c.Declare("q", bt.DurableQueue)
	body := strings.Repeat("x", 100_000)
	m := amqp.AppendMethod(nil, 1, &amqp.BasicPublish{RoutingKey: "q"})
	m = amqp.AppendContent(m, 1, 131072, []byte{0, 0}, []byte(body))
	c.Socket.Timeout = time.Second
	for range 1000 { // 100 MB
		if _, err := c.Socket.Write(m); err != nil {
			break
		}
	}
	if n := stuck.bytes.Load(); n > gateway.MaxInFlightBytes+1<<20 {
		t.Errorf("%d bytes are in flight, want at most about MaxInFlightBytes", n)
	}
	c.Socket.Close()
}

func TestStopTellsClientsAndWaitsForThem(t *testing.T) {
	t.Parallel()
	b := broker.StartInMemory(t, 1)
	f, address := serveFront(t, b)
	reading, err := amqp091.Dial("amqp://guest:guest@" + address + "/")
	bt.Must(t, err)
	told := reading.NotifyClose(make(chan *amqp091.Error, 1))
	rude := bt.OpenChannelRaw(t, address) // This client never answers connection.close.
	strange := bt.DialRaw(t, address)     // This client never sends anything.
	ctx, endGrace := context.WithCancel(t.Context())
	var stopping sync.WaitGroup
	stopping.Go(func() { f.Stop(ctx, "shutdown") })
	if e := <-told; e == nil || e.Code != 320 || e.Reason != "CONNECTION_FORCED - shutdown" {
		t.Errorf("the connection closed with %v, want 320 shutdown", e)
	}
	if m := bt.Receive[*amqp.ConnectionClose](rude, 0); m.ReplyCode != 320 {
		t.Errorf("got %+v, want code 320", m)
	}
	endGrace()
	stopping.Wait()
	rude.ExpectEnd()
	strange.ExpectEnd()
	if _, err := net.Dial("tcp", address); err == nil {
		t.Error("the port is still open")
	}
	if n := len(f.ListConnections()); n != 0 {
		t.Errorf("%d connections are left, want 0", n)
	}
	f.Stop(ctx, "again")
}

func TestConnectionsAreListedAndCanBeClosed(t *testing.T) {
	t.Parallel()
	b := broker.StartInMemory(t, 1)
	f, address := serveFront(t, b)
	c := bt.OpenChannelRaw(t, address)
	c.Declare("q", bt.DurableQueue)
	bt.Call[*amqp.BasicQosOk](c, &amqp.BasicQos{PrefetchCount: 7})
	bt.Call[*amqp.BasicConsumeOk](c, &amqp.BasicConsume{Queue: "q", ConsumerTag: "t"})
	name := c.Socket.LocalAddr().String() + " -> " + address
	list := f.ListConnections()
	if len(list) != 1 || list[0].Name != name || list[0].User != "guest" || list[0].Vhost != "/" ||
		list[0].State != "running" || list[0].Channels != 1 || list[0].BytesIn == 0 || list[0].BytesOut == 0 {
		t.Errorf("the connections are %+v, want one running connection with 1 channel and some traffic", list)
	}
	channels := f.ListChannels()
	if len(channels) != 1 || channels[0].Name != name+" (1)" || channels[0].Consumers != 1 || channels[0].Prefetch != 7 {
		t.Errorf("the channels are %+v, want one with 1 consumer and prefetch 7", channels)
	}
	c.Declare("exclusive")
	if got := f.ConnectionNames()[b.Metadata().Queue("/", "exclusive").Owner]; got != name {
		t.Errorf("the queue's owner is %q, want %q", got, name)
	}
	consumers := f.ConsumersOf(b.Metadata().Queue("/", "q").ID)
	if len(consumers) != 1 || consumers[0].Tag != "t" || consumers[0].Channel.ConnectionName != name || consumers[0].Prefetch != 7 {
		t.Errorf("the consumers are %+v, want one with tag t and prefetch 7", consumers)
	}
	if f.CloseConnection("nobody", "x") {
		t.Error("closing an unknown connection succeeded")
	}
	if !f.CloseConnection(name, "by an administrator") {
		t.Error("the connection was not closed")
	}
	c.ExpectConnectionError(320, "CONNECTION_FORCED - by an administrator")
}

// damagedContents fails every read, like a damaged disk.
type damagedContents struct{}

func (damagedContents) Content(entry.GroupID, entry.Ref) (entry.Content, error) {
	return entry.Content{}, errors.New("checksum does not match")
}

func (damagedContents) Session(entry.GroupID, entry.Ref) (entry.SessionID, error) { return 1, nil }

func (damagedContents) Expect(gateway.UpcomingBodies) {}

func (damagedContents) Release()          {}
func (damagedContents) Size() int         { return 0 }
func (damagedContents) StopReadingAhead() {}

func TestUnreadableMessageIsReportedToClient(t *testing.T) {
	t.Parallel()
	_, address := serveFront(t, broker.StartInMemory(t, 1), func(c *frontConfig) {
		c.Bodies = func(context.Context, *slots.Slot) messaging.Bodies { return damagedContents{} }
	})
	for name, ask := range map[string]amqp.Method{
		"get": &amqp.BasicGet{Queue: "q"}, "consume": &amqp.BasicConsume{Queue: "q", NoWait: true},
	} {
		c := bt.OpenChannelRaw(t, address)
		c.Declare("q", bt.DurableQueue)
		c.Publish("", "q", "body")
		c.Send(1, ask)
		m := bt.Receive[*amqp.ConnectionClose](c, 0)
		if want := "INTERNAL_ERROR - a message of queue 'q' in vhost '/' can't be read"; m.ReplyCode != 541 || m.ReplyText != want {
			t.Errorf("%s: the connection closed with %d %q, want 541 %q", name, m.ReplyCode, m.ReplyText, want)
		}
		c.Send(0, &amqp.ConnectionCloseOk{})
		c.ExpectEnd()
		other := bt.OpenChannelRaw(t, address)
		if ok := bt.Call[*amqp.QueueDeleteOk](other, &amqp.QueueDelete{Queue: "q"}); ok.MessageCount != 1 {
			t.Errorf(bt.BrokenPromise+"%s: %d messages are left, want 1", name, ok.MessageCount)
		}
	}
}

func TestPublishedMessagesAreConfirmedAndConsumedInOrder(t *testing.T) {
	t.Parallel()
	_, address := serveFront(t, broker.StartInMemory(t, 2))
	publisher, consumer := bt.OpenChannel(t, bt.Dial(t, address)), bt.OpenChannel(t, bt.Dial(t, address))
	bt.DeclareQueue(t, publisher, "q", nil)
	bt.Must(t, publisher.Confirm(false))
	const n = 1000
	confirms := publisher.NotifyPublish(make(chan amqp091.Confirmation, n))
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	go func() {
		for i := range n {
			err := publisher.PublishWithContext(ctx, "", "q", false, false, amqp091.Publishing{Body: fmt.Append(nil, i)})
			if err != nil {
				t.Error(err)
				return
			}
		}
	}()
	bt.Must(t, consumer.Qos(50, 0, false))
	deliveries, err := consumer.Consume("q", "", false, false, false, false, nil)
	bt.Must(t, err)
	for i := range n {
		select {
		case d := <-deliveries:
			if string(d.Body) != fmt.Sprint(i) {
				t.Fatalf(bt.BrokenPromise+"delivery %d is %q, want the messages in publish order", i, d.Body)
			}
			bt.Must(t, d.Ack(false))
		case <-ctx.Done():
			t.Fatalf(bt.BrokenPromise+"timed out waiting for delivery %d", i)
		}
	}
	for i := range n {
		select {
		case c := <-confirms:
			if !c.Ack {
				t.Fatalf("publish %d was refused", c.DeliveryTag)
			}
		case <-ctx.Done():
			t.Fatalf("timed out waiting for confirm %d", i)
		}
	}
}

// A gateway resumes its session with the leader after a slow answer or a lost message.
// Regression: on a resume, the broker redelivered all the gateway's unacked messages and deleted
// auto-delete queues.
func TestAGatewayThatResumesKeepsItsUnackedMessages(t *testing.T) {
	t.Parallel()
	b, address := bt.StartBroker(t)
	c := bt.OpenChannelRaw(t, address)
	c.Declare("q", bt.DurableQueue)
	const held = 10
	bt.Call[*amqp.BasicConsumeOk](c, &amqp.BasicConsume{Queue: "q"})
	for i := range held {
		c.Publish("", "q", fmt.Sprint(i))
		c.Delivery()
	}
	other := bt.OpenChannelRaw(t, address)
	bt.Call[*amqp.BasicConsumeOk](other, &amqp.BasicConsume{Queue: "q"})
	for id, w := range b.Gateways().All() {
		if id != entry.Topology {
			w.LaneBroken(b.Config().Name)
			w.LaneRestored(b.Config().Name)
		}
	}
	// The two consumers take turns, so each gets one of the next two messages.
	for i := range 2 {
		c.Publish("", "q", fmt.Sprint(held+i))
	}
	for _, consumer := range []*bt.Raw{c, other} {
		if d, body := consumer.Delivery(); d.Redelivered || (body != "10" && body != "11") {
			t.Errorf(bt.BrokenPromise+"got message %q, redelivered %t; want 10 or 11, not redelivered", body, d.Redelivered)
		}
	}
	c.Send(1, &amqp.BasicAck{DeliveryTag: held + 1, Multiple: true})
	other.Send(1, &amqp.BasicAck{DeliveryTag: 1})
	bt.Call[*amqp.ChannelCloseOk](other, &amqp.ChannelClose{})
	bt.Call[*amqp.ChannelCloseOk](c, &amqp.ChannelClose{})
	if ok := bt.Call[*amqp.QueueDeclareOk](bt.OpenChannelRaw(t, address), &amqp.QueueDeclare{Queue: "q", Passive: true}); ok.MessageCount != 0 {
		t.Errorf(bt.BrokenPromise+"%d messages are left, want 0", ok.MessageCount)
	}
}

func TestStopLeavesNoGoroutine(t *testing.T) {
	b := broker.StartInMemory(t, 1)
	before := goleak.IgnoreCurrent()
	f := newFront(b.Metadata().ForClients(), testFrontConfig(b))
	l := bt.ListenLoopback(t)
	served := make(chan error, 1)
	go func() { served <- f.Serve(l, f.Server) }()
	address := l.Addr().String()
	c := bt.OpenChannelRaw(t, address)
	c.Declare("q", bt.DurableQueue)
	bt.Call[*amqp.BasicConsumeOk](c, &amqp.BasicConsume{Queue: "q"})
	c.Publish("", "q", "body")
	c.Delivery()
	lost := bt.OpenRaw(t, address, bt.RawOptions{Heartbeat: 1})
	lost.Socket.Close()
	left := bt.OpenRaw(t, address, bt.RawOptions{}) // This client keeps its socket open.
	left.Send(0, &amqp.ConnectionClose{ReplyCode: 200})
	bt.Receive[*amqp.ConnectionCloseOk](left, 0)
	bt.DialRaw(t, address)
	go func() {
		bt.Receive[*amqp.ConnectionClose](c, 0)
		c.Send(0, &amqp.ConnectionCloseOk{})
	}()
	ctx, cancel := context.WithTimeout(context.Background(), bt.Timeout)
	defer cancel()
	f.Stop(ctx, "over")
	if err := <-served; err != nil {
		t.Error(err)
	}
	// The broker keeps running, and may have started the goroutine below after IgnoreCurrent ran.
	worker := goleak.IgnoreAnyFunction("github.com/mirrormq/mirrormq/broker/internal/storage/deadletter.(*Worker).refreshTopology")
	goleak.VerifyNone(t, before, worker)
}

func TestPublishingClientReceivesCloseReason(t *testing.T) {
	t.Parallel()
	f, address := serveFront(t, broker.StartInMemory(t, 1))
	for name, test := range map[string]struct {
		end  func(c *bt.Raw)
		code uint16
	}{
		"closed after a protocol error": {func(c *bt.Raw) { c.Send(2, &amqp.BasicGet{Queue: "q"}) }, 504},
		"closed by an operator": {func(c *bt.Raw) {
			if !f.CloseConnection(c.Socket.LocalAddr().String()+" -> "+address, "by an operator") {
				t.Error("CloseConnection did not find the connection")
			}
		}, 320},
	} {
		t.Run(name, func(t *testing.T) {
			c := bt.OpenChannelRaw(t, address)
			test.end(c)
			c.Write(bt.ManyPublishes())
			if m := bt.Receive[*amqp.ConnectionClose](c, 0); m.ReplyCode != test.code {
				t.Errorf("closed with %d %s, want %d", m.ReplyCode, m.ReplyText, test.code)
			}
			c.Write(append(amqp.AppendMethod(nil, 0, &amqp.ConnectionCloseOk{}), bt.ManyPublishes()...))
			bt.ExpectEOF(c)
		})
	}
}

// The broker frees a connection's resources before it sends close-ok, even if the client keeps the
// socket open.
func TestClosedConnectionReleasesItsResources(t *testing.T) {
	t.Parallel()
	b := broker.StartInMemory(t, 1)
	f, address := serveFront(t, b, func(c *frontConfig) { c.MaxConnections = 1 })
	for range 20 {
		c := bt.OpenChannelRaw(t, address) // The previous connection no longer counts towards the limit.
		c.Declare("exclusive")
		c.Send(0, &amqp.ConnectionClose{ReplyCode: 200})
		bt.Receive[*amqp.ConnectionCloseOk](c, 0)
		if n := len(f.ListConnections()); n != 0 {
			t.Errorf("%d connections are listed, want 0", n)
		}
		if b.Metadata().Queue("/", "exclusive") != nil {
			t.Error("the closed connection's exclusive queue still exists")
		}
	}
}

// The broker notices that a blocked client has died, even without heartbeats.
func TestMessagesAreRequeuedWhenBlockedClientDies(t *testing.T) {
	t.Parallel()
	f, address := serveFront(t, broker.StartInMemory(t, 1))
	c, other := bt.OpenChannelRaw(t, address), bt.OpenChannelRaw(t, address)
	c.Declare("q", bt.DurableQueue)
	c.Publish("", "q", "held")
	c.Get("q")
	f.Block("low on memory")
	defer f.Block("")
	c.Write(bt.PublishFrames(10, "q", "more"))
	bt.Receive[*amqp.ConnectionBlocked](c, 0)
	c.Socket.Close()
	bt.Call[*amqp.BasicConsumeOk](other, &amqp.BasicConsume{Queue: "q"})
	if d, body := other.Delivery(); body != "held" || !d.Redelivered {
		t.Errorf("got %q, %+v; want the message 'held', redelivered", body, d)
	}
}

// Publishers get a nack when a group refuses their submission.
func TestRefusedPublishesAreNacked(t *testing.T) {
	t.Parallel()
	b := broker.StartInMemory(t, 2)
	f, address := serveFront(t, b, wrapGroups(func(id groupID, g messaging.Group) messaging.Group {
		if id == 1 {
			return refusingOver{g}
		}
		return g
	}))
	c := bt.OpenChannelRaw(t, address)
	// Try names until there is a queue in each group.
	var refusing, taking string
	for name := 'a'; refusing == "" || taking == ""; name++ {
		c.Declare(string(name), bt.DurableQueue)
		if q := b.Metadata().Queue("/", string(name)); q.Group == 1 {
			refusing = q.Name
		} else {
			taking = q.Name
		}
		bt.Call[*amqp.QueueBindOk](c, &amqp.QueueBind{Queue: string(name), Exchange: "amq.fanout"})
	}
	bt.Call[*amqp.ConfirmSelectOk](c, &amqp.ConfirmSelect{})
	c.Publish("", taking, "body")
	if ack := bt.Receive[*amqp.BasicAck](c, 1); ack.DeliveryTag != 1 {
		t.Errorf("got %+v, want the ack of publish 1", ack)
	}
	c.Publish("", refusing, "body")
	if nack := bt.Receive[*amqp.BasicNack](c, 1); nack.DeliveryTag != 2 || nack.Multiple {
		t.Errorf("got %+v, want the nack of publish 2 only", nack)
	}
	c.Publish("", refusing, strings.Repeat("x", 300_000)) // A large message is submitted alone.
	if nack := bt.Receive[*amqp.BasicNack](c, 1); nack.DeliveryTag != 3 {
		t.Errorf("got %+v, want the nack of publish 3", nack)
	}
	// If one of two groups refuses, the publish is nacked once both have answered.
	c.Publish("amq.fanout", "", "body")
	if nack := bt.Receive[*amqp.BasicNack](c, 1); nack.DeliveryTag != 4 {
		t.Errorf("got %+v, want the nack of publish 4", nack)
	}
	c.Publish("", taking, "body")
	if ack := bt.Receive[*amqp.BasicAck](c, 1); ack.DeliveryTag != 5 {
		t.Errorf("got %+v, want the ack of publish 5", ack)
	}
	if list := f.ListChannels(); len(list) != 1 || list[0].Unconfirmed != 0 || !list[0].Confirm {
		t.Errorf("the channels are %+v, want one in confirm mode with nothing unconfirmed", list)
	}

	d := bt.OpenChannelRaw(t, address)
	bt.Call[*amqp.TxSelectOk](d, &amqp.TxSelect{})
	d.Publish("", refusing, "body")
	d.Send(1, &amqp.TxCommit{})
	d.ExpectConnectionError(541, "INTERNAL_ERROR - transaction not committed: "+raftgroup.ErrStopping.Error())
}

// A broker's process may be paused (by SIGSTOP, for example). Afterwards the broker holds back its
// buffered deliveries until the leader confirms that they still belong to the client.
func TestAWriterHoldsStaleDeliveriesAfterAPause(t *testing.T) {
	t.Parallel()
	b := broker.StartInMemory(t, 1)
	var clock atomic.Int64
	d := pause.New(func() time.Time { return time.Unix(0, clock.Load()) })
	f, address := serveFront(t, b, func(c *frontConfig) { c.Pause = d })
	for _, w := range b.Gateways().All() {
		w.Pause, w.OnOwnership = d, f.RecheckStale
	}
	c := bt.OpenChannelRaw(t, address)
	c.Declare("q", bt.DurableQueue)
	bt.Call[*amqp.BasicConsumeOk](c, &amqp.BasicConsume{Queue: "q"})
	for i := range 20 {
		clock.Add(int64(pause.Threshold) + 1)
		c.Publish("", "q", fmt.Sprint(i))
		// The broker holds back only the delivery, so this declare gets its reply.
		bt.Call[*amqp.QueueDeclareOk](c, &amqp.QueueDeclare{Queue: "q", Passive: true})
		for _, w := range b.Gateways().All() {
			w.Tick()
		}
		if d, body := c.Delivery(); d.Redelivered || body != fmt.Sprint(i) {
			t.Fatalf(bt.BrokenPromise+"got message %q, redelivered %t; want message %d, not redelivered", body, d.Redelivered, i)
		}
	}
}
