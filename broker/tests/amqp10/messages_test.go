package amqp10

import (
	"bytes"
	"reflect"
	"testing"
	"time"

	azure "github.com/Azure/go-amqp"
	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

func TestMessagesOutlastWindowsAndCredit(t *testing.T) {
	b, _, c := start(t)
	c.sendRange(c.sender("/queues/q"), 1, 5000)
	c.expectRange(c.receiver("/queues/q", azure.ReceiverOptions{Credit: 2000}), 1, 5000)
	bt.AwaitEmpty(t, b, "q")
}

func TestTheBareMessageStaysTheSame(t *testing.T) {
	b, old, _ := start(t)
	old.Declare("s", amqp091.Table{"x-queue-type": "stream"})
	c := connect(t, b, azure.ConnOptions{MaxFrameSize: 1000})
	properties := &azure.MessageProperties{MessageID: uint64(7), Subject: new("s"), GroupSequence: new(uint32(3)), CreationTime: new(time.UnixMilli(1234567))}
	large := bytes.Repeat([]byte("large"), 20_000)
	for _, queue := range []string{"/queues/q", "/queues/s"} {
		s, r := c.sender(queue), c.receiver(queue, azure.ReceiverOptions{})
		for _, sent := range []*azure.Message{
			{Properties: properties, ApplicationProperties: map[string]any{"x-a": uint16(1)}, Data: [][]byte{[]byte("one")}},
			{Value: map[string]any{"k": "v"}, Footer: azure.Annotations{"x-sum": "f"}},
			{Data: [][]byte{{1}, {2}}, Annotations: azure.Annotations{"x-opt-mine": uint64(9)}},
			{Data: [][]byte{{}, large, {}, large[1:], {3}}, Footer: azure.Annotations{"x-sum": "f"}},
			{Data: [][]byte{large}, Footer: azure.Annotations{"x-sum": "f"}},
		} {
			bt.Must(t, s.Send(c.context(), sent, nil))
			got := c.next(r)
			bt.Must(t, r.AcceptMessage(c.context(), got))
			bare := func(m *azure.Message) []any {
				return []any{m.Properties, m.ApplicationProperties, m.Data, m.Value, m.Footer, m.Annotations["x-opt-mine"]}
			}
			if !reflect.DeepEqual(bare(got), bare(sent)) || !got.Header.FirstAcquirer || got.Annotations["x-routing-key"] != queue[len("/queues/"):] {
				t.Errorf("%s: got %.100v with %v, want %.100v", queue, bare(got), got.Annotations, bare(sent))
			}
		}
	}
}

func TestPublishersLearnTheFateOfEachMessage(t *testing.T) {
	_, old, c := start(t)
	old.Declare("full", amqp091.Table{"x-max-length": 0, "x-overflow": "reject-publish"})
	anonymous := c.sender("")
	for to, want := range map[string]azure.DeliveryState{
		"/queues/q": &azure.StateAccepted{}, "/exchanges/amq.direct/none": &azure.StateReleased{}, "/queues/full": &azure.StateRejected{},
		"/exchanges/none": &azure.StateRejected{}, "/wrong": &azure.StateRejected{},
	} {
		m := &azure.Message{Properties: &azure.MessageProperties{To: &to}, Data: [][]byte{[]byte("m")}}
		if got := c.outcome(anonymous, m); reflect.TypeOf(got) != reflect.TypeOf(want) {
			t.Errorf("%s: got %T, want %T", to, got, want)
		}
	}
	old.ExpectQueue("q", "m")
	_, err := c.NewSender(c.context(), "/queues/none", &azure.SenderOptions{SourceAddress: "me"})
	expectCondition(t, err, azure.ErrCondNotFound)
	c.sendRange(c.sender("/queues/q"), 1, 1)
}

func TestOutcomesCountAndDeadLetter(t *testing.T) {
	_, old, c := start(t)
	old.Declare("w", amqp091.Table{"x-queue-type": "quorum", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q"})
	bt.Must(t, c.sender("/queues/w").Send(c.context(), &azure.Message{Value: "v"}, nil))
	r := c.receiver("/queues/w", azure.ReceiverOptions{})
	bt.Must(t, r.ReleaseMessage(c.context(), c.next(r)))
	m := c.next(r)
	if m.Header.FirstAcquirer || m.Header.DeliveryCount != 0 {
		t.Errorf("after a release: got %+v, want a count of 0", m.Header)
	}
	bt.Must(t, r.ModifyMessage(c.context(), m, &azure.ModifyMessageOptions{DeliveryFailed: true}))
	if m = c.next(r); m.Header.DeliveryCount != 1 {
		t.Errorf("after a failure: got %+v, want a count of 1", m.Header)
	}
	bt.Must(t, r.RejectMessage(c.context(), m, nil))
	if m = c.next(c.receiver("/queues/q", azure.ReceiverOptions{})); m.Value != "v" || m.Annotations["x-opt-deaths"] == nil || m.Annotations["x-first-death-queue"] != "w" {
		t.Errorf("got %v with %v, want a dead letter", m.Value, m.Annotations)
	}
}

func TestAConsumerGetsOnlyItsCreditAndCanDrainIt(t *testing.T) {
	_, old, c := start(t)
	old.Declare("s", amqp091.Table{"x-queue-type": "stream"})
	for _, queue := range []string{"/queues/q", "/queues/s"} {
		s, r := c.sender(queue), c.receiver(queue, azure.ReceiverOptions{Credit: -1})
		c.sendRange(s, 1, 1500)
		bt.Must(t, r.IssueCredit(2))
		c.expectRange(r, 1, 2)
		if queue == "/queues/q" {
			old.ExpectReady("q", 1498)
		}
		bt.Must(t, r.IssueCredit(2000))
		c.expectRange(r, 3, 1500)
		bt.Must(t, r.DrainCredit(c.context(), nil))
		c.sendRange(s, 1501, 1501)
		c.sendRange(s, 1502, 1502)
		if m := r.Prefetched(); m != nil {
			t.Fatalf("%s: got %q after the drain", queue, m.GetData())
		}
		bt.Must(t, r.IssueCredit(1))
		c.expectRange(r, 1501, 1501)
	}
}

func TestLinksOutliveTheLeader(t *testing.T) {
	t.Parallel()
	cluster := bt.StartFormedCluster(t, 3)
	leader := cluster.Leader(1)
	b := cluster.Brokers[cluster.Others(leader)[0]]
	bt.NewClient(t, b).Declare("q", nil)
	c := connect(t, b, azure.ConnOptions{})
	s, r := c.sender("/queues/q"), c.receiver("/queues/q", azure.ReceiverOptions{Credit: 10})
	c.sendRange(s, 1, 100)
	c.expectRange(r, 1, 50)
	cluster.Stop(leader)
	c.sendRange(s, 101, 200)
	c.expectRange(r, 51, 200)
}

func TestAConsumerOf091GetsTheDataSectionsJoined(t *testing.T) {
	_, old, c := start(t)
	// The second property is no routing key, as it would be in AMQP 0-9-1.
	c.send("/queues/q", &azure.Message{Data: [][]byte{[]byte("o"), []byte("ne")}, ApplicationProperties: map[string]any{"k": "v", "CC": "boss"}})
	if d := bt.Next(t, old.Subscribe("q")); string(d.Body) != "one" || d.Type != "" || d.Headers["k"] != "v" {
		t.Errorf("got %q of the type %q with %v, want a plain body and the header k", d.Body, d.Type, d.Headers)
	}
}

func TestTheFeaturesOfQueuesApply(t *testing.T) {
	_, old, c := start(t)
	old.Declare("w", amqp091.Table{"x-max-priority": 9, "x-message-deduplication": true, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q"})
	with := func(body string, header azure.MessageHeader, annotations azure.Annotations) *azure.Message {
		return &azure.Message{Data: [][]byte{[]byte(body)}, Header: &header, Annotations: annotations}
	}
	dead := c.receiver("/queues/q", azure.ReceiverOptions{})
	c.send("/queues/w", with("expires", azure.MessageHeader{TTL: time.Millisecond}, nil))
	if m := c.next(dead); string(m.GetData()) != "expires" || m.Header.TTL != 0 || m.Annotations["x-first-death-reason"] != "expired" {
		t.Errorf("got %q with %+v and %v, want a dead letter without a TTL", m.GetData(), m.Header, m.Annotations)
	}
	key := azure.Annotations{"x-deduplication-header": "k"}
	c.send("/queues/w",
		with("delayed", azure.MessageHeader{Priority: 9}, azure.Annotations{"x-delay": 3_600_000}),
		with("low", azure.MessageHeader{Priority: 1}, key), with("duplicate", azure.MessageHeader{Priority: 9}, key), with("high", azure.MessageHeader{Priority: 8}, nil))
	c.expectBodies(c.receiver("/queues/w", azure.ReceiverOptions{Credit: 9}), "high", "low")
}

func TestABackupKeepsTheSections(t *testing.T) {
	b, _, c := start(t)
	sent := &azure.Message{Properties: &azure.MessageProperties{Subject: new("s")}, Value: "v"}
	c.send("/queues/q", sent)
	other, _ := bt.StartBroker(t)
	bt.RestoreTo(t, other, "", bt.BackupOf(t, b, ""), 200)
	c = connect(t, other, azure.ConnOptions{})
	if got := c.next(c.receiver("/queues/q", azure.ReceiverOptions{})); got.Value != "v" || !reflect.DeepEqual(got.Properties, sent.Properties) {
		t.Errorf("got %v with %+v, want the message as it was sent", got.Value, got.Properties)
	}
}

func TestLargeSectionsAreNoPartOfATracedBody(t *testing.T) {
	b, old, c := start(t)
	bt.AwaitFormed(t, b)
	old.Declare("copies", nil)
	old.Bind("copies", "deliver.q", "amq.rabbitmq.trace")
	bt.Request(t, b, bt.Guest, "PUT", "vhosts/%2f", `{"tracing":true}`, 204)
	c.send("/queues/q", &azure.Message{Data: [][]byte{[]byte("body")}, Footer: azure.Annotations{"x-large": make([]byte, 70_000)}})
	c.next(c.receiver("/queues/q", azure.ReceiverOptions{}))
	if d := bt.Next(t, old.Subscribe("copies")); string(d.Body) != "body" {
		t.Errorf("the copy has %d bytes, want only the body", len(d.Body))
	}
}

// A receiver that sends a message on is no producer that retries, whichever section has named the producer.
func TestAReceivedMessageNamesNoProducer(t *testing.T) {
	_, old, c := start(t)
	s, r := c.sender("/queues/q"), c.receiver("/queues/q", azure.ReceiverOptions{})
	for _, sent := range []*azure.Message{
		{Annotations: azure.Annotations{"x-producer": "p", "x-producer-sequence": int64(1)}, ApplicationProperties: map[string]any{"own": "kept"}},
		{ApplicationProperties: map[string]any{"x-producer": "p", "x-producer-sequence": int64(2), "own": "kept"}},
	} {
		sent.Properties, sent.Data = &azure.MessageProperties{Subject: new("s")}, [][]byte{[]byte("m")}
		bt.Must(t, s.Send(c.context(), sent, nil))
		bt.Must(t, s.Send(c.context(), sent, nil)) // This one is a retry.
		got := c.next(r)
		bt.Must(t, r.AcceptMessage(c.context(), got))
		bt.Must(t, s.Send(c.context(), got, nil))
		again := c.next(r)
		bt.Must(t, r.AcceptMessage(c.context(), again))
		bare := []any{again.Properties, again.ApplicationProperties, again.Data}
		if want := []any{sent.Properties, map[string]any{"own": "kept"}, sent.Data}; !reflect.DeepEqual(bare, want) {
			t.Errorf("got %v, want %v", bare, want)
		}
	}
	old.ExpectEmpty("q")
}
