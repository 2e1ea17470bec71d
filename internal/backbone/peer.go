package backbone

import "time"

// retireFor is how long frames of an ended epoch are ignored. An epoch identifies one process of a
// broker. Buffered frames of a dead process may still arrive after the frames of its successor. The
// time is limited because the epoch of a live process may have been retired by mistake.
const retireFor = 5 * time.Second

// busySilenceFactor multiplies Config.Silence if this process has paused twice within busyFor. On a
// busy machine, waiting for a slow peer is cheaper than marking it as down.
const busySilenceFactor = 3

// peer tracks the liveness of another broker's process. It reads no clock and does no I/O: its
// methods take the time as an argument, and return the resulting change.
type peer struct {
	up          bool
	epoch       uint64 // while up: the epoch of the process that hears this broker
	incarnation uint64
	heardAt     time.Time // time of the last hello from p.epoch that showed that the peer hears this broker

	seen    uint64 // epoch of the last hello that was not ignored
	seenAt  time.Time
	retired []retirement

	paused [2]time.Time // the last two pauses of this process, the older one first
}

type retirement struct {
	epoch uint64
	until time.Time
}

// change lists the actions that an event requires, in the order in which they run.
type change struct{ down, up, answer bool }

func (p *peer) isRetired(epoch uint64, now time.Time) bool {
	for _, r := range p.retired {
		if r.epoch == epoch && now.Before(r.until) {
			return true
		}
	}
	return false
}

func (p *peer) retire(epoch uint64, now time.Time) {
	kept := p.retired[:0]
	for _, r := range p.retired {
		if now.Before(r.until) && len(kept) < 8 {
			kept = append(kept, r)
		}
	}
	p.retired = append(kept, retirement{epoch, now.Add(retireFor)})
}

// hello handles a hello message from the peer. hearsUs is true if the message echoes this broker's
// epoch, which shows that the peer hears this broker.
func (p *peer) hello(now time.Time, epoch, incarnation uint64, hearsUs bool) change {
	if p.isRetired(epoch, now) {
		return change{}
	}
	p.seen, p.seenAt = epoch, now
	switch {
	case hearsUs && p.up && epoch == p.epoch:
		p.heardAt = now
		return change{}
	case hearsUs:
		// Only a process that has heard this broker's epoch is known to be alive now. A hello that
		// doesn't echo that epoch may come from a dead process.
		replaced := p.up
		if replaced {
			p.retire(p.epoch, now)
		}
		p.up, p.epoch, p.incarnation, p.heardAt = true, epoch, incarnation, now
		return change{down: replaced, up: true, answer: true}
	case p.up && epoch == p.epoch:
		// The peer no longer hears this broker. Messages may be lost, and the peer has reset its lanes.
		p.up = false
		return change{down: true, answer: true}
	}
	return change{answer: true}
}

// leave handles the announcement of a planned stop.
func (p *peer) leave(now time.Time, epoch uint64) change {
	p.retire(epoch, now)
	if p.seen == epoch {
		p.seen = 0
	}
	if !p.up || p.epoch != epoch {
		return change{}
	}
	p.up = false
	return change{down: true}
}

// unreachable handles a report that messages don't reach the peer.
func (p *peer) unreachable() change {
	down := p.up
	p.up, p.seen = false, 0
	return change{down: down}
}

// tick detects a silent peer. The argument late says how long this process was paused since the
// last tick; it is 0 if there was no pause.
func (p *peer) tick(now time.Time, late, silence time.Duration) change {
	p.heardAt, p.seenAt = p.heardAt.Add(late), p.seenAt.Add(late)
	if late > 0 {
		p.paused = [2]time.Time{p.paused[1], now}
	}
	if p.isBusy(now) {
		silence *= busySilenceFactor
	}
	if now.Sub(p.seenAt) > silence {
		p.seen = 0
	}
	if p.up && now.Sub(p.heardAt) > silence {
		p.up, p.seen = false, 0
		return change{down: true}
	}
	return change{}
}

// isBusy reports whether this process has recently paused twice.
func (p *peer) isBusy(now time.Time) bool { return now.Sub(p.paused[0]) < busyFor }

// heardEpoch returns the peer's epoch to echo in this broker's hellos, or 0.
func (p *peer) heardEpoch() uint64 {
	if p.up {
		return p.epoch
	}
	return p.seen
}
