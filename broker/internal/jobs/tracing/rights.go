package tracing

import (
	"errors"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/traces"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// maxAnswers bounds the results of permission checks that a search remembers.
const maxAnswers = 10_000

// Viewer holds the rights of the user who searches.
type Viewer struct {
	// Check returns apitypes.ErrForbidden if the viewer lacks a permission. It is login.Identity.Check.
	Check func(login.Question) error
	// Owns reports whether the viewer may see a user's connections.
	Owns func(user string) bool
}

// rights decides what one search may show. A search never matches a step that it may not show, so its
// result reveals nothing about such a step.
type rights struct {
	Viewer
	vhost   string
	answers map[login.Question]bool
	err     error // an authorization backend has not answered, so the search must fail
}

// mayRead checks a read permission, and remembers the answer. Once a check has got no answer (v.err), mayRead
// refuses all questions that it doesn't remember.
func (v *rights) mayRead(q login.Question) bool {
	q.Vhost, q.Action = v.vhost, users.Read
	if may, known := v.answers[q]; known {
		return may
	}
	if v.err != nil {
		return false
	}
	err := v.Check(q)
	if !errors.Is(err, apitypes.ErrForbidden) {
		v.err = err // nil if the viewer has the permission
	}
	if v.answers == nil || len(v.answers) >= maxAnswers {
		v.answers = map[login.Question]bool{}
	}
	v.answers[q] = err == nil
	return err == nil
}

func (v *rights) mayReadQueue(name string) bool {
	return name != "" && v.mayRead(login.Question{Kind: topology.QueueKind, Name: name})
}

// mayBind reports whether the viewer could bind a queue to the exchange with this key. That needs the read
// permission for the exchange, and the topic permission for the key.
func (v *rights) mayBind(exchange, key string) bool {
	return exchange != "" && v.mayRead(login.Question{Kind: topology.ExchangeKind, Name: exchange}) &&
		v.mayRead(login.Question{Kind: topology.ExchangeKind, Name: exchange, Topic: true, Key: key})
}

func (r *record) hasQueue() bool { return r.Queue != "" || len(r.Queues) > 0 }

func (r *record) anyQueue(is func(name string) bool) bool {
	return is(r.Queue) || slices.ContainsFunc(r.Queues, is)
}

// mayUseFirehose reports whether the viewer could get the message from the firehose, the exchange that offers a copy
// of each publish.
func (v *rights) mayUseFirehose(r *record) bool {
	return v.mayBind(traces.FirehoseExchange, "publish."+r.Exchange)
}

// maySee reports whether the viewer may see a step. The viewer must be allowed to read one of the step's queues. For a
// message that has reached no queue, it must be allowed to bind to the exchange or to the firehose.
func (v *rights) maySee(r *record) bool {
	if !r.hasQueue() {
		return v.mayUseFirehose(r) || v.mayBind(r.Exchange, r.RoutingKey)
	}
	return r.anyQueue(v.mayReadQueue)
}

// maySeeBody reports whether the viewer could also get the body by consuming, from one of the step's queues or from
// the firehose. Exclusive queues don't count. Such queues often hold replies, under names that the broker generates.
// A user who uses them needs the read permission for all generated names, and could otherwise see the replies to
// other users.
func (v *rights) maySeeBody(r *record) bool {
	mayConsume := func(name string) bool { return !slices.Contains(r.Exclusive, name) && v.mayReadQueue(name) }
	return r.anyQueue(mayConsume) || v.mayUseFirehose(r)
}
