package amqp091clients

import (
	"slices"
	"strconv"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/ledger"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// mostUnconfirmed is a publisher's window.
const mostUnconfirmed = 40

// The delivery modes.
const transient, persistent = 1, 2

// outgoing is a message that the ledger knows.
type outgoing struct {
	message
	record   *ledger.Message
	inFlight bool
	composed time.Time
	retried  bool
}

// mayHaveMissedANack reports whether an earlier attempt can have failed after its connection's end.
func (m *outgoing) mayHaveMissedANack() bool {
	return m.retried && time.Since(m.composed) >= stage.ShortestFailure
}

// compose returns a new message for one of the shared routes.
func (p *program) compose(order *ledger.Publisher) *outgoing {
	r := stage.Pick(p.Actor, p.Routes)
	m := &outgoing{record: order.Send(r, p.BodySize()), composed: time.Now()}
	m.message = message{exchange: "amq.topic", key: r.Key, mandatory: p.Chance(3), body: m.record.Body()}
	if r.Direct != "" && p.Chance(2) {
		m.exchange = ""
		m.key = r.Direct
	}
	m.properties.DeliveryMode = persistent
	if p.Chance(3) { // A durable queue keeps such a message too.
		m.properties.DeliveryMode = transient
		m.record.Transient()
	}
	return m
}

// fansOut reports whether a message goes to several queues. Only the run knows their groups.
func (m *outgoing) fansOut() bool { return m.record.Route().Direct == "" }

// publisher publishes with confirms, and repeats each message until it has the promise.
type publisher struct {
	*program
	unpromised []*outgoing // in the order of their first publish

	// These fields are set only for an idempotent producer.
	producer *ledger.Publisher
	sequence int64
}

// confirming is a channel in confirm mode, with its sequence in the ledger.
type confirming struct {
	*channel
	order *ledger.Publisher
}

func playPublisher(p *program) { p.reconnect((&publisher{program: p}).session) }

func playProducer(p *program) {
	p.reconnect((&publisher{program: p, producer: p.Ledger.Publisher(p.Name)}).session)
}

func (p *publisher) session(c *connection) {
	for _, m := range p.unpromised {
		m.inFlight = false
	}
	channels := p.openChannels(c)
	if c.err == nil && len(p.unpromised) > 0 && p.producer != nil {
		p.Reach(producerWentOn)
	}
	for c.err == nil && p.Working() && !p.Misbehaves(20) {
		p.repeat(stage.Pick(p.Actor, channels))
		for range min(1+p.IntN(8), mostUnconfirmed-len(p.unpromised)) {
			p.publishNew(stage.Pick(p.Actor, channels))
		}
		if p.Misbehaves(40) {
			c.rest(0, 10*time.Millisecond)
			return // The last publishes are in flight.
		}
		if p.Chance(15) {
			p.publishUnroutable(stage.Pick(p.Actor, channels).channel)
		}
		c.rest(p.Gap(600 * time.Millisecond))
	}
	// A library holds its publishes back until connection.unblocked, so that must come too.
	c.await(func() bool {
		return !c.blocked && !slices.ContainsFunc(p.unpromised, func(m *outgoing) bool { return m.inFlight })
	})
}

// openChannels opens one channel for an idempotent producer, because only a channel keeps the order.
func (p *publisher) openChannels(c *connection) (channels []confirming) {
	if p.producer != nil {
		channels = append(channels, confirming{c.open(), p.producer})
	} else {
		for range 1 + p.IntN(3) {
			channels = append(channels, confirming{c.open(), p.Ledger.Publisher(p.Name)})
		}
	}
	for _, ch := range channels {
		ch.selectConfirms()
	}
	return channels
}

func (p *publisher) repeat(ch confirming) {
	for _, m := range p.unpromised {
		if m.inFlight {
			continue
		}
		if p.producer == nil {
			p.Reach(plainRepeat)
			m.record.SentAgain()
		} else {
			p.Tell("retries %v", m.record)
			m.retried = true
		}
		p.publish(ch.channel, m)
	}
}

func (p *publisher) publishNew(ch confirming) {
	m := p.compose(ch.order)
	if p.producer != nil {
		p.sequence++
		m.properties.Headers = amqp.Table{"x-producer": p.Name, "x-producer-sequence": p.sequence}
	}
	p.unpromised = append(p.unpromised, m)
	p.publish(ch.channel, m)
}

// publish takes a confirm as a promise even after a return. The ledger then misses the message, if its route has a queue.
func (p *publisher) publish(ch *channel, m *outgoing) {
	m.inFlight = true
	sent := time.Now()
	faults := p.Faults()
	ch.publish(m.message, func(acked bool) {
		m.inFlight = false
		if !acked {
			m.record.Refused()
			p.checkNack(ch)
			return
		}
		if m.fansOut() && p.waitedForFault(sent, faults) {
			p.Reach(confirmedAcrossFault)
		}
		if m.mayHaveMissedANack() {
			m.record.Refused()
		}
		m.record.Promised()
		p.Progress()
		p.unpromised = slices.DeleteFunc(p.unpromised, func(other *outgoing) bool { return other == m })
	})
}

// publishUnroutable checks that a mandatory message comes back before its confirm.
func (p *publisher) publishUnroutable(ch *channel) {
	body := "unroutable " + strconv.FormatUint(ch.published, 10)
	ch.publish(message{key: "amqp091.nowhere", mandatory: true, body: []byte(body)}, func(acked bool) {
		if !acked {
			p.checkNack(ch)
		} else if !slices.ContainsFunc(ch.returned, func(r *command) bool { return string(r.body) == body }) {
			ch.conn.failf("the confirm of %q has come without basic.return", body)
		}
	})
}

func (p *program) checkNack(ch *channel) {
	if p.Faults() == 0 {
		ch.conn.failf("channel %d has a nack, although no fault has happened", ch.number)
	}
}

// waitedForFault reports whether a fault began during a request, or whether the request waited as long as an election takes.
func (p *program) waitedForFault(sent time.Time, faults int) bool {
	const election = 200 * time.Millisecond
	return p.Faults() > faults || (faults > 0 && time.Since(sent) > election)
}
