package cluster

import (
	"context"
	"errors"
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
)

const (
	// maxQuestions bounds the requests served concurrently. Further requests get an empty answer.
	maxQuestions = 8
	// maxAnswer bounds an answer, in bytes, because it shares a link with client traffic.
	maxAnswer = 4 << 20
)

var errNoAnswer = errors.New("no answer from the other broker: the answer is too large, or the broker is busy")

// questions tracks requests between the brokers' HTTP APIs.
type questions struct {
	mu      sync.Mutex
	next    uint64
	waiting map[uint64]chan<- []byte // answer channels of capacity 1, by gateway.Message.Call
	served  int
}

// Ask sends a request to another broker's HTTP API and waits for the answer.
// The name may be that of no member, such as "" for an unknown leader.
func (c *Cluster) Ask(ctx context.Context, to string, question []byte) ([]byte, error) {
	q := &c.questions
	answers := make(chan []byte, 1)
	q.mu.Lock()
	if q.waiting == nil {
		q.waiting = make(map[uint64]chan<- []byte)
	}
	q.next++
	call := q.next
	q.waiting[call] = answers
	q.mu.Unlock()
	defer func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		delete(q.waiting, call)
	}()
	if !c.SendTo(to, gateway.ToGateway, gateway.NewAsk(call, question)) {
		return nil, errNoAnswer
	}
	select {
	case answer := <-answers:
		if len(answer) == 0 {
			return nil, errNoAnswer
		}
		return answer, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// receive answers a request in a new goroutine, so that later messages need not wait for the answer.
func (q *questions) receive(c *Cluster, from string, m *gateway.Message) {
	reply := func(answer []byte) { c.SendTo(from, gateway.ToGateway, gateway.NewAnswer(m.Call, answer)) }
	q.mu.Lock()
	answers := q.served < maxQuestions && c.Broker.Ready()
	if answers {
		q.served++
	}
	q.mu.Unlock()
	if !answers {
		reply(nil)
		return
	}
	question := m.Payload()
	answered := c.Spawn(func() {
		answer := c.Broker.Answer(question)
		if len(answer) > maxAnswer {
			answer = nil
		}
		q.mu.Lock()
		q.served--
		q.mu.Unlock()
		reply(answer)
	})
	if !answered { // The broker is stopping.
		reply(nil)
	}
}

func (q *questions) receiveAnswer(m *gateway.Message) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if answers := q.waiting[m.Call]; answers != nil {
		delete(q.waiting, m.Call)
		answers <- m.Payload()
	}
}
