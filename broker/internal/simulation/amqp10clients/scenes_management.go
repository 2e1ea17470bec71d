package amqp10clients

import (
	"net/http"
	"strings"

	wire "github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

var managementScenes = []scene{
	{name: "the life of a queue", play: (*tour).manageQueue},
	{name: "exchanges and bindings", play: (*tour).manageBindings},
	{name: "bad requests", play: (*tour).sendBadRequests},
	{name: "a deleted queue", play: (*tour).deleteUnderLinks},
}

func (t *tour) manageQueue() {
	name := t.prefix + "a b"
	path := queueAddress(name)
	settings := object{"arguments": object{"x-queue-type": "quorum", "x-max-length": 100}}
	t.ask(http.MethodPut, path, settings, http.StatusCreated)
	t.ask(http.MethodPut, path, settings, http.StatusOK)
	t.ask(http.MethodPut, path, object{"arguments": object{"x-queue-type": "quorum", "x-max-length": 5}}, http.StatusConflict)
	l := t.senderTo(path)
	t.accepts(l, data("one"))
	t.accepts(l, data("two"))
	q := t.ask(http.MethodGet, path, nil, http.StatusOK)
	t.expect("the queue's name", text(q.Lookup("name")), name)
	t.expect("the queue's type", text(q.Lookup("type")), "quorum")
	t.expect("the queue's length", q.Lookup("message_count").Uint(), 2)
	purged := t.ask(http.MethodDelete, path+"/messages", nil, http.StatusOK)
	t.expectRemoved("the number of purged messages", purged, 2)
	t.drains(t.receiverFrom(name))
	t.refuses(wire.Detach, "resource-deleted", func() { t.ask(http.MethodDelete, path, nil, http.StatusOK) })
	t.ask(http.MethodGet, path, nil, http.StatusNotFound)
}

// expectRemoved checks the answer to a purge or a deletion. If the leader's answer is lost, the broker repeats
// the request, which then finds no messages.
func (t *tour) expectRemoved(what string, answer wire.Value, want uint64) {
	got := answer.Lookup("message_count").Uint()
	if got == 0 {
		t.interrupted("is told that %s is 0", what)
	}
	t.expect(what, got, want)
}

func (t *tour) manageBindings() {
	queue := t.declareQueue("q", nil)
	inner := t.declareExchange("inner", object{"type": "fanout", "internal": true})
	outer := t.prefix + "outer"
	t.ask(http.MethodPut, "/exchanges/"+outer, object{}, http.StatusNoContent)
	t.ask(http.MethodPost, "/bindings", object{"source": inner, "destination_queue": queue}, http.StatusNoContent)
	binding := object{"source": outer, "destination_exchange": inner, "binding_key": "a b", "arguments": object{"n": 1}}
	t.ask(http.MethodPost, "/bindings", binding, http.StatusNoContent)
	l := t.senderTo("/exchanges/" + outer + "/a%20b")
	t.accepts(l, data("routed"))
	m := t.gets(t.receiverFrom(queue), "routed")
	t.expect("x-exchange", text(m.MessageAnnotations.Lookup("x-exchange")), outer)
	t.expect("x-routing-key", text(m.MessageAnnotations.Lookup("x-routing-key")), "a b")

	found := t.ask(http.MethodGet, "/bindings?src="+outer+"&dste="+inner+"&key=a%20b", nil, http.StatusOK)
	t.ask(http.MethodDelete, text(element(found, 0).Lookup("location")), nil, http.StatusNoContent)
	t.sends(l, wire.Released, "", data("unrouted"))
	t.refuses(wire.Detach, "unauthorized-access", func() { t.senderTo("/exchanges/" + inner) })
	t.ask(http.MethodDelete, "/exchanges/"+outer, nil, http.StatusNoContent)
	t.sendsTooLate(l, "not-found")
}

func (t *tour) sendBadRequests() {
	for _, r := range []struct {
		method, path string
		body         any
		status       int
	}{
		{http.MethodGet, queueAddress(t.prefix + "missing"), nil, http.StatusNotFound},
		{http.MethodGet, "/nothing/x", nil, http.StatusBadRequest},
		{http.MethodPut, queueAddress(t.prefix), "no map", http.StatusBadRequest},
		{http.MethodPut, queueAddress(t.prefix), object{"durable": "yes"}, http.StatusBadRequest},
		{http.MethodPut, queueAddress(strings.Repeat("q", 256)), object{}, http.StatusBadRequest},
		{http.MethodPut, "/queues/amq.mine", object{}, http.StatusForbidden},
		{http.MethodPut, "/exchanges/" + t.prefix, object{"type": "unknown"}, http.StatusBadRequest},
		{http.MethodDelete, "/exchanges/amq.headers", nil, http.StatusForbidden},
		{http.MethodPost, "/bindings", object{"source": "amq.direct", "destination_queue": t.prefix}, http.StatusBadRequest},
		{http.MethodPost, "/bindings", object{"source": "amq.direct"}, http.StatusBadRequest},
		{http.MethodPut, "/auth/tokens", "no binary", http.StatusBadRequest},
	} {
		t.ask(r.method, r.path, r.body, r.status)
	}
	t.drains(t.responses)
	t.refuses(wire.Detach, "precondition-failed", func() { t.senderTo(managementNode).send(data("no link takes the response")) })
}

func (t *tour) deleteUnderLinks() {
	path := queueAddress(t.prefix + "q")
	t.ask(http.MethodPut, path, object{}, http.StatusCreated)
	l := t.senderTo(path)
	t.accepts(l, data("dropped"))
	deleted := t.ask(http.MethodDelete, path, nil, http.StatusOK)
	t.expectRemoved("the number of deleted messages", deleted, 1)
	t.sendsTooLate(l, "resource-deleted")
	t.expect("the number of messages without an outcome", len(t.awaited), 1)
}

// sendsTooLate sends on a link whose target is deleted, and expects the link's end. A broker that can't refresh its
// topology in time doesn't know whether the target has come back. It then nacks the message, and keeps the link.
func (t *tour) sendsTooLate(l *link, condition string) {
	t.refuses(wire.Detach, condition, func() {
		late := l.send(data("too late"))
		t.await("an answer", func() bool { return t.refused || late.outcome != 0 })
		if late.wasNacked() {
			t.interrupted("gets a nack")
		}
	})
}
