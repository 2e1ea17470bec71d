package mqttserver

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/protocol/mqttsessions"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

// watchTime is the time between two looks at the broker's state, while it has clients.
const watchTime = time.Second

// Run disconnects the clients that this broker can't serve any more. It polls only while the broker has clients. It
// also stores the form (the rule for routing keys) in the topology, if this broker's settings ask for one. Run
// returns once ctx has ended and the server's goroutines have finished.
func (s *Server) Run(ctx context.Context) {
	defer s.tasks.Wait()
	s.tasks.Go(func() { s.retrySetForm(ctx) })
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.connected:
			s.watchClients(ctx)
		}
	}
}

// watchClients returns when the last client has left, or ctx has ended.
func (s *Server) watchClients(ctx context.Context) {
	var partitionedSince time.Time // zero while this broker has a majority
	for s.hasClients() && base.Sleep(ctx, watchTime) == nil {
		now := time.Now()
		err := s.Partitioned()
		if err == nil {
			partitionedSince = time.Time{}
			s.freeMemory(now)
			continue
		}
		partitionedSince = cmp.Or(partitionedSince, now)
		if now.Sub(partitionedSince) >= mqttsessions.LostTime {
			s.disconnectAll(err)
		}
	}
}

// disconnectAll disconnects all clients of a partitioned broker. A client that only subscribes would otherwise stay
// connected, and get nothing. After LostTime, the other brokers count these clients as disconnected anyway.
func (s *Server) disconnectAll(why error) {
	for _, c := range s.clients() {
		c.fail(mqtt.Errorf(mqtt.Unavailable, "%v", why))
	}
}

// freeMemory disconnects the clients that have stopped taking their messages, if the memory is low. Their waiting
// messages could raise the alarm.
func (s *Server) freeMemory(now time.Time) {
	if !s.Transport.Service.IsLowOnMemory() {
		return
	}
	for _, c := range s.clients() {
		if c.sender.isStuck(now) {
			c.fail(errStuck)
		}
	}
}

func (s *Server) hasClients() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.mu.holders) > 0
}

func (s *Server) clients() []*connection {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.mu.holders))
}
