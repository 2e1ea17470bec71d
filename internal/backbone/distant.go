package backbone

import (
	"cmp"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"golang.org/x/time/rate"
)

// Line describes the way to a peer.
type Line struct {
	// IsDistant is true for a peer at another site. Its line may be thin, and it relays for nobody.
	IsDistant bool
	// Rate limits the lanes to a distant peer together, in bytes per second before compression. 0 means no limit.
	Rate int64
}

// Config.Transit would fill a thin line for so long that hellos come late, and the route misses its write deadline. So
// a lane to a distant peer has only as much in transit as has arrived in the last transitTime, and at least leastTransit.
const (
	transitTime  = 500 * time.Millisecond
	leastTransit = 64 << 10
	// Frames up to smallFrame bytes don't wait for Line.Rate, so that one busy lane can't silence the others.
	smallFrame = 1 << 10
)

// pace is the state of a lane to a distant peer. It is zero for other peers.
type pace struct {
	transit  uint64 // replaces Config.Transit
	since    time.Time
	received uint64 // the lane's count at that time
	limiter  *rate.Limiter
}

// follow adapts the pace to the bytes that have arrived.
func (p *pace) follow(now time.Time, received, most uint64) {
	if now.Sub(p.since) < transitTime {
		return
	}
	arrived := float64(received-p.received) * transitTime.Seconds() / now.Sub(p.since).Seconds()
	p.transit = min(max(uint64(arrived), p.transit/2, leastTransit), most)
	p.since, p.received = now, received
}

// setPace is called at each tick, and when a lane begins a generation. REQUIRES: mu held.
func (o *outgoing) setPace(n uint8, l *outLane, now time.Time) {
	line := o.b.line(n)
	if !line.IsDistant {
		l.pace = pace{}
		return
	}
	l.pace.follow(now, l.received, uint64(o.b.config.Transit))
	l.pace.limiter = nil
	if line.Rate > 0 {
		l.pace.limiter = &o.b.limiters[n]
		l.pace.limiter.SetLimitAt(now, rate.Limit(line.Rate))
		l.pace.limiter.SetBurstAt(now, int(min(line.Rate/4, 1<<30))+o.b.config.Part)
	}
}

// takeRoom reports whether the line takes a frame now. If so, the caller must write it. REQUIRES: mu held.
func (o *outgoing) takeRoom(l *outLane, f *frame) bool {
	transit := l.sent - l.received
	if transit != 0 && transit+uint64(f.payload) > cmp.Or(l.pace.transit, uint64(o.b.config.Transit)) {
		return false
	}
	return l.pace.limiter == nil || l.pace.limiter.AllowN(time.Now(), f.payload) || f.payload <= smallFrame
}

func (b *Backbone) line(n uint8) Line {
	if b.config.Line == nil {
		return Line{}
	}
	return b.config.Line(b.name(n))
}

// compression returns the setting for the routes. A server that only accepts compression follows the other end. In
// the automatic mode, routes within a site stay uncompressed.
func (c Config) compression() server.CompressionOpts {
	if !c.Compresses {
		return server.CompressionOpts{}
	}
	return server.CompressionOpts{Mode: server.CompressionS2Auto, RTTThresholds: []time.Duration{time.Millisecond, time.Minute}}
}
