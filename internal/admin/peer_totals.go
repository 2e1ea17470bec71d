package admin

import (
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/internal/httpapi"
)

// peerTotals remembers the totals of the other brokers, so that the cluster's totals don't fall when one of them stops
// or restarts. It holds one record for each broker that has answered.
type peerTotals struct {
	mu      sync.Mutex
	brokers map[string]*peerTotal
}

// peerTotal holds numbers in the order of httpapi.Overview.Totals.
type peerTotal struct {
	received time.Time // when the last answer came
	current  []uint64  // since the broker's last start
	former   []uint64  // before that start
}

// take moves the totals out of a broker's overview into its record. asked is when the request was sent.
func (p *peerTotals) take(broker string, asked time.Time, o *httpapi.Overview) {
	totals := o.Totals()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.brokers == nil {
		p.brokers = make(map[string]*peerTotal)
	}
	b := p.brokers[broker]
	if b == nil {
		b = &peerTotal{current: make([]uint64, len(totals)), former: make([]uint64, len(totals))}
		p.brokers[broker] = b
	}
	fell := false
	for i, n := range totals {
		fell = fell || *n < b.current[i]
	}
	// Lower totals show a restart, unless a concurrent request has overtaken this one.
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

// addTo adds all recorded totals to an overview.
func (p *peerTotals) addTo(o *httpapi.Overview) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, n := range o.Totals() {
		for _, b := range p.brokers {
			*n += b.former[i] + b.current[i]
		}
	}
}
