package membership

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/metadata"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// joinTimeout limits how long a cluster may take to admit a broker.
const joinTimeout = 20 * time.Second

// Answer handles a joinRequest of any kind. The sender has already proved that it knows the cluster's secret.
// Answer returns nil to let another broker answer: after errNotForThisBroker, or if ctx has ended. Any other error
// goes to the sender as a Refusal.
func (m *Member) Answer(ctx context.Context, request []byte) []byte {
	var r joinRequest
	var answer joinAnswer
	err := json.Unmarshal(request, &r)
	switch {
	case err != nil: // The request is malformed, and is refused below.
	case r.Promoted != nil:
		m.takeNotice(r)
	case len(r.Founders) > 0:
		answer.Standing = m.answerSurvey(r)
		m.hearNamesake(r)
	case r.FoundedBy != nil && !slices.Equal(r.FoundedBy, m.Layout.Members().Founders):
		err = errNotForThisBroker
	case r.Cluster != 0 && m.Layout.Members().Takeover.Of(r.Cluster) != nil:
		answer = joinAnswer{Lost: true, Members: m.Layout.Members()}
	case r.hasMissedJoin(m.Layout.Members()):
		answer.Members = m.Layout.Members()
	case r.Member != 0:
		answer, err = m.hasRemoved(ctx, r.Member)
	default:
		answer.Members, err = m.addMember(ctx, r)
	}
	if errors.Is(err, errNotForThisBroker) || ctx.Err() != nil {
		return nil
	}
	if err != nil {
		m.Logger.Warn("a broker was not let into the cluster", "request", string(request), "err", err)
		answer.Refusal, answer.Level = err.Error(), topology.FormatLevel
	}
	reply, _ := json.Marshal(answer) // A joinAnswer always encodes.
	return reply
}

// errNotForThisBroker means that another broker should answer the request.
var errNotForThisBroker = errors.New("the request is for another broker, or arrived too early")

// addMember adds the sender of a join request to the member list, and returns the list. A repeated request changes
// nothing, and gets the list again.
func (m *Member) addMember(ctx context.Context, r joinRequest) (*memberlist.Members, error) {
	if !m.Life.Ready() || m.Cluster.Alone() || !m.isAddressedBy(r) {
		return nil, errNotForThisBroker
	}
	if err := r.check(m.Metadata.FormatLevel()); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	if err := m.checkNotRunning(ctx, r.Name); err != nil {
		return nil, err
	}
	if err := m.commitJoin(ctx, r); err != nil {
		return nil, err
	}
	return m.Metadata.Members(), nil
}

// isAddressedBy reports whether a join request is meant for this cluster. External NATS servers may also deliver
// requests for other clusters, so there the request must name the address of one of this cluster's brokers.
func (m *Member) isAddressedBy(r joinRequest) bool {
	isNamed := func(broker string) bool { return slices.Contains(r.At, m.Cluster.Roster.Address(broker)) }
	return m.Endpoint.Config().NATS == "" || slices.ContainsFunc(m.Layout.Names(), isNamed)
}

// identity returns the id of the sender's data directory, whether or not it joins as a standby.
func (r *joinRequest) identity() uint64 { return cmp.Or(r.Standby, r.Identity) }

// check returns an error if the sender can't read the cluster's format level, or if the request is invalid.
func (r *joinRequest) check(level uint64) error {
	if r.Level < level {
		return fmt.Errorf("the joining broker reads formats up to level %d, and the cluster writes level %d: start a newer release", r.Level, level)
	}
	if !ValidName(r.Name) || r.identity() == 0 {
		return fmt.Errorf("invalid name %q or identity %d", r.Name, r.identity())
	}
	if _, _, err := net.SplitHostPort(r.Backbone); err != nil {
		return fmt.Errorf("the joining broker's backbone address: %w", err)
	}
	return nil
}

// checkNotRunning returns an error if a running broker has the name. If that broker is no member, it was removed and
// stops soon, so checkNotRunning first waits for its end.
func (m *Member) checkNotRunning(ctx context.Context, name string) error {
	isRunning := func() bool { return name == m.name || m.Cluster.Peers.Trusted(name) }
	isMember := func() bool { return slices.Contains(m.Layout.BothSites(), name) }
	_ = base.Await(ctx, m.Cluster.Peers.NextChange, func() bool { return !isRunning() || isMember() })
	if isRunning() {
		return fmt.Errorf("the cluster has a broker called %s, which is running: give this one another --name", name)
	}
	return nil
}

// commitJoin commits the member list with the sender of a join request.
func (m *Member) commitJoin(ctx context.Context, r joinRequest) error {
	join := placement.Join
	if r.Standby != 0 {
		join = placement.JoinStandby
	}
	isRefused := false // Unlike a failure to commit, a refusal by package placement is final.
	err := m.Metadata.ChangeMembers(ctx, func(members *memberlist.Members) (*memberlist.Members, error) {
		next, refusal := join(members, r.Name, r.Backbone, r.identity())
		isRefused = refusal != nil
		return next, refusal
	})
	switch {
	case errors.Is(err, placement.ErrNameTaken):
		// The sender has a member's name, but not its data. It gets the unchanged list, and starts as that member's
		// replacement. It takes part once an operator confirms the loss.
		m.Logger.Warn("a broker of the cluster has come back without its data", "broker", r.Name, "to let it in", "mirrormq replace "+r.Name,
			"if a group has lost its majority", "mirrormq recover")
		return nil
	case isRefused || errors.Is(err, metadata.ErrNoMembers):
		return err
	case err != nil: // The change may still take effect, so the sender must not give up.
		m.Logger.Warn("the cluster can't decide yet on a broker that wants to join", "broker", r.Name, "err", err)
		return errNotForThisBroker
	}
	m.Logger.Info("a broker joins the cluster", "broker", r.Name, "at", r.Backbone)
	return nil
}

// ValidName reports whether a broker may have the given name.
func ValidName(name string) bool {
	const allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.@"
	return name != "" && len(name) <= 255 && strings.Trim(name, allowed) == ""
}
