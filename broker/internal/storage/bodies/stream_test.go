package bodies

import (
	"context"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// refusingPeer is another broker with a replica. It counts the requests, and refuses them.
type refusingPeer struct {
	Peers
	asked int
}

func (*refusingPeer) ReachableReplicas(entry.GroupID) []string { return []string{"b2"} }

func (p *refusingPeer) SendTo(string, byte, groupmsg.Message) bool {
	p.asked++
	return false
}

// A broker waits for its transfers before it closes its streams, and a catch-up may take hours.
func TestAStoppingBrokerFetchesNoMoreChunks(t *testing.T) {
	life, stop := context.WithCancel(t.Context())
	defer stop()
	peer, gateways := new(refusingPeer), new(base.Table[entry.GroupID, *gateway.Client])
	gateways.Put(1, gateway.NewClient(gateway.Config{Group: 1}))
	s := New(Config{Runtime: base.Runtime{Context: life}, Gateways: gateways, Peers: peer, Asker: gateway.NewAsker(peer)})
	for range 2 {
		if _, err := s.FetchChunks(t.Context(), 1, chunks.Query{}, 1); err == nil || peer.asked != 1 {
			t.Fatalf("got %v after %d requests, want an error, and only the request before the stop", err, peer.asked)
		}
		stop()
	}
}

func TestOneReadPassesAllChunksOfAJumpButNoGap(t *testing.T) {
	jump := slices.Concat(chunks.Jump(0, 10, 1), chunks.Jump(10, 10, 1), chunks.Jump(20, 10, 1))
	run := slices.Concat(jump, chunks.Lost(30, 5, 1), chunks.Jump(35, 10, 1))
	if got := beforeRestoredGap(run); len(got) != len(jump) {
		t.Errorf("a read returns %d bytes, want the %d of the jump's three chunks", len(got), len(jump))
	}
}
