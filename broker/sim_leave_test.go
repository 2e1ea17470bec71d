package broker

import (
	"context"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// leave asks for a broker to be removed once its replicas have moved, or cancels such a request. Only
// one broker leaves at a time.
func (s *simulation) leave(by *simProcess, name string) {
	stays := s.chance(4)
	s.counts.leaves++
	s.tell("%s requests the removal of %s; cancels a pending removal instead: %v", by.of.name, name, stays)
	by.changeMembers(func(m *memberlist.Members) (*memberlist.Members, error) {
		for i := range m.Brokers {
			if b := &m.Brokers[i]; b.State == memberlist.Draining {
				if stays {
					return placement.Undrain(m, b.Name)
				}
				return nil, nil
			}
		}
		if countActive(m) <= 3 {
			return nil, nil
		}
		return placement.Drain(m, name, true)
	})
}

func countActive(m *memberlist.Members) (n int) {
	for i := range m.Brokers {
		if m.Brokers[i].State == memberlist.Active {
			n++
		}
	}
	return n
}

// The method "removed" ends the broker's process once the process has learned of the removal.
func (b *simBroker) removed() {
	b.s.tell("%s was removed", b.name)
	b.end()
	b.anew()
}

// The method "anew" lets a removed broker rejoin under its old name, as a new member.
func (b *simBroker) anew() {
	b.s.counts.removed++
	b.empty()
	b.joins, b.asks, b.upgraded = true, false, true
}

// askOthers passes a request to the reachable brokers, and returns the first answer that is not a
// refusal.
func (p *simProcess) askOthers(request []byte) []byte {
	s := p.s
	for _, other := range s.brokers {
		q := other.process
		ways := [][2]string{{p.of.name, other.name}, {other.name, p.of.name}}
		if q == nil || q == p || !q.ready || q.paused || s.network.cut[ways[0]] || s.network.cut[ways[1]] {
			continue
		}
		ctx, cancel := context.WithTimeout(p.broker.life.Context(), 3*time.Second)
		answer := q.broker.member.Answer(ctx, request)
		cancel()
		if answer != nil && !strings.Contains(string(answer), `"refusal"`) {
			return answer
		}
	}
	return nil
}
