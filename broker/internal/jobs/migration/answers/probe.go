package answers

import (
	"context"
	"errors"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// A probe is a passive declare. It costs round trips, and RabbitMQ logs an error if the queue is missing
// or exclusive. A backlog can name a different missing queue in each message, so probes are rationed.
const (
	// maxMisses is how many probes in a row may miss. From then on, each miss makes the unknown names from
	// the same source count as missing for one interval.
	maxMisses = 3
	// probeEvery is how many generated names share one probe. The other names count as existing.
	probeEvery = 10
	// maxDirect is how many new addresses for direct reply-to may come from one source in one interval. The
	// others count as missing. A probe of such an address can crash RabbitMQ's side of the connection.
	maxDirect = 100
	// maxProbes limits the remembered results and tallies.
	maxProbes = 10_000
)

// probes holds what a side has learned from probes. The zero value is ready for use.
type probes struct {
	results map[string]probe // by the queue's name
	// tallies has an entry for each source, so that a backlog does not affect the requests in other queues.
	tallies map[string]tally
}

type probe struct {
	exists bool
	at     time.Time
}

type tally struct {
	generated, misses int
	probed            time.Time
	direct            int
	directSince       time.Time
}

// admitDirect counts an address for direct reply-to, and reports whether it is within maxDirect.
func (t *tally) admitDirect(interval time.Duration) bool {
	if time.Since(t.directSince) > interval {
		t.direct, t.directSince = 0, time.Now()
	}
	if t.direct++; t.direct == maxDirect {
		t.directSince = time.Now() // The pause is a whole interval, however long the declares have taken.
	}
	return t.direct <= maxDirect
}

// mayHaveQueue guesses whether a queue exists that a message from the queue "source" names. It remembers
// the result of a probe, because some libraries put one name without a queue into every message. After an
// error it returns true. REQUIRES: called in a job.
func (s *side) mayHaveQueue(ctx context.Context, source, queue string) (bool, error) {
	p := &s.probes
	if known, ok := p.results[queue]; ok && time.Since(known.at) < s.config.idleTime() {
		return known.exists, nil
	}
	if p.results == nil || len(p.results)+len(p.tallies) >= maxProbes {
		p.results, p.tallies = map[string]probe{}, map[string]tally{}
	}
	t := p.tallies[source]
	defer func() { p.tallies[source] = t }()
	if isDirectReply(queue) {
		return t.admitDirect(s.config.Interval), nil
	}
	age := time.Since(t.probed)
	if age > s.config.idleTime() {
		t.misses = 0
	}
	if t.misses >= maxMisses && age < s.config.Interval {
		return false, nil
	}
	if isGenerated(queue) {
		if t.generated++; t.generated%probeEvery != 0 || (t.misses == 0 && age < s.config.Interval) {
			return true, nil
		}
	}
	exists, err := s.hasQueue(ctx, queue)
	t.probed = time.Now()
	t.misses++
	if exists {
		t.misses = 0
	}
	if err != nil {
		return true, err
	}
	p.results[queue] = probe{exists, t.probed}
	return exists, nil
}

// hasQueue sends a probe. REQUIRES: called in a job.
func (s *side) hasQueue(ctx context.Context, queue string) (bool, error) {
	err := s.call(ctx, func(c *connection) error {
		return c.declare(func(ch *amqp091.Channel) error {
			_, err := ch.QueueDeclarePassive(queue, false, false, false, false, nil)
			return err
		})
	})
	if refusal, ok := errors.AsType[*amqp091.Error](err); ok && refusal.Server && refusal.Recover {
		return refusal.Code != amqp091.NotFound, nil // Another client's exclusive queue is locked.
	}
	return err == nil, err
}
