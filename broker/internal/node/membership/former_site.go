package membership

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// The machines of a lost site may return with empty disks and their usual flags. They know nothing of the promoted
// standby, and would found a second cluster for the clients that still have their addresses. So the promoted site keeps
// telling those addresses of its promotion, until a member has the address again.

// noticeInterval is the pause between two notices to an address. Empty founders listen for longer than that.
const noticeInterval = time.Second

// warnFormerSite sends the notices until ctx ends. It sends none through external NATS, where a broker of any cluster
// might get them. A cluster has its takeover from its start, so most brokers return at once.
func (m *Member) warnFormerSite(ctx context.Context) {
	config := m.Endpoint.Config()
	config.Logger = slog.New(slog.DiscardHandler)
	if config.NATS != "" || m.Layout.Members().Takeover == nil {
		return
	}
	var warning sync.WaitGroup
	defer warning.Wait()
	for _, lost := range m.Layout.Members().Brokers {
		warning.Go(func() {
			for isVacant(m.Layout.Members(), &lost) && base.Sleep(ctx, noticeInterval) == nil {
				notice, _ := json.Marshal(joinRequest{Name: m.name, Member: noMember, Promoted: m.Layout.Members(), Lost: lost.Name}) // It always encodes.
				brief, cancel := context.WithTimeout(ctx, removalInterval)
				_, _ = backbone.AskOnce(brief, config, []string{lost.Backbone}, notice) // Usually nobody listens there.
				cancel()
			}
		})
	}
}

// isVacant reports whether a broker was lost, and no later member has had its address.
func isVacant(members *memberlist.Members, lost *memberlist.Member) bool {
	return lost.Lost && lost.Backbone != "" && !slices.ContainsFunc(members.Brokers, func(b memberlist.Member) bool {
		return b.Number > lost.Number && b.Backbone == lost.Backbone
	})
}

// takeNotice stops this broker if it belongs to the replaced cluster, or has founded one in that cluster's place.
func (m *Member) takeNotice(r joinRequest) {
	own, takeover := m.Layout.Members(), r.Promoted.Takeover
	// An operator has chosen a cluster that was promoted, as the sender's was, or recovered.
	isChosen := own.Takeover != nil || slices.ContainsFunc(own.Brokers, func(b memberlist.Member) bool { return b.Lost })
	switch {
	case takeover == nil:
	case takeover.Of(own.Cluster) != nil:
		m.OnTakeover(r.Promoted)
	case r.Lost == m.name && !isChosen:
		// The standby had nothing of this cluster, so the cut is empty, and a salvage saves all its messages.
		successor := *r.Promoted
		successor.Takeover = &entry.Takeover{Broker: takeover.Broker, At: takeover.At, From: own.Cluster}
		m.OnTakeover(&successor)
	}
}

// stopAtNotice returns a backbone.Config.Answer for an empty broker that has no Member yet.
func stopAtNotice(name string, stop context.CancelCauseFunc) func(context.Context, []byte) []byte {
	return func(_ context.Context, request []byte) []byte {
		var r joinRequest
		if json.Unmarshal(request, &r) == nil && r.Promoted != nil && r.Promoted.Takeover != nil && r.Lost == name {
			stop(replacedError{r.Promoted.Takeover.Broker})
		}
		return nil
	}
}

// replacedError stops an empty broker that founds a cluster beside a promoted standby.
type replacedError struct{ standby string }

func (e replacedError) Error() string {
	return fmt.Sprintf("this broker serves nobody, because the standby %s was promoted in place of its former cluster", e.standby)
}

func (replacedError) Unwrap() error { return placement.ErrLost }
