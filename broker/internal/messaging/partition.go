package messaging

import (
	"context"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/access"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/routing"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// The Go SDK has its own copies of these names.
const (
	// partitionProperty is true in the properties of a client that wants the warnings of WarnOfPartition.
	partitionProperty = "mirrormq_hears_cut_off"
	// partitionReason marks such a warning. AMQP 0-9-1 has no other notice than connection.blocked, so the warning
	// takes that form. It blocks nothing, and no connection.unblocked follows.
	partitionReason = "mirrormq_cut_off"
)

// WarnOfPartition tells the clients that have asked for it that this broker has no majority. O(connections).
func (s *Service) WarnOfPartition() {
	for _, c := range s.connections.unsorted() {
		if c.properties[partitionProperty] == true && c.life.isRunning() {
			c.Send(func(dst []byte) []byte { return c.peer.AppendBlocked(dst, partitionReason) })
		}
	}
}

// SendAway closes the connections as a stop does, and refuses new ones until Readmit. It spares those of the
// broker itself, such as the HTTP API's.
func (s *Service) SendAway(reason string) {
	refusal := amqp.ConnectionForced("%s; try another broker", reason).OfKind(amqp.KindShutdown)
	s.connections.setAway(refusal)
	for _, c := range s.connections.unsorted() {
		if !c.inProcess {
			c.life.forceClosed(refusal)
		}
	}
}

// Readmit undoes SendAway.
func (s *Service) Readmit() { s.connections.setAway(nil) }

func (r *connections) setAway(refusal *amqp.Error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.away = refusal
}

// LacksMajority reports whether this broker can't reach a majority of the brokers, so that declares would fail.
func (s *Service) LacksMajority() bool { return s.routing.IsPartitioned() }

// vhostPatience is how long a handshake waits to learn that its vhost is missing. Clients usually wait longer.
const vhostPatience = 3 * time.Second

// checkVhost is like a.CheckVhost. But it brings the topology up to date before it says that the vhost is missing.
func (s *Service) checkVhost(a *access.Checker) *amqp.Error {
	refusal := a.CheckVhost()
	if refusal == nil || refusal.Kind != amqp.KindNoVhost || !s.metadata.MayLag() {
		return refusal
	}
	ctx, cancel := context.WithTimeout(context.Background(), vhostPatience)
	defer cancel()
	if s.metadata.Refresh(ctx) != nil {
		return routing.OutOfTouch()
	}
	return a.CheckVhost()
}
