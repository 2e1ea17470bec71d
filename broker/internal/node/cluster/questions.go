package cluster

import (
	"context"
	"errors"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
)

const (
	// maxQuestions bounds the requests served concurrently. Further requests get an empty answer.
	maxQuestions = 8
	// maxAnswer bounds an answer, in bytes, because it shares a lane with client traffic.
	maxAnswer = 4 << 20
)

var errNoAnswer = errors.New("no answer from the other broker: the answer is too large, or the broker is busy")

// Ask sends a request to another broker's HTTP API and waits for the answer.
// The name may be that of no member, such as "" for an unknown leader.
func (c *Cluster) Ask(ctx context.Context, to string, question []byte) ([]byte, error) {
	answer, err := c.asker.Ask(ctx, gateway.Question{To: to, Request: gateway.NewAsk(c.asker.NextCall(), question)})
	if err == nil && len(answer.Bytes) == 0 {
		err = errNoAnswer
	}
	return answer.Bytes, err
}

// answer handles a MsgAsk in a new goroutine, so that later messages need not wait for the answer.
func (c *Cluster) answer(from string, m *gateway.Message) {
	reply := func(answer []byte) {
		c.answering.Add(-1)
		c.SendTo(from, gateway.ToGateway, gateway.NewAnswer(m.Call, answer))
	}
	if c.answering.Add(1) > maxQuestions || !c.Broker.Ready() {
		reply(nil)
		return
	}
	question := m.Payload()
	started := c.Spawn(func() {
		answer := c.Broker.Answer(question)
		if len(answer) > maxAnswer {
			answer = nil
		}
		reply(answer)
	})
	if !started { // The broker is stopping.
		reply(nil)
	}
}
