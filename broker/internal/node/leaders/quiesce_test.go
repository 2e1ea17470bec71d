package leaders

import (
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/replicate"
)

func TestOnlyAnUnfinishedReplacementKeepsAGroupAwake(t *testing.T) {
	b1 := newBroker(t, "b1", "b1", "b2", "b3")
	b1.Layout.Update(b1.Layout.Members().NextVersion())
	id := newBroker(t, "b2", "b1", "b2", "b3").Layout.ReplacementID()
	b1.Peers.Up("b2", id)
	b1.Peers.Admit(replicate.Members{Learners: []uint64{id}})
	e := &election{Config: &b1.Config, group: entry.Topology}
	if !e.awaitsReplacement(time.Now()) {
		t.Error("the group awaits no replacement, want it to await the id that the layout lacks")
	}

	members := b1.Layout.Members().NextVersion()
	b2 := members.Member(b1.Layout.NumberOf("b2"))
	b2.RaftIDs = append(b2.RaftIDs, id)
	b1.Layout.Update(members)
	if e.awaitsReplacement(time.Now()) {
		t.Error("the group awaits a replacement, want none once the layout has the id")
	}
}
