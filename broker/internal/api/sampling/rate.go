package sampling

import (
	"maps"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// rate is two samples of T and the seconds between them.
type rate[T any] struct {
	before, after T
	seconds       float64
}

// of returns the per-second rate of one of T's counters. It returns 0 without two samples, or if
// the counter decreased because a queue was deleted and declared again.
func (r *rate[T]) of(get func(*T) uint64) apitypes.Rate {
	before, after := get(&r.before), get(&r.after)
	if r.seconds <= 0 || after < before {
		return 0
	}
	return apitypes.Rate(float64(after-before) / r.seconds)
}

// change returns the per-second change of one of T's numbers, which may be negative.
func (r *rate[T]) change(get func(*T) uint64) apitypes.Rate {
	if r.seconds <= 0 {
		return 0
	}
	return apitypes.Rate(float64(int64(get(&r.after)-get(&r.before))) / r.seconds)
}

func (r *rate[T]) sample(now T, seconds float64) {
	r.before, r.after = r.after, now
	r.seconds = seconds
}

// traffic counts the bytes of a connection, or the messages of an exchange, in each direction.
type traffic struct{ in, out uint64 }

func trafficRates(r *rate[traffic]) (in, out apitypes.Rate) {
	return r.of(func(t *traffic) uint64 { return t.in }), r.of(func(t *traffic) uint64 { return t.out })
}

// sampled is an object's rate, with the number of the sampling round that last updated the rate. If
// that round is not the latest one, the object no longer exists.
type sampled[T any] struct {
	rate[T]
	round         uint64
	sampleHistory       // only for queues and the broker
	trend         trend // only for queues
}

// sampleInto records a sample under the given key. A new key has no rate yet, because the period
// that its first sample covers is unknown.
func sampleInto[K comparable, T any](m map[K]*sampled[T], key K, now T, seconds float64, round uint64) *sampled[T] {
	s := m[key]
	if s == nil {
		s = &sampled[T]{}
		m[key] = s
		seconds = 0
	}
	s.sample(now, seconds)
	s.round = round
	return s
}

func forget[K comparable, T any](m map[K]*sampled[T], round uint64) {
	maps.DeleteFunc(m, func(_ K, s *sampled[T]) bool { return s.round != round })
}

// ExchangeRates returns the rates of the messages into and out of an exchange. It calls Demand.
func (s *Sampler) ExchangeRates(name apitypes.QueueName) (in, out apitypes.Rate) {
	s.Demand()
	r := rateOf(s, s.mu.exchanges, name)
	return trafficRates(&r)
}

// ConnectionRates returns the rates of the bytes from and to a connection's client.
func (s *Sampler) ConnectionRates(name string) (in, out apitypes.Rate) {
	r := rateOf(s, s.mu.connections, name)
	return trafficRates(&r)
}

// ChannelStats returns a channel's counters with their rates. It calls Demand.
func (s *Sampler) ChannelStats(c *apitypes.Channel) *apitypes.MessageStats {
	s.Demand()
	return newMessageStats(&c.Counters, rateOf(s, s.mu.channels, c.Name), nil)
}

// rateOf returns the rate for key, or zero if it isn't known yet. The maps are never replaced, so
// callers may pass them without holding mu.
func rateOf[K comparable, T any](s *Sampler, m map[K]*sampled[T], key K) rate[T] {
	s.mu.Lock()
	defer s.mu.Unlock()
	if found := m[key]; found != nil {
		return found.rate
	}
	return rate[T]{}
}

// ChurnRates returns the given current counts of opened and closed objects, with their rates.
func (s *Sampler) ChurnRates(now *figures.Totals) (v apitypes.ChurnRates) {
	s.mu.Lock()
	r := s.mu.total
	s.mu.Unlock()
	counter := func(get func(*figures.Totals) uint64) (uint64, apitypes.Details) {
		return get(now), apitypes.Details{Rate: r.of(get)}
	}
	v.ConnectionsOpened, v.ConnectionsOpenedDetails = counter(func(t *figures.Totals) uint64 { return t.ConnectionsOpened })
	v.ConnectionsClosed, v.ConnectionsClosedDetails = counter(func(t *figures.Totals) uint64 { return t.ConnectionsClosed })
	v.ChannelsOpened, v.ChannelsOpenedDetails = counter(func(t *figures.Totals) uint64 { return t.ChannelsOpened })
	v.ChannelsClosed, v.ChannelsClosedDetails = counter(func(t *figures.Totals) uint64 { return t.ChannelsClosed })
	v.QueuesDeclared, v.QueuesDeclaredDetails = counter(func(t *figures.Totals) uint64 { return t.QueuesDeclared })
	v.QueuesCreated, v.QueuesCreatedDetails = counter(func(t *figures.Totals) uint64 { return t.QueuesCreated })
	v.QueuesDeleted, v.QueuesDeletedDetails = counter(func(t *figures.Totals) uint64 { return t.QueuesDeleted })
	return v
}
