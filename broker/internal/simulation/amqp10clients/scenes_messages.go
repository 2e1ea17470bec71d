package amqp10clients

import (
	"bytes"
	"net/http"
	"strings"

	wire "github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

var messageScenes = []scene{
	{name: "sections", play: (*tour).keepSections},
	{name: "outcomes", play: (*tour).countDeliveries, fragile: true},
	{name: "pre-settled links", play: (*tour).presettle, fragile: true},
	{name: "a full queue", play: (*tour).overflow},
	{name: "a closed window", play: (*tour).closeWindow, fragile: true},
	{name: "filters", play: (*tour).filterStream},
}

// keepSections sends one of several bodies through a queue and through a stream.
func (t *tour) keepSections() {
	bodies := []list{
		{data("one"), data("two"), section(wire.SectionFooter, symbols{"x-sum": 3})},
		{data(strings.Repeat("large", 20<<10)), data("tail")},
		{section(wire.SectionValue, object{"list": list{1, true, nil}})},
		{section(wire.SectionSequence, list{1}), section(wire.SectionSequence, list{"two"})},
		{data("")},
	}
	bare := append(list{
		properties(fields{propertyMessageID: uint64(7), propertySubject: "news", propertyCorrelationID: []byte{0, 255}}),
		section(wire.SectionApplicationProperties, object{"count": uint8(3), "name": symbol("n")}),
	}, bodies[t.IntN(len(bodies))]...)
	annotations := list{
		section(wire.SectionDeliveryAnnotations, symbols{"x-hop": 1}),
		section(wire.SectionMessageAnnotations, symbols{"x-opt-colour": "blue"}),
	}
	for _, kind := range []string{"classic", "stream"} {
		name := t.declareQueue(kind, object{"x-queue-type": kind})
		t.accepts(t.senderTo(queueAddress(name)), append(annotations, bare...)...)
		m := t.next(t.receiver(streamSource(name, symbols{offsetFilter: "first"}), nil))
		if want := encode(nil, bare...); !bytes.Equal(m.Bare, want) {
			t.failf("the %s has changed the bare message to %.200q, want %.200q", kind, m.Bare, want)
		}
		t.expect("the annotation", text(m.MessageAnnotations.Lookup("x-opt-colour")), "blue")
		t.expect("the type of the delivery annotations", m.DeliveryAnnotations.Kind, wire.Null)
	}
}

// countDeliveries takes one message through the manual's table of outcomes.
func (t *tour) countDeliveries() {
	dead := t.declareQueue("dead", nil)
	queue := t.declareQueue("q", object{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead})
	t.accepts(t.senderTo(queueAddress(queue)), data("counted"))
	gets := func(l *link, redelivered bool, count uint32) *arrival {
		m := t.gets(l, "counted")
		t.expect("redelivered", m.isRedelivered(), redelivered)
		t.expect("the delivery-count", element(m.Header, headerDeliveryCount).Or(0), count)
		return m
	}
	l := t.receiverFrom(queue)
	t.settle(released, gets(l, false, 0))
	t.settle(modified, gets(l, true, 0))
	t.settle(failed, gets(l, true, 0))
	gets(l, true, 1)
	l.detach()
	other := t.begin(wideWindow)
	gets(other.receiver(address(queueAddress(queue)), nil), true, 1)
	other.end()
	l = t.receiverFrom(queue)
	t.settle(undeliverable, gets(l, true, 2))

	letters := t.receiverFrom(dead)
	m := gets(letters, true, 1)
	t.expect("the consumer's annotation", text(m.MessageAnnotations.Lookup("x-opt-why")), "busy")
	t.expect("the reason", text(m.MessageAnnotations.Lookup("x-first-death-reason")), "rejected")
	t.propose(accepted, m)
	t.awaitSettlements()
	letters.detach()
	t.drains(t.receiverFrom(dead))
	t.drains(l)
}

func (t *tour) presettle() {
	queue := t.declareQueue("q", nil)
	source := address(queueAddress(queue))
	settled := fields{attachSndSettleMode: modeSettled}
	out := t.sender(source, settled)
	out.send(data("one"))
	out.send(data("two"))
	in := t.receiver(source, settled)
	t.gets(in, "one")
	t.gets(in, "two")
	in.detach()
	t.drains(t.receiverFrom(queue))
	t.refuses(wire.Detach, "decode-error", func() { out.send("no section") }) // No outcome can tell the client.
}

func (t *tour) overflow() {
	path := queueAddress(t.declareQueue("q", object{"x-max-length": 1, "x-overflow": "reject-publish"}))
	l := t.senderTo(path)
	t.accepts(l, data("fits"))
	t.sends(l, wire.Rejected, "amqp:resource-limit-exceeded", data("too many"))
	t.expect("the queue's length", t.ask(http.MethodGet, path, nil, http.StatusOK).Lookup("message_count").Uint(), 1)
}

// closeWindow shows that a session without room stops no other session, and loses nothing.
func (t *tour) closeWindow() {
	path := queueAddress(t.declareQueue("q", nil))
	stopped := t.begin(0)
	l := stopped.receiver(address(path), nil)
	l.grant(1)
	body := strings.Repeat("wide", 2<<10)
	t.accepts(t.senderTo(path), data(body))
	t.expect("the number of consumers", t.ask(http.MethodGet, path, nil, http.StatusOK).Lookup("consumer_count").Uint(), 1)
	stopped.window = 1
	t.drains(l, body)
	stopped.end()
}

func (t *tour) filterStream() {
	stream := t.declareQueue("s", object{"x-queue-type": "stream"})
	out := t.senderTo(queueAddress(stream))
	for size, colour := range []string{"red", "green", "grey"} {
		t.accepts(out,
			section(wire.SectionMessageAnnotations, symbols{"x-stream-filter-value": colour}),
			properties(fields{propertySubject: colour}),
			section(wire.SectionApplicationProperties, object{"size": size}),
			data(colour))
	}
	for _, c := range []struct {
		filter described
		want   []string
	}{
		{filter("amqp:properties-filter", symbols{"subject": "&p:gre"}), []string{"green", "grey"}},
		{filter("amqp:application-properties-filter", object{"size": 2}), []string{"grey"}},
		{filter("amqp:sql-filter", "size < 2 AND p.subject LIKE '%e%'"), []string{"red", "green"}},
		{filter("rabbitmq:stream-filter", "green"), []string{"green"}},
	} {
		l := t.receiver(streamSource(stream, symbols{offsetFilter: "first", "chosen": c.filter}), nil)
		t.expect("the filter's presence in the answer", l.terminus[sourceFilter].Lookup("chosen").Kind != wire.Null, true)
		for _, body := range c.want {
			t.gets(l, body)
		}
		t.drains(l)
		l.detach()
	}
	for _, bad := range []described{filter("amqp:sql-filter", "size <"), filter("example:unknown", 1)} {
		t.refuses(wire.Detach, "invalid-field", func() { t.receiver(streamSource(stream, symbols{"chosen": bad}), nil) })
	}
	t.refuses(wire.Detach, "precondition-failed", func() { t.receiver(streamSource(stream, symbols{offsetFilter: "never"}), nil) })
}
