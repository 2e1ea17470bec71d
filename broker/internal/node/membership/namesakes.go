package membership

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base"
)

// On external NATS, a broker may have a namesake: a running broker with its name, its founders' names and its secret.
// The backbone keeps the two apart if their marks differ (backbone.Mark). That leaves two cases, in which one must stop:
//
//	an empty broker, whose list has an address of the namesake's cluster   the empty one; both, if both are empty
//	two brokers with data of the same cluster, such as a copied disk       the one that starts later
//
// So each broker calls its own name before its first hello. An empty broker keeps calling, because its namesake may have
// been out of reach. Two empty ones both stop, or else the first arrivals from both lists would found one cluster.

// namesakeInterval is the pause between an empty broker's calls.
const namesakeInterval = time.Second

// claim is what a broker tells its namesakes of itself.
type claim struct {
	Mark backbone.Mark `json:"mark"`
	// Identity is the id of the broker's data directory.
	Identity uint64 `json:"identity"`
	HasData  bool   `json:"has_data,omitempty"`
}

// claim returns this broker's claim, or nil with the embedded backbone.
func (m *Member) claim() *claim {
	if m.Endpoint.Config().NATS == "" {
		return nil
	}
	mark := m.mark()
	return &claim{Mark: mark, Identity: m.Layout.Identity(), HasData: mark.Cluster != 0 && !m.Cluster.Replacements.AwaitsReplace()}
}

func (m *Member) mark() backbone.Mark {
	members := m.Layout.Members()
	mark := backbone.Mark{Cluster: members.Cluster}
	for _, name := range members.Founders {
		if address := m.Cluster.Roster.Address(name); address != "" {
			mark.AddFounder(name, address)
		}
	}
	return mark
}

// markOfList returns the mark of an empty broker with the given settings.
func markOfList(c backbone.Config) (mark backbone.Mark) {
	for name, address := range base.InKeyOrder(c.Peers) {
		mark.AddFounder(name, address)
	}
	return mark
}

// yieldsTo reports whether a broker must stop because of a namesake. A namesake of release 0.7.0 makes no claim.
func (own *claim) yieldsTo(other *claim) bool {
	switch {
	case other == nil:
		return !own.HasData
	case !own.Mark.MayMatch(other.Mark):
		return false
	case own.HasData:
		return other.HasData
	}
	return own.Identity != other.Identity // A running broker hears its own call.
}

// checkNamesakes returns an error if this broker must yield to a namesake. It returns nil if NATS is out of reach.
func (m *Member) checkNamesakes(ctx context.Context, own *claim) error {
	founders := m.Layout.Members().Founders
	request, _ := json.Marshal(joinRequest{Name: m.name, Member: noMember, Founders: founders, Claim: own}) // It always encodes.
	for _, reply := range backbone.AskNamesakes(ctx, m.Endpoint.Config(), request) {
		if other := parseStanding(reply); other != nil && m.hasFounders(other.Founders) && own.yieldsTo(other.Claim) {
			return m.namesakeError()
		}
	}
	return nil
}

// watchNamesakes stops this broker if it finds a namesake while it is empty.
func (m *Member) watchNamesakes(ctx context.Context) {
	for base.Sleep(ctx, namesakeInterval) == nil {
		own := m.claim()
		if own.HasData {
			return
		}
		if err := m.checkNamesakes(ctx, own); err != nil && !m.claim().HasData {
			m.Life.Fail(err)
			return
		}
	}
}

// hearNamesake stops this broker if it is empty, and a namesake calls.
func (m *Member) hearNamesake(r joinRequest) {
	own := m.claim()
	if own != nil && r.Claim != nil && !own.HasData && m.hasFounders(r.Founders) && own.yieldsTo(r.Claim) {
		m.Life.Fail(m.namesakeError())
	}
}

func (m *Member) hasFounders(names []string) bool {
	return slices.Equal(names, m.Layout.Members().Founders)
}

func (m *Member) namesakeError() error {
	return fmt.Errorf("another broker called %s runs on the same NATS, and their clusters can't be told apart: "+
		"if it belongs to another cluster, give this cluster its own --cluster-secret-file or NATS account; otherwise stop one of the two", m.name)
}
