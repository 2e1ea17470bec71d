package lanes

import (
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A gateway that has missed a leader's message must resume its session, but doesn't know of the loss. So the
// leader's broker notes each loss, and later sends the gateway a refusal: the message "not leader". A refusal makes
// the gateway greet the leader again, and so resume.

// SendToGateway sends a leader's message to a gateway. If the message is lost, SendToGateway notes that the gateway
// needs a refusal, and returns false.
func (l *Lanes) SendToGateway(to string, m groupmsg.Message) bool {
	if l.SendTo(to, gateway.ToGateway, m) {
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.refusals[to] == nil {
		l.mu.refusals[to] = make(map[entry.GroupID]uint64)
	}
	l.mu.refusals[to][m.Group] = m.Term
	return false
}

// SendRefusals sends the noted refusals. It is called periodically. A refusal that is lost too is noted again.
func (l *Lanes) SendRefusals() {
	l.mu.Lock()
	refusals := l.mu.refusals
	l.mu.refusals = make(map[string]map[entry.GroupID]uint64)
	l.mu.Unlock()
	for _, to := range slices.Sorted(maps.Keys(refusals)) {
		for _, g := range slices.Sorted(maps.Keys(refusals[to])) {
			l.SendToGateway(to, groupmsg.Message{Group: g, Term: refusals[to][g], Body: groupmsg.NotLeader{}})
		}
	}
}

// ForgetRefusals drops the refusals for a broker that has become unreachable. Its gateways will greet their leaders
// again anyway: either that broker restarts, or it notices the broken connection too.
func (l *Lanes) ForgetRefusals(name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.mu.refusals, name)
}
