package amqp10clients

import (
	"net/http"
	"strings"

	wire "github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

var addressScenes = []scene{
	{name: "old addresses of queues", play: (*tour).useOldQueueAddresses, fragile: true},
	{name: "old addresses of exchanges", play: (*tour).useOldExchangeAddresses, fragile: true},
	{name: "dynamic links", play: (*tour).useDynamicLinks, fragile: true},
	{name: "direct replies", play: (*tour).replyDirectly, fragile: true},
	{name: "the anonymous terminus", play: (*tour).useAnonymousTerminus},
}

func properties(given fields) described { return section(wire.SectionProperties, given) }

func (t *tour) useOldQueueAddresses() {
	name := t.prefix + "a/b"
	escaped := t.prefix + "a%2Fb"
	t.accepts(t.sender(fields{terminusAddress: "/queue/" + escaped, terminusDurable: uint32(1)}, nil), data("declares"))
	t.declared = append(t.declared, queueAddress(name))
	t.expect("durable", t.ask(http.MethodGet, queueAddress(name), nil, http.StatusOK).Lookup("durable").IsTrue(), true)
	t.accepts(t.senderTo(escaped), data("bare"))
	t.accepts(t.senderTo("/amq/queue/"+escaped), data("amq"))
	t.accepts(t.senderTo("/queue"), properties(fields{propertySubject: name}), data("subject"))
	t.drains(t.receiver(address(name), nil), "declares", "bare", "amq", "subject")

	t.senderTo("/queue/" + t.prefix + "c%20d")
	path := queueAddress(t.prefix + "c d")
	t.declared = append(t.declared, path)
	t.expect("durable", t.ask(http.MethodGet, path, nil, http.StatusOK).Lookup("durable").IsTrue(), false)
}

func (t *tour) useOldExchangeAddresses() {
	exchange := "/exchange/" + t.declareExchange("x", object{})
	l := t.receiver(address(exchange+"/key"), nil)
	withKey := t.senderTo(exchange + "/key")
	t.accepts(withKey, data("key"))
	bySubject := t.senderTo(exchange)
	t.accepts(bySubject, properties(fields{propertySubject: "key"}), data("subject"))
	t.sends(bySubject, wire.Released, "", properties(fields{propertySubject: "other"}), data("unrouted"))
	tooLong := strings.Repeat("k", 256)
	t.sends(bySubject, wire.Rejected, "amqp:precondition-failed", properties(fields{propertySubject: tooLong}), data("long"))
	t.drains(l, "key", "subject")
	l.detach()
	t.sends(withKey, wire.Released, "", data("the queue has ended with its link"))

	topic := t.receiver(address("/topic/"+t.prefix+".*"), nil)
	t.accepts(t.senderTo("/topic/"+t.prefix+".news"), data("topic"))
	t.gets(topic, "topic")
}

func (t *tour) useDynamicLinks() {
	l := t.receiver(fields{terminusDynamic: true}, nil)
	path := text(l.terminus[terminusAddress])
	t.accepts(t.senderTo(path), data("to the source"))
	t.settle(accepted, t.gets(l, "to the source"))
	l.detach()
	t.ask(http.MethodGet, path, nil, http.StatusNotFound)

	l = t.sender(fields{terminusDynamic: true}, nil)
	t.accepts(l, data("to the target"))
	t.gets(t.receiver(address(text(l.terminus[terminusAddress])), nil), "to the target")
	t.refuses(wire.Detach, "resource-deleted", l.detach)
}

func (t *tour) replyDirectly() {
	source := fields{terminusDynamic: true, sourceCapabilities: symbol("rabbitmq:volatile-queue")}
	l := t.receiver(source, fields{attachSndSettleMode: modeSettled})
	path := text(l.terminus[terminusAddress])
	l.grant(1) // A direct reply waits in no queue.
	t.expect("the type", text(t.ask(http.MethodGet, path, nil, http.StatusOK).Lookup("type")), "rabbitmq:volatile-queue")
	t.accepts(t.senderTo(path), data("reply"))
	t.gets(l, "reply")
}

// useAnonymousTerminus shows that a message that is wrong by itself leaves its link alone.
func (t *tour) useAnonymousTerminus() {
	queue := t.declareQueue("q", nil)
	to := queueAddress(queue)
	l := t.sender(fields{terminusAddress: nil}, nil)
	t.sends(l, wire.Rejected, "amqp:precondition-failed", data("no address"))
	t.sends(l, wire.Rejected, "amqp:precondition-failed", properties(fields{propertyTo: "/queues/a/b"}), data("bad address"))
	t.sends(l, wire.Rejected, "amqp:not-found", properties(fields{propertyTo: "/exchanges/" + t.prefix}), data("no exchange"))
	t.sends(l, wire.Released, "", properties(fields{propertyTo: queueAddress(t.prefix)}), data("no queue"))
	t.sends(l, wire.Rejected, "amqp:invalid-field", properties(fields{propertyTo: to, propertyUserID: 7}), data("bad user"))
	t.sends(l, wire.Rejected, "amqp:decode-error", data("wrong order"), properties(fields{propertyTo: to}))
	t.accepts(l, properties(fields{propertyTo: to, propertyUserID: []byte("guest")}), data("good"))
	t.refuses(wire.Detach, "unauthorized-access", func() {
		l.send(properties(fields{propertyTo: to, propertyUserID: []byte("other")}), data("another user"))
	})
	t.expect("the queue's length", t.ask(http.MethodGet, to, nil, http.StatusOK).Lookup("message_count").Uint(), 1)
}
