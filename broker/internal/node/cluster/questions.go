package cluster

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/node/lanes"
	"github.com/mirrormq/mirrormq/broker/internal/node/peermsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/base"
)

const (
	// maxQuestions bounds the requests served concurrently. Further requests get an empty answer.
	maxQuestions = 8
	// maxAnswer bounds an answer, in bytes, because it shares a lane with client traffic.
	maxAnswer = 4 << 20
)

var errNoAnswer = errors.New("no answer from the other broker: the answer is too large, or the broker is busy")

// Questions owns the requests between the HTTP APIs of two brokers, and those about replicas.
type Questions struct {
	base.Runtime
	lanes  *lanes.Lanes
	asker  *gateway.Asker
	broker interface {
		Ready() bool
		Answer([]byte) []byte
	}
	report func() []byte // Config.ReportReplicas

	answering atomic.Int32 // the number of requests being served
}

// Ask sends a request to another broker's HTTP API and waits for the answer. If the recipient is no member, such as
// "" for an unknown leader, Ask returns an error.
func (q *Questions) Ask(ctx context.Context, to string, question []byte) ([]byte, error) {
	answer, err := q.asker.AskWith(ctx, to, func(call uint64) bool {
		return q.lanes.Tell(to, peermsg.Question{Call: call, Payload: question})
	})
	if err == nil && len(answer) == 0 {
		err = errNoAnswer
	}
	return answer, err
}

// answer handles a peermsg.Question in a new goroutine, so that later messages need not wait for the answer.
func (q *Questions) answer(from string, m peermsg.Question) {
	reply := func(answer []byte) {
		q.answering.Add(-1)
		q.lanes.Tell(from, peermsg.Answer{Call: m.Call, Payload: answer})
	}
	if q.answering.Add(1) > maxQuestions || !q.broker.Ready() {
		reply(nil)
		return
	}
	question := slices.Clone(m.Payload) // The payload points into the received message.
	started := q.Spawn(func() {
		answer := q.broker.Answer(question)
		if len(answer) > maxAnswer {
			answer = nil
		}
		reply(answer)
	})
	if !started { // The broker is stopping.
		reply(nil)
	}
}

// AskForReplicas returns the result of another broker's Config.ReportReplicas.
func (q *Questions) AskForReplicas(ctx context.Context, to string) ([]byte, error) {
	return q.asker.AskWith(ctx, to, func(call uint64) bool { return q.lanes.Tell(to, peermsg.ReplicaQuestion{Call: call}) })
}

func (q *Questions) reportReplicas(to string, m peermsg.ReplicaQuestion) {
	q.Spawn(func() { q.lanes.Tell(to, peermsg.Answer{Call: m.Call, Payload: q.report()}) })
}
