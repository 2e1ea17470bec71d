package ledger

import "time"

// Deadline is the end of a TTL, of a delay or of a retention. The ledger judges it by the world's time, which no
// broker knows.
type Deadline struct {
	l        *Ledger
	name     string
	earliest time.Duration
	promised bool
	ended    bool
}

// NewDeadline must be called before the request that begins the given time is sent.
func (l *Ledger) NewDeadline(name string, length time.Duration) *Deadline {
	l.config.Tell("%s begins, and lasts %v", name, length)
	defer l.lock()()
	d := &Deadline{l: l, name: name, earliest: l.config.Now() + length}
	l.deadlines = append(l.deadlines, d)
	return d
}

// Promised records that a broker has confirmed the request.
func (d *Deadline) Promised() {
	defer d.l.lock()()
	d.promised = true
}

// Ended records that a client has seen the deadline's effect. That must not be before its time.
func (d *Deadline) Ended() {
	d.l.config.Tell("%s has ended", d.name)
	defer d.l.lock()()
	d.ended = true
	if early := d.earliest - d.l.config.Now(); early > 0 {
		d.l.broken(nil, "%s has ended %v early", d.name, early)
	}
}

// Awaited returns the names of the promised deadlines that have not ended, although they are due within the given time.
func (l *Ledger) Awaited(within time.Duration) (names []string) {
	defer l.lock()()
	for _, d := range l.deadlines {
		if d.promised && !d.ended && d.earliest <= l.config.Now()+within {
			names = append(names, d.name)
		}
	}
	return names
}
