package amqp091clients

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// These rules are in docs/operating/security.md and docs/reference/limits.md.
var accessScenes = []scene{
	{"logins that fail", func(t *tour) {
		l := t.tourist(restrictedUser)
		l.vhost = "/"
		t.refusesLogin(amqp.CodeNotAllowed, l)
		l.vhost = t.name()
		t.refusesLogin(amqp.CodeNotAllowed, l)
		l.password = "wrong"
		t.refusesLogin(amqp.CodeAccessRefused, l)
	}},
	{"permissions", func(t *tour) {
		q, mine := t.queue(nil), "mine."+t.name()
		user := t.enter(t.tourist(restrictedUser))
		user.refuses(amqp.CodeAccessRefused, &amqp.QueueDelete{Queue: q})
		user.refuses(amqp.CodeAccessRefused, &amqp.BasicGet{Queue: q})
		user.refusesPublish(amqp.CodeAccessRefused, note("", q, "a"))
		user.refuses(amqp.CodeAccessRefused, &amqp.QueueDeclare{Queue: mine, Arguments: amqp.Table{"x-dead-letter-exchange": "amq.direct"}})
		user.call(&amqp.QueueDeclare{Queue: mine, Exclusive: true})
		user.refuses(amqp.CodeAccessRefused, &amqp.QueueBind{Queue: mine, Exchange: "amq.direct"})
		t.holds(q)
	}},
	{"user_id", func(t *tour) {
		q := t.queue(nil)
		t.refusesPublish(amqp.CodePreconditionFailed, message{key: q, properties: amqp.Properties{UserID: restrictedUser}})
		t.post(message{key: q, body: []byte("a"), properties: amqp.Properties{UserID: "guest"}})
		t.holds(q, "a")
	}},
	{"a user loses rights, and is deleted", func(t *tour) {
		l := t.newUser()
		t.api(http.MethodPut, "topic-permissions/"+tourVhost+"/"+l.user, stage.Object{"exchange": "amq.topic", "write": "^a$", "read": ""}, nil)
		user := t.enter(l)
		user.post(note("amq.topic", "a", "allowed"))
		user.refusesPublish(amqp.CodeAccessRefused, note("amq.topic", "a", "refused", "CC", []any{"b"}))
		t.api(http.MethodPut, "permissions/"+tourVhost+"/"+l.user, rights(""), nil)
		user.refusesPublish(amqp.CodeAccessRefused, note("amq.topic", "a", "refused"))
		t.api(http.MethodDelete, "users/"+l.user, nil, nil)
		user.awaitForcedEnd()
	}},
	{"a user's limits", func(t *tour) {
		l := t.newUser()
		t.api(http.MethodPut, "user-limits/"+l.user+"/max-channels", stage.Object{"value": 1}, nil)
		user := t.enter(l)
		t.api(http.MethodPut, "user-limits/"+l.user+"/max-connections", stage.Object{"value": 0}, nil)
		t.refusesLogin(amqp.CodeNotAllowed, l)
		user.conn.open()
		user.endedWith(amqp.CodeNotAllowed)
		t.api(http.MethodDelete, "users/"+l.user, nil, nil)
	}},
	{"a vhost has a limit, and is deleted", func(t *tour) {
		l := t.login
		l.vhost = t.name()
		t.api(http.MethodPut, "vhosts/"+l.vhost, stage.Object{}, nil)
		t.api(http.MethodPut, "permissions/"+l.vhost+"/guest", rights(".*"), nil)
		t.api(http.MethodPut, "vhost-limits/"+l.vhost+"/max-queues", stage.Object{"value": 1}, nil)
		visitor := t.enter(l)
		visitor.call(&amqp.QueueDeclare{Queue: "first", Durable: true})
		visitor.refuses(amqp.CodePreconditionFailed, &amqp.QueueDeclare{Queue: "second", Durable: true})
		t.api(http.MethodDelete, "vhosts/"+l.vhost, nil, nil)
		visitor.awaitForcedEnd()
	}},
	{"an operator closes a connection", func(t *tour) {
		q, name := t.queue(nil), t.name()
		l := t.tourist("guest")
		l.properties["connection_name"] = name
		other := t.enter(l)
		other.channel = other.conn.open()
		var list []apitypes.Connection
		t.api(http.MethodGet, "connections", nil, &list)
		i := slices.IndexFunc(list, func(c apitypes.Connection) bool { return c.ClientProperties["connection_name"] == name })
		if i < 0 && t.Faults() > 0 { // Lists leave a broker out for ten seconds after it has failed to answer.
			t.conn.fail(fmt.Errorf("%w: the connection is not in the list", errInterrupted))
		}
		t.want(i >= 0, "the connection in the list")
		if i >= 0 {
			t.api(http.MethodDelete, "connections/"+url.PathEscape(list[i].Name), nil, nil)
			// The client has not read connection.close yet. Without a confirm, it could not learn of a loss.
			other.publish(note("", q, "late"), nil)
			other.awaitForcedEnd()
			t.holds(q, "late")
		}
	}},
}

// newUser adds a user with all rights in the tourist's vhost.
func (t *tour) newUser() login {
	l := t.tourist(t.name())
	t.api(http.MethodPut, "users/"+l.user, stage.Object{"password": l.password, "tags": ""}, nil)
	t.api(http.MethodPut, "permissions/"+tourVhost+"/"+l.user, rights(".*"), nil)
	return l
}

func (t *tour) awaitForcedEnd() {
	t.eventually("the connection's end", func() bool { return false })
	t.endedWith(amqp.CodeConnectionForced)
}
