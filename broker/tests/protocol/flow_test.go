package protocol

import (
	"bytes"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func TestBodiesOfAllSizesArriveIntact(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	for _, frameMax := range []uint32{4096, 131072} {
		c := bt.OpenRaw(t, address, bt.RawOptions{FrameMax: frameMax})
		c.OpenChannel(1)
		c.Declare("")
		bt.Call[*amqp.ConfirmSelectOk](c, &amqp.ConfirmSelect{})
		limit := int(frameMax) - 8
		for i, size := range []int{0, 1, limit - 1, limit, limit + 1, 3 * limit, 64 << 10, 1<<20 + 7, bt.Size(16<<20, 2<<20)} {
			body := strings.Repeat(string(rune('a'+i)), size)
			b := amqp.AppendMethod(nil, 1, &amqp.BasicPublish{Exchange: "amq.fanout", RoutingKey: "k"})
			if i == 0 {
				bt.Call[*amqp.QueueBindOk](c, &amqp.QueueBind{Exchange: "amq.fanout"})
			}
			go c.Socket.Write(amqp.AppendContent(b, 1, frameMax, []byte{0, 0}, []byte(body)))
			if ack := bt.Receive[*amqp.BasicAck](c, 1); ack.DeliveryTag != uint64(i+1) {
				t.Fatalf("publish of %d bytes: got %+v, want its confirm", size, ack)
			}
			if _, _, got := c.Get(""); got != body {
				t.Errorf("body of %d bytes in frames of %d bytes: got %d bytes that differ from the published body", size, frameMax, len(got))
			}
		}
	}
}

func TestChannelsThatInterleaveTheirBodiesDoNotMix(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t, func(c *broker.Config) { c.Groups = 2 })
	c := bt.OpenRaw(t, address, bt.RawOptions{})
	const channels, parts = 5, 40
	part := func(channel, i int) []byte { return bytes.Repeat([]byte{byte('a' + channel), byte('0' + i%10)}, 500) }
	var b []byte
	for ch := range channels {
		c.OpenChannel(uint16(ch + 1))
		c.Send(uint16(ch+1), &amqp.QueueDeclare{Queue: fmt.Sprint("q", ch), Durable: true})
		bt.Receive[*amqp.QueueDeclareOk](c, uint16(ch+1))
		b = amqp.AppendMethod(b, uint16(ch+1), &amqp.BasicPublish{RoutingKey: fmt.Sprint("q", ch)})
		b = amqp.AppendHeader(b, uint16(ch+1), parts*1000, []byte{0, 0})
	}
	for i := range parts {
		for ch := range channels {
			b = amqp.AppendFrame(b, amqp.FrameBody, uint16(ch+1), part(ch, i))
		}
	}
	c.Write(b)
	for ch := range channels {
		var want []byte
		for i := range parts {
			want = append(want, part(ch, i)...)
		}
		if _, _, got := c.Get(fmt.Sprint("q", ch)); got != string(want) {
			t.Errorf("channel %d: got %d bytes that differ from the published body", ch+1, len(got))
		}
	}
}

func TestPublishToQueuesOfSeveralGroupsIsConfirmedOnce(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t, func(c *broker.Config) { c.Groups = 4 })
	c := bt.OpenChannelRaw(t, address)
	bt.Call[*amqp.ExchangeDeclareOk](c, &amqp.ExchangeDeclare{Exchange: "x", Type: "fanout", AutoDelete: true})
	const queues, messages = 12, 50
	for i := range queues {
		name := fmt.Sprint("q", i)
		change := bt.DurableQueue
		if i == 0 {
			change = func(*amqp.QueueDeclare) {} // This queue is in memory.
		}
		c.Declare(name, change)
		bt.Call[*amqp.QueueBindOk](c, &amqp.QueueBind{Queue: name, Exchange: "x"})
	}
	bt.Call[*amqp.ConfirmSelectOk](c, &amqp.ConfirmSelect{})
	for i := range messages {
		c.Publish("x", "", fmt.Sprint(i))
	}
	confirmed := make(map[uint64]bool)
	for len(confirmed) < messages {
		ack := bt.Receive[*amqp.BasicAck](c, 1)
		if confirmed[ack.DeliveryTag] {
			t.Fatalf("the confirm %+v arrived twice, want it once", ack)
		}
		for tag := uint64(1); tag <= ack.DeliveryTag; tag++ {
			if tag == ack.DeliveryTag || ack.Multiple {
				confirmed[tag] = true
			}
		}
	}
	c.ExpectSilence()
	for i := range queues {
		for j := range messages {
			if _, _, body := c.Get(fmt.Sprint("q", i)); body != fmt.Sprint(j) {
				t.Fatalf(bt.BrokenPromise+"queue %d returned the body %q, want %d", i, body, j)
			}
		}
	}
}

func TestClosedChannelRequeuesItsUnackedMessages(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	c, other := bt.OpenChannelRaw(t, address), bt.OpenChannelRaw(t, address)
	c.Declare("q", bt.DurableQueue)
	c.PublishNumbers("q", 5)
	bt.Call[*amqp.BasicConsumeOk](c, &amqp.BasicConsume{Queue: "q"})
	for range 5 {
		c.Delivery()
	}
	c.Send(1, &amqp.BasicAck{DeliveryTag: 2})
	bt.Call[*amqp.ChannelCloseOk](c, &amqp.ChannelClose{})
	for _, want := range []string{"0", "2", "3", "4"} {
		ok, _, body := other.Get("q")
		if body != want || !ok.Redelivered {
			t.Errorf(bt.BrokenPromise+"got %q with redelivered = %v, want %q marked as redelivered", body, ok.Redelivered, want)
		}
	}
	bt.Call[*amqp.BasicGetEmpty](other, &amqp.BasicGet{Queue: "q"})
}

func TestChannelErrorAndLostConnectionRequeueUnackedMessages(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	other := bt.OpenChannelRaw(t, address)
	other.Declare("q", bt.DurableQueue)
	other.Publish("", "q", "body")
	bt.Call[*amqp.BasicConsumeOk](other, &amqp.BasicConsume{Queue: "q"})
	first, _ := other.Delivery()
	for name, end := range map[string]func(*bt.Raw){
		"a channel error":    func(c *bt.Raw) { c.Send(1, &amqp.BasicAck{DeliveryTag: 99}) },
		"a connection error": func(c *bt.Raw) { c.Send(1, &amqp.ChannelOpen{}) },
		"a lost connection":  func(c *bt.Raw) { c.Socket.Close() },
	} {
		c := bt.OpenChannelRaw(t, address)
		c.Send(1, &amqp.BasicConsume{Queue: "q"})
		bt.Receive[*amqp.BasicConsumeOk](c, 1)
		// Close the other consumer first, so that it doesn't get the requeued message.
		bt.Call[*amqp.ChannelCloseOk](other, &amqp.ChannelClose{})
		if d, body := c.Delivery(); body != "body" || !d.Redelivered {
			t.Errorf("%s: got body %q in delivery %+v (the first delivery was %+v); want the message redelivered", name, body, d, first)
		}
		other.OpenChannel(1)
		bt.Call[*amqp.BasicConsumeOk](other, &amqp.BasicConsume{Queue: "q"})
		end(c)
		if d, body := other.Delivery(); body != "body" || !d.Redelivered {
			t.Errorf("%s: got %q, %+v; want the message redelivered", name, body, d)
		}
	}
}

func TestCancelOkComesAfterTheLastDelivery(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	p := bt.OpenChannelRaw(t, address)
	p.Declare("q", bt.DurableQueue)
	stop := make(chan struct{})
	done := make(chan struct{})
	// Publish only a little ahead of the consumer. On a slow machine, a publisher without a limit
	// would starve all other goroutines.
	room := make(chan struct{}, 300)
	go func() {
		defer close(done)
		b := amqp.AppendMethod(nil, 1, &amqp.BasicPublish{RoutingKey: "q"})
		b = amqp.AppendContent(b, 1, 4096, []byte{0, 0}, []byte("body"))
		for {
			select {
			case <-stop:
				return
			case room <- struct{}{}:
				p.Socket.Write(b)
			}
		}
	}()
	c := bt.OpenChannelRaw(t, address)
	var last uint64
	for range 20 {
		c.Send(1, &amqp.BasicConsume{Queue: "q", ConsumerTag: "t"})
		bt.Receive[*amqp.BasicConsumeOk](c, 1)
		for range 10 {
			d, _ := c.Delivery()
			if d.DeliveryTag != last+1 {
				t.Fatalf("got delivery tag %d after tag %d, want consecutive tags", d.DeliveryTag, last)
			}
			last = d.DeliveryTag
			<-room
		}
		c.Send(1, &amqp.BasicCancel{ConsumerTag: "t"})
		for cancelled := false; !cancelled; {
			switch _, m := c.Method(); m := m.(type) {
			case *amqp.BasicDeliver:
				c.Content()
				last = m.DeliveryTag
				<-room
			case *amqp.BasicCancelOk:
				cancelled = true
			default:
				t.Fatalf("got %T, want a delivery or cancel-ok", m)
			}
		}
		c.ExpectSilence()
		c.Send(1, &amqp.BasicAck{DeliveryTag: last, Multiple: true})
	}
	close(stop)
	<-done
}

func TestTransactions(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t, func(c *broker.Config) { c.Groups = 2 })
	c, other := bt.OpenChannelRaw(t, address), bt.OpenChannelRaw(t, address)
	c.Declare("in", bt.DurableQueue)
	c.Declare("out", bt.DurableQueue)
	c.PublishNumbers("in", 4)
	bt.Call[*amqp.TxSelectOk](c, &amqp.TxSelect{})
	held := func() (tags []uint64) {
		for range 4 {
			ok, _, _ := c.Get("in")
			tags = append(tags, ok.DeliveryTag)
		}
		return tags
	}
	tags := held()
	c.Publish("", "out", "rolled back")
	c.Publish("", "nowhere", "rolled back", bt.Mandatory)
	c.Send(1, &amqp.BasicAck{DeliveryTag: tags[3], Multiple: true})
	bt.Call[*amqp.TxRollbackOk](c, &amqp.TxRollback{})
	bt.Call[*amqp.BasicGetEmpty](other, &amqp.BasicGet{Queue: "out"})

	// The rollback has undone the acks, so the same deliveries can be acked again.
	c.Publish("", "out", "a")
	c.Publish("", "nowhere", "returned", bt.Mandatory)
	c.Publish("", "out", strings.Repeat("b", 300_000))
	c.Send(1, &amqp.BasicAck{DeliveryTag: tags[0]}, &amqp.BasicReject{DeliveryTag: tags[1], Requeue: true},
		&amqp.BasicNack{DeliveryTag: tags[3], Multiple: true})
	bt.Call[*amqp.BasicGetEmpty](other, &amqp.BasicGet{Queue: "out"})
	bt.Call[*amqp.BasicGetEmpty](other, &amqp.BasicGet{Queue: "in"})
	c.Send(1, &amqp.TxCommit{})
	if r := bt.Receive[*amqp.BasicReturn](c, 1); r.RoutingKey != "nowhere" {
		t.Errorf("basic.return is %+v, want the routing key \"nowhere\"", r)
	}
	c.Content()
	bt.Receive[*amqp.TxCommitOk](c, 1)
	for _, want := range []int{1, 300_000} {
		if _, _, body := other.Get("out"); len(body) != want {
			t.Errorf("the committed message has %d bytes, want %d", len(body), want)
		}
	}
	if ok, _, body := other.Get("in"); body != "1" || !ok.Redelivered {
		t.Errorf(bt.BrokenPromise+"got %q, want message 1 redelivered", body)
	}
	bt.Call[*amqp.BasicGetEmpty](other, &amqp.BasicGet{Queue: "in"})
	bt.Call[*amqp.TxCommitOk](c, &amqp.TxCommit{})
}

func TestMemoryIsBoundedWhenClientStopsReading(t *testing.T) {
	_, address := bt.StartBroker(t)
	for name, do := range map[string]func(*bt.Raw){
		"its deliveries": func(c *bt.Raw) {
			c.Declare("big", bt.DurableQueue)
			for range 20 {
				c.Publish("", "big", strings.Repeat("x", 1<<20))
			}
			c.Send(1, &amqp.BasicConsume{Queue: "big", NoAck: true})
		},
		"its returns": func(c *bt.Raw) {
			b := amqp.AppendMethod(nil, 1, &amqp.BasicPublish{RoutingKey: "nowhere", Mandatory: true})
			b = amqp.AppendContent(b, 1, 4096, []byte{0, 0}, make([]byte, 4000))
			b = bytes.Repeat(b, 256)
			// The loop sends 200 MB, unless the broker stops reading.
			c.Socket.Timeout = 2 * time.Second
			for range 200 {
				if _, err := c.Socket.Write(b); err != nil {
					return
				}
			}
			t.Error("the broker read all publishes, want backpressure")
		},
	} {
		var before, after runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&before)
		c := bt.OpenChannelRaw(t, address)
		do(c)
		runtime.GC()
		runtime.ReadMemStats(&after)
		if grown := int64(after.HeapAlloc) - int64(before.HeapAlloc); grown > 80<<20 {
			t.Errorf("a client that does not read %s grew the heap by %d MiB, want at most 80", name, grown>>20)
		}
		c.Socket.Close()
	}
}

func TestConnectionLimit(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t, func(c *broker.Config) { c.MaxConnections = 1 })
	bt.OpenRaw(t, address, bt.RawOptions{})
	c := bt.DialRaw(t, address)
	c.Login(bt.RawOptions{})
	bt.Receive[*amqp.ConnectionTune](c, 0)
	c.Send(0, &amqp.ConnectionTuneOk{}, &amqp.ConnectionOpen{VirtualHost: "/"})
	m := bt.Receive[*amqp.ConnectionClose](c, 0)
	if m.ReplyCode != 530 || !strings.HasSuffix(m.ReplyText, "connection limit (1) is reached") {
		t.Errorf("got %+v, want 530 for the connection limit", m)
	}
}

func TestPrefetchSharedAcrossGroups(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t, func(c *broker.Config) { c.Groups = 4 })
	c := bt.OpenChannelRaw(t, address)
	bt.Call[*amqp.BasicQosOk](c, &amqp.BasicQos{PrefetchCount: 3, Global: true})
	const queues = 8
	for i := range queues {
		c.Declare(fmt.Sprint("q", i), bt.DurableQueue)
		for range 4 {
			c.Publish("", fmt.Sprint("q", i), "body")
		}
	}
	var got []uint64
	for i := range queues {
		c.Send(1, &amqp.BasicConsume{Queue: fmt.Sprint("q", i)})
		for waiting := true; waiting; {
			switch _, m := c.Method(); m := m.(type) {
			case *amqp.BasicDeliver:
				c.Content()
				got = append(got, m.DeliveryTag)
			case *amqp.BasicConsumeOk:
				waiting = false
			}
		}
	}
	for len(got) < 3 {
		d, _ := c.Delivery()
		got = append(got, d.DeliveryTag)
	}
	c.ExpectSilence()
	for len(got) < 4*queues {
		c.Send(1, &amqp.BasicAck{DeliveryTag: got[len(got)-3]})
		d, _ := c.Delivery()
		got = append(got, d.DeliveryTag)
		c.ExpectSilence()
	}
	if !slices.IsSorted(got) {
		t.Errorf(bt.BrokenPromise+"the deliveries are %v, want them in order", got)
	}
}

func TestSharedPrefetchIsPerGroupForNoAckConsumers(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t, func(c *broker.Config) { c.Groups = 4 })
	c := bt.OpenChannelRaw(t, address)
	bt.Call[*amqp.BasicQosOk](c, &amqp.BasicQos{PrefetchCount: 1, Global: true})
	const queues = 8 // two in each group
	for i := range queues {
		c.Declare(fmt.Sprint("q", i), bt.DurableQueue)
	}
	for i := range queues {
		bt.Call[*amqp.BasicConsumeOk](c, &amqp.BasicConsume{Queue: fmt.Sprint("q", i), NoAck: i > 0})
	}
	c.Publish("", "q0", "held")
	held, _ := c.Delivery()
	for i := 1; i < queues; i++ {
		c.Publish("", fmt.Sprint("q", i), "body")
	}
	for range queues - 2 {
		c.Delivery()
	}
	c.ExpectSilence()
	c.Send(1, &amqp.BasicAck{DeliveryTag: held.DeliveryTag})
	c.Delivery()
}
