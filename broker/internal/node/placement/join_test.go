package placement

import (
	"fmt"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// removed returns the members with the named broker marked as removed.
func removed(m *memberlist.Members, name string) *memberlist.Members {
	next := m.NextVersion()
	for i := range next.Brokers {
		if b := &next.Brokers[i]; b.Name == name {
			b.State = memberlist.Removed
		}
	}
	return next
}

func TestSlotsStayUniqueAcrossJoinsAndRemovals(t *testing.T) {
	m := FoundingMembers(LayoutConfig{Self: "b1", Cluster: []string{"b1", "b2", "b3"}}, 0).NextVersion()
	for identity := uint64(100); identity < 400; identity++ {
		name := fmt.Sprint("n", identity%7)
		if identity%10 == 0 {
			name = "b3"
		}
		m = removed(m, name)
		next, err := Join(m, name, "h:1", identity)
		if err != nil {
			t.Fatal(err)
		}
		m = next
		at := make(map[uint8]string)
		for i := range m.Brokers {
			b := &m.Brokers[i]
			if b.State == memberlist.Removed {
				continue
			}
			p := BackboneSlot(m, b)
			if at[p] != "" || p >= slots || (p < 3) != (b.Name[0] == 'b') {
				t.Fatalf("%s has slot %d (held by %q), want a free slot, below 3 only for founders", b.Name, p, at[p])
			}
			at[p] = b.Name
		}
	}
	var err error
	for n := 0; err == nil && n < 2*slots; n++ {
		m, err = Join(m, fmt.Sprint("m", n), "h:1", uint64(1000+n))
	}
	if err == nil {
		t.Error("more brokers have joined than there are slots")
	}
}
