package lanes

import (
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// SendToGateway sends a leader's message to a gateway, and returns false if the message is lost.
// After a loss, the gateway must resume its session. SendRefusals asks the gateway to do so once the
// lane works again.
func (l *Lanes) SendToGateway(to string, m *gateway.Message) bool {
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

// SendRefusals asks gateways to resume if they missed a message from a local leader.
func (l *Lanes) SendRefusals() {
	l.mu.Lock()
	refusals := l.mu.refusals
	l.mu.refusals = make(map[string]map[entry.GroupID]uint64)
	l.mu.Unlock()
	for _, to := range slices.Sorted(maps.Keys(refusals)) {
		for _, g := range slices.Sorted(maps.Keys(refusals[to])) {
			l.SendToGateway(to, gateway.NewNotLeader(g, refusals[to][g]))
		}
	}
}

// ForgetRefusals is called when a broker goes down. Its gateways start afresh after a restart.
func (l *Lanes) ForgetRefusals(name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.mu.refusals, name)
}
