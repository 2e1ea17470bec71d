package client

import (
	"context"
	"errors"
	"time"
)

// A broker that is partitioned from the majority of its cluster delivers and confirms almost nothing, but still sends
// heartbeats. MirrorMQ tells the SDK of that state, and the SDK leaves once another broker is ready. Until then
// it stays, because a new connection would cost its exclusive queues, and bring nothing.

const (
	// hearsPartitionProperty is the client property that asks for warnings.
	hearsPartitionProperty = "mirrormq_hears_cut_off"
	// partitionMark is a server property of a partitioned broker. It is also the reason in a connection.blocked that is
	// only a warning, and blocks nothing.
	partitionMark = "mirrormq_cut_off"
	// warningLife is how long a warning holds. The broker repeats it every second while it is partitioned.
	warningLife = 2 * time.Second
)

// errPartitioned is the reason for leaving or avoiding a broker.
var errPartitioned = errors.New("client: the broker is partitioned from the majority of its cluster")

// beganPartitioned reports whether the broker was partitioned during the handshake.
func (s *session) beganPartitioned() bool { return s.conn.Properties[partitionMark] == true }

// noteWarning records that the broker is partitioned now.
func (s *session) noteWarning() {
	s.warnedAt.Store(new(time.Now()))
	select {
	case s.warned <- struct{}{}:
	default:
	}
}

// isPartitioned reports whether the broker's last warning still holds.
func (s *session) isPartitioned() bool {
	at := s.warnedAt.Load()
	return at != nil && time.Since(*at) < warningLife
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
		if !probe.beganPartitioned() {
			return true
		}
	}
	return false
}
