package client

import (
	"context"
	"errors"
	"time"
)

// A broker that is cut off from the majority of its cluster delivers and confirms almost nothing, but still sends
// heartbeats. MirrorMQ tells the SDK of that state, and the SDK leaves once another broker is ready. Until then
// it stays, because a new connection would cost its exclusive queues, and bring nothing.

const (
	// hearsCutOffProperty is the client property that asks for warnings.
	hearsCutOffProperty = "mirrormq_hears_cut_off"
	// cutOffMark is a server property of a cut-off broker. It is also the reason in a connection.blocked that is
	// only a warning, and blocks nothing.
	cutOffMark = "mirrormq_cut_off"
	// warningLife is how long a warning holds. The broker repeats it every second while it is cut off.
	warningLife = 2 * time.Second
)

// errCutOff is the reason for leaving or avoiding a broker.
var errCutOff = errors.New("client: the broker is cut off from the majority of its cluster")

// beganCutOff reports whether the broker was cut off during the handshake.
func (s *session) beganCutOff() bool { return s.conn.Properties[cutOffMark] == true }

// noteWarning records that the broker is cut off now.
func (s *session) noteWarning() {
	s.warnedAt.Store(new(time.Now()))
	select {
	case s.warned <- struct{}{}:
	default:
	}
}

// isCutOff reports whether the broker's last warning still holds.
func (s *session) isCutOff() bool {
	at := s.warnedAt.Load()
	return at != nil && time.Since(*at) < warningLife
}

// stay returns when the connection is gone, or ctx has ended. It ends the connection to a cut-off broker if
// another broker is ready, and then returns errCutOff.
func (l *link) stay(ctx context.Context, s *session) error {
	pauses := backoff{least: l.config.MinBackoff, most: l.config.MaxBackoff}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-s.done:
			return nil
		case <-s.warned:
		}
		if s.isCutOff() && l.findsReady(ctx, s) && s.isCutOff() { // The search may take long.
			_ = s.pipe.Close() // An orderly close would wait for the other brokers.
			<-s.done
			return errCutOff
		}
		_ = s.pause(ctx, pauses.pause()) // The loop checks ctx.
	}
}

// findsReady reports whether a broker with a majority accepts a connection. It tries the present address last,
// because that may be a load balancer's.
func (l *link) findsReady(ctx context.Context, present *session) bool {
	for _, to := range l.endpoints.round(present.from.address) {
		if present.gone() {
			break
		}
		probe, err := openSession(ctx, l.config, to, l.role, func(State, error) {})
		if err != nil {
			continue
		}
		probe.close()
		if !probe.beganCutOff() {
			return true
		}
	}
	return false
}
