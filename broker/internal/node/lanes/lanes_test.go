package lanes

import (
	"bytes"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/node/peermsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/backbone"
)

// recorder is a backbone that records the messages of its lanes, or refuses them with err.
type recorder struct {
	noBackbone
	err  error
	sent [][]byte
}

func (r *recorder) SendLane(_ backbone.Class, _ []string, payload ...[]byte) error {
	if r.err == nil {
		r.sent = append(r.sent, slices.Concat(payload...))
	}
	return r.err
}

func (r *recorder) expect(t *testing.T, want ...[]byte) {
	t.Helper()
	if !slices.EqualFunc(r.sent, want, bytes.Equal) {
		t.Errorf("the lane has carried %x, want %x", r.sent, want)
	}
}

// newRefusingLane returns a lane to b2 whose backbone answers with an error.
func newRefusingLane(err error) (*Lanes, *recorder) {
	l, r := New(false), &recorder{err: err}
	l.Use(r)
	l.Add("b2")
	return l, r
}

func TestNoMessageOvertakesTheQueueOfAFullLane(t *testing.T) {
	l, r := newRefusingLane(backbone.ErrFull)
	first, second := groupmsg.Message{Body: groupmsg.AskNeeded{}}, peermsg.CatchUp{Left: 1}
	l.SendTo("b2", gateway.ToLeader, first)
	r.err = nil
	l.Tell("b2", second)
	r.expect(t)
	l.Drain("b2")
	r.expect(t, first.Append([]byte{gateway.ToLeader}), peermsg.Append([]byte{gateway.ToGateway}, second))
}

func TestAGatewayThatMissedAMessageIsAskedOnceToResume(t *testing.T) {
	l, r := newRefusingLane(backbone.ErrDown)
	l.SendToGateway("b2", groupmsg.Message{Group: 3, Term: 4, Body: groupmsg.Results{}})
	l.SendRefusals()
	r.err = nil
	l.SendRefusals()
	l.SendRefusals()
	r.expect(t, groupmsg.Message{Group: 3, Term: 4, Body: groupmsg.NotLeader{}}.Append([]byte{gateway.ToGateway}))
}
