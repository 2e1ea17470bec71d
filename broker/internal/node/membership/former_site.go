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
//
// Through external NATS, the notice goes to the lost broker's name instead. Other clusters may have a broker of that name,
// so the receiver checks that the notice is meant for it: see Endpoint.isInPlaceOf.

const (
	// noticeInterval is the pause between two notices to an address. Empty founders listen for longer than that.
	noticeInterval = time.Second
	// askByNameTime is how long askByName repeats one request. Each call opens a connection to NATS.
	askByNameTime = 10 * time.Second
)

// warnFormerSite sends the notices until ctx ends. A cluster has its takeover from its start, so most brokers return at once.
func (m *Member) warnFormerSite(ctx context.Context) {
	if m.Layout.Members().Takeover == nil {
		return
	}
	warn := m.warnAddress
	if m.Endpoint.Config().NATS != "" {
		warn = m.warnName
	}
	var warning sync.WaitGroup
	defer warning.Wait()
	for _, lost := range m.Layout.Members().Brokers {
		warning.Go(func() { warn(ctx, &lost) })
	}
}

func (m *Member) warnAddress(ctx context.Context, lost *memberlist.Member) {
	config := m.Endpoint.Config()
	config.Logger = slog.New(slog.DiscardHandler)
	for isVacant(m.Layout.Members(), lost) && base.Sleep(ctx, noticeInterval) == nil {
		brief, cancel := context.WithTimeout(ctx, removalInterval)
		_, _ = backbone.AskOnce(brief, config, []string{lost.Backbone}, m.noticeFor(lost)) // Usually nobody listens there.
		cancel()
	}
}

func (m *Member) warnName(ctx context.Context, lost *memberlist.Member) {
	for isVacant(m.Layout.Members(), lost) && ctx.Err() == nil {
		m.askByName(ctx, []string{lost.Name}, m.noticeFor(lost), func([]byte) bool { return false })
	}
}

func (m *Member) noticeFor(lost *memberlist.Member) []byte {
	notice, _ := json.Marshal(joinRequest{Name: m.name, Member: noMember, Promoted: m.Layout.Members(), Lost: lost.Name}) // It always encodes.
	return notice
}

// askByName repeats a request to the named brokers on external NATS, for askByNameTime or until isFinal accepts an
// answer. It reports whether there was such an answer. REQUIRES: the backbone has started.
func (m *Member) askByName(ctx context.Context, names []string, request []byte, isFinal func(answer []byte) bool) bool {
	ctx, cancel := context.WithTimeout(ctx, askByNameTime)
	defer cancel()
	return m.Cluster.Lanes.AskConnected(ctx, backbone.Question{Request: request, To: names, RepeatAfter: noticeInterval, Answered: isFinal}) == nil
}

// isVacant reports whether a broker was lost, and no later member has had its address.
func isVacant(members *memberlist.Members, lost *memberlist.Member) bool {
	return lost.Lost && lost.Backbone != "" && !slices.ContainsFunc(members.Brokers, func(b memberlist.Member) bool {
		return b.Number > lost.Number && b.Backbone == lost.Backbone
	})
}

// isInPlaceOf reports whether this broker stands in the place of the brokers that a cluster has lost. With the embedded
// backbone, it does if the two have met. External NATS also connects unrelated clusters, so there this broker must know
// a lost broker by its name and address. A cluster's name proves nothing, because operators change it.
func (l *Endpoint) isInPlaceOf(successor *memberlist.Members) bool {
	isInPlace := func(b memberlist.Member) bool { return b.Lost && l.knows(b) }
	return l.Config().NATS == "" || slices.ContainsFunc(successor.Brokers, isInPlace)
}

// knows reports whether this broker's settings have a broker of that name at the same address.
func (l *Endpoint) knows(b memberlist.Member) bool {
	return b.Backbone != "" && l.Config().Peers[b.Name] == b.Backbone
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
	case r.Lost == m.name && !isChosen && m.Endpoint.isInPlaceOf(r.Promoted):
		// The standby had nothing of this cluster, so the cut is empty, and a salvage saves all its messages.
		successor := *r.Promoted
		successor.Takeover = &entry.Takeover{Broker: takeover.Broker, At: takeover.At, From: own.Cluster}
		m.OnTakeover(&successor)
	}
}

// stopAtNotice returns a backbone.Config.Answer for an empty broker that has no Member yet.
func (l *Endpoint) stopAtNotice(stop context.CancelCauseFunc) func(context.Context, []byte) []byte {
	return func(_ context.Context, request []byte) []byte {
		var r joinRequest
		isNotice := json.Unmarshal(request, &r) == nil && r.Promoted != nil && r.Promoted.Takeover != nil
		if isNotice && r.Lost == l.Config().Name && l.isInPlaceOf(r.Promoted) {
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
