package amqp10server

import (
	"context"
	"net/http"
	"slices"
	"strconv"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

// The management node takes requests in the form of HTTP on one link, and responds on another link of the same
// name and session (OASIS "AMQP Request-Response Messaging with Link Pairing", and the draft "HTTP over AMQP").
// A request has its method in the subject, and its path in "to". The response has its status in the subject.

const (
	managementNode = "/management"
	// maxResponses bounds the responses that wait for credit or for the window, in a session.
	maxResponses = 1024
)

// responder is the part of a link on which the client receives responses. The writer owns it.
type responder struct{ responseCredit messaging.Credit }

// manage handles a request. A request that fails gets a response too, unless the user lacks a permission.
func (l *link) manage(ctx context.Context, m *amqp10.Message) error {
	var pair *link
	for _, other := range l.session.links {
		if other.manages && other.consumes && !other.detached && other.name == l.name {
			pair = other
		}
	}
	if pair == nil {
		return faultf(ofLink, "precondition-failed", "the session has no link named %.100q that receives from %s", l.name, managementNode)
	}
	properties := m.Properties.Elements()
	_, id := properties.NextEncoded()
	properties.Next() // user-id
	path := properties.Next()
	method := properties.Next()
	section, body, _, _ := amqp10.CutSection(m.Body)
	if section != amqp10.SectionValue {
		body = amqp10.Value{}
	}
	r := request{link: l, method: string(method.Bytes), body: body}
	status, value, err := r.serve(ctx, string(path.Bytes))
	if err != nil {
		f := l.conn.explain(err)
		status = r.statusOf(f)
		if status == 0 {
			return f
		}
		l.conn.Log.Info("management request refused", "status", status, "err", f)
		value = amqp10.AppendString(nil, f.description)
	}
	if !l.delivery.settled {
		l.Send(func(dst []byte) []byte {
			return l.appendOutcome(dst, l.delivery.id, l.delivery.id, amqp10.Accepted, nil)
		})
	}
	pair.respond(encodeResponse(id, status, value))
	return nil
}

// statusOf returns the status for a request's error, or 0 if the error must end the session or the connection.
func (r *request) statusOf(f *fault) int {
	switch {
	case f.scope == ofSession && r.reserved:
		return http.StatusForbidden
	case f.scope != ofLink:
		return 0
	case f.condition == "amqp:not-found" && !r.binds:
		return http.StatusNotFound
	case f.condition == "amqp:precondition-failed" && r.method == http.MethodPut:
		return http.StatusConflict
	}
	return http.StatusBadRequest
}

// encodeResponse takes the request's id and the response's body as encoded values. Both may be empty.
func encodeResponse(id []byte, status int, body []byte) []byte {
	if len(id) == 0 {
		id = nil
	}
	if body == nil {
		body = amqp10.AppendNull(nil)
	}
	b := amqp10.NewComposite(nil, amqp10.SectionProperties).Null(3).Text(strconv.Itoa(status)).Null(1).Encoded(id).End()
	b = append(amqp10.AppendDescriptor(b, amqp10.SectionApplicationProperties), object{"http:response": text("1.1")}.encoded()...)
	return append(amqp10.AppendDescriptor(b, amqp10.SectionValue), body...)
}

// respond sends a response as soon as the link has credit, and the session's window has room.
func (l *link) respond(response []byte) {
	o := &l.session.out
	l.conn.inOrder(len(response), func(dst []byte) []byte {
		if len(o.responses) >= maxResponses {
			l.fail(faultf(ofLink, "resource-limit-exceeded", "%d responses wait for credit", maxResponses))
			return dst
		}
		l.conn.holdOutput(len(response))
		o.responses = append(o.responses, waiting{l, response})
		return o.appendResponses(dst)
	})
}

// creditResponses is like Channel.SetCredit, for a link with responses.
func (l *link) creditResponses(count, credit uint32, drain, echo bool) {
	o := &l.session.out
	l.conn.inOrder(0, func(dst []byte) []byte {
		account := &l.responseCredit
		account.Set(count, credit)
		dst = o.appendResponses(dst)
		if drain {
			account.Use(account.Left)
		}
		if drain || echo {
			return o.appendCredit(dst, l, account.Count, account.Left, drain)
		}
		return dst
	})
}

// appendResponses appends the waiting responses that may go now.
func (o *output) appendResponses(dst []byte) []byte {
	o.responses = slices.DeleteFunc(o.responses, func(r waiting) bool {
		goes := o.hasRoom() && r.of.responseCredit.Left > 0
		if goes {
			r.of.responseCredit.Use(1)
			r.of.conn.holdOutput(-len(r.bytes))
			dst = o.appendTransfer(dst, o.beginDelivery(r.of), r.bytes)
		}
		return goes
	})
	return dst
}
