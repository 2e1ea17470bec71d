package backbone

import "time"

// Quiet pairs. If all brokers sent each other ten hellos a second, an idle broker's cost would grow with
// the cluster. So a broker watches only a few peers (Config.Watched), and its hellos offer the others to
// be quiet. A pair is quiet while both ends offer that. It then exchanges a hello every quietHelloEvery,
// and probes no idle lane.
//
// A broker that finds any peer overdue sends an alert to all others, and no pair is quiet for alertFor.
// The watching pairs connect all brokers, so each side of a partition has a broker that sends an alert.
// The others count the time before the alert as silence. They thus lose a peer as early as its watchers do.
//
// An alert never takes a peer down by itself. A rejected alternative was to trust the watchers' verdict,
// but a watcher may have lost only its own route.

const (
	quietHelloEvery = 2 * time.Second
	quietSlots      = int64(quietHelloEvery / helloEvery)
	// overdueAfter is how long a hello or an ack may be awaited before an alert is sent. It is shorter
	// than all timeouts that depend on hellos.
	overdueAfter = 250 * time.Millisecond
	// An alert is repeated every alertEvery while its cause lasts.
	alertEvery = time.Second
	alertFor   = 3 * alertEvery
)

// quietPairs holds the facts that decide which pairs are quiet. Its sets have bit n for broker n.
type quietPairs struct {
	unwatched uint64 // the peers whose frequent hellos this broker's owner does not need
	sent      uint64 // the peers that got an offer in the last hello
	received  uint64 // the peers whose last hello had an offer

	alertSent  time.Time
	alertUntil time.Time
}

// offers returns the peers to which a hello offers to be quiet now.
func (q *quietPairs) offers(now time.Time) uint64 {
	if now.Before(q.alertUntil) {
		return 0
	}
	return q.unwatched
}

func hasBit(set uint64, n uint8) bool { return set>>n&1 != 0 }

func withBit(set uint64, n uint8, on bool) uint64 {
	if on {
		return set | 1<<n
	}
	return set &^ (1 << n)
}

// IsQuiet reports whether this broker and a peer are a quiet pair.
func (b *Backbone) IsQuiet(peer string) bool {
	n, ok := b.other(peer)
	return ok && b.isQuiet(n)
}

func (b *Backbone) isQuiet(n uint8) bool { return hasBit(b.quiet.Load(), n) }

// allowedSilence lengthens a timeout by the time between a quiet peer's hellos.
func (b *Backbone) allowedSilence(n uint8, timeout time.Duration) time.Duration {
	if b.isQuiet(n) {
		return timeout + quietHelloEvery
	}
	return timeout
}

// patience returns how long a hello or an ack may be awaited now. On a busy machine it grows like the timeouts.
// Otherwise the hellos that an alert adds could keep the machine busy, and cause the next alert.
func (m *membership) patience(now time.Time, others []uint8) time.Duration {
	for _, n := range others {
		if m.peers[n].isBusy(now) {
			return busySilenceFactor * overdueAfter
		}
	}
	return overdueAfter
}

// tickQuiet follows Config.Watched, and sends an alert if a peer is overdue. The argument unacked is the
// set of peers whose acks are overdue.
func (m *membership) tickQuiet(now time.Time, patience time.Duration, unacked uint64) {
	watched, enabled := m.b.config.Watched()
	if !enabled {
		m.quiet.unwatched = 0
		m.updateQuiet(now, 0)
		return
	}
	r := m.b.roster()
	m.quiet.unwatched = r.set
	for _, name := range watched {
		if n, known := r.numbers[name]; known {
			m.quiet.unwatched &^= 1 << n
		}
	}
	overdue := unacked&m.b.quiet.Load() | m.b.detours.set.Load()
	for _, n := range r.others {
		silence := now.Sub(m.peers[n].heardAt)
		if m.b.epochs[n].Load() == 0 || silence > m.b.allowedSilence(n, patience) {
			overdue |= 1 << n
		}
		if !m.b.isQuiet(n) && silence > overdueAfter {
			m.quiet.unwatched &^= 1 << n // Otherwise a frozen leader would count as heard once it is replaced.
		}
	}
	if overdue != 0 {
		m.alert(now)
	}
	m.updateQuiet(now, overdue)
}

// alert withdraws this broker's offers, and asks all peers to withdraw theirs.
func (m *membership) alert(now time.Time) {
	m.quiet.alertUntil = now.Add(alertFor)
	if now.Sub(m.quiet.alertSent) < alertEvery {
		return
	}
	m.quiet.alertSent = now
	for _, n := range m.b.roster().others {
		m.b.control(Beats, n, kindAlert, control{})
	}
}

// receiveOffer records whether a hello has an offer. A relayed hello shows that its sender doubts the route.
func (m *membership) receiveOffer(e event, now time.Time) {
	relayed := e.via != noDetour
	m.quiet.received = withBit(m.quiet.received, e.peer, e.quiet && !relayed)
	m.updateQuiet(now, withBit(0, e.peer, relayed))
}

// updateQuiet decides which pairs are quiet, and sends a hello to each peer that no longer is.
//
// The routes to the suspects count as cut at once. The other routes get the usual time, or else each
// alert would make all pairs search for detours.
func (m *membership) updateQuiet(now time.Time, suspects uint64) {
	quiet := m.quiet.offers(now) & m.quiet.sent & m.quiet.received
	woken := m.b.quiet.Load() &^ quiet
	if woken != 0 {
		for _, n := range m.b.roster().others {
			if hasBit(woken, n) {
				m.wake(n, now, hasBit(suspects, n))
			}
		}
	}
	m.b.quiet.Store(quiet) // Store it last, so that Heard never returns the time of an old hello.
}

// wake starts the usual timeouts for a peer that was quiet. It counts as silent for at most overdueAfter.
func (m *membership) wake(n uint8, now time.Time, isSuspect bool) {
	presumed := now.Add(-overdueAfter)
	if p := &m.peers[n]; p.heardAt.Before(presumed) {
		p.heardAt = presumed
	}
	if heard := m.b.heard[n].Load(); heard < int64(presumed.Sub(m.b.began)) {
		m.b.heard[n].CompareAndSwap(heard, int64(presumed.Sub(m.b.began))) // It fails if a frame has just arrived.
	}
	if isSuspect {
		m.path(n).presume(time.Time{})
	}
	m.hello(n, nil)
}
