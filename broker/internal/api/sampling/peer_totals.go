package sampling

import (
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// PeerTotals remembers the other brokers' totals, so that the cluster's totals don't fall when a
// broker stops or restarts. The key of a record is an exchange's name, or WholeBroker. A record for
// a broker is created when that broker first reports a total above zero.
type PeerTotals struct {
	mu      sync.Mutex
	records map[apitypes.QueueName][]peerTotal
}

// Peers returns the record of the other brokers' totals. A round drops the deleted exchanges from it,
// but only on Demand.
func (s *Sampler) Peers() *PeerTotals { return &s.peers }

// WholeBroker is the key of the overview's totals. No exchange has this key, because the name of a
// vhost is never empty.
var WholeBroker = apitypes.QueueName{}

// peerTotal holds one broker's totals. They are in the same order as the result of
// apitypes.Overview.Totals or apitypes.ExchangeStats.Totals.
type peerTotal struct {
	broker   string
	received time.Time // when the broker's last reply arrived
	current  []uint64  // totals since the broker's last start
	former   []uint64  // totals of the broker's earlier runs
}

// Take records the totals of a broker's reply, and zeroes them in the reply. The argument "asked" is
// the time when the request was sent.
func (p *PeerTotals) Take(of apitypes.QueueName, broker string, asked time.Time, totals []*uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	at := slices.IndexFunc(p.records[of], func(b peerTotal) bool { return b.broker == broker })
	if at < 0 {
		if !slices.ContainsFunc(totals, func(n *uint64) bool { return *n > 0 }) {
			return
		}
		at = len(p.records[of])
		first := peerTotal{broker: broker, current: make([]uint64, len(totals)), former: make([]uint64, len(totals))}
		p.records[of] = append(p.records[of], first)
	}
	b := &p.records[of][at]
	fell := false
	for i, n := range totals {
		fell = fell || *n < b.current[i]
	}
	// Lower totals mean that the broker restarted, unless the replies arrived out of order.
	overtaken := fell && asked.Before(b.received)
	if !overtaken {
		b.received = time.Now()
		for i, n := range totals {
			if fell {
				b.former[i] += b.current[i]
			}
			b.current[i] = *n
		}
	}
	for _, n := range totals {
		*n = 0
	}
}

// AddTo adds all recorded totals to the given totals of this broker.
func (p *PeerTotals) AddTo(of apitypes.QueueName, totals []*uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, n := range totals {
		for _, b := range p.records[of] {
			*n += b.former[i] + b.current[i]
		}
	}
}

// keepOnly drops the records of deleted exchanges, which are those missing from the given list.
func (p *PeerTotals) keepOnly(exchanges []apitypes.Exchange) {
	p.mu.Lock()
	defer p.mu.Unlock()
	kept := map[apitypes.QueueName][]peerTotal{WholeBroker: p.records[WholeBroker]}
	for i := range exchanges {
		name := exchanges[i].Key()
		if records := p.records[name]; records != nil {
			kept[name] = records
		}
	}
	p.records = kept
}
