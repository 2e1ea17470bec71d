package messaging

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestEachAckReachesItsGroupOnce(t *testing.T) {
	const messages = 300
	for name, c := range map[string]struct {
		every    entry.MessageID
		multiple bool
	}{"one by one": {1, false}, "thirty at once": {30, true}} {
		group := &recordingGroup{}
		s := newTestService(topology.New(), group)
		s.held.SetLimits(1 << 30)
		conn := newClient(s, nil)
		ch, err := conn.OpenChannel(1, textPeer{})
		testsupport.Must(t, err)
		from := ch.getterQueue(&topology.Queue{ID: 1}, conn.submitter.buffer(1))
		for id := entry.MessageID(1); id <= messages; id++ {
			tag := ch.unacked.add(from, id, 0)
			if id%c.every == 0 {
				testsupport.Must(t, ch.Settle(tag, c.multiple, Acked))
			}
		}
		conn.Flush()

		acks := map[entry.MessageID]int{}
		for _, submission := range group.taken {
			for _, settlement := range submission.Settlements {
				for _, r := range settlement.Ranges {
					for id := r.First; id <= r.Last; id++ {
						acks[id]++
					}
				}
			}
		}
		for id := entry.MessageID(1); id <= messages; id++ {
			if acks[id] != 1 {
				t.Errorf("BROKEN PROMISE: %s: the group got %d acks of message %d, want one", name, acks[id], id)
			}
		}
	}
}
