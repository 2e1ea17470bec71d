package membership

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/address"
	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// joinTimeout limits how long a cluster may take to admit a broker.
const joinTimeout = 20 * time.Second

// joinRequest is sent by a broker that wants to join a cluster, and joinAnswer is the reply. Both are encoded as
// JSON. The same pair carries three other questions. Member.Answer tells them apart by the first matching row:
//
//	the request has         it asks                                   the answer has
//	Founders                whether a cluster exists (a survey)       Standing
//	Member, outdated Next   for the joins that the sender missed      Members
//	Member                  whether that raft id was removed          Removed or Lost, with Members: see hasRemoved
//	none of these           to join                                   Members, or a Refusal
type joinRequest struct {
	Name string `json:"name"`
	// Backbone is the address at which other brokers reach the sender.
	Backbone string `json:"backbone"`
	// Identity is the incarnation (the id) of the sender's data directory.
	Identity uint64 `json:"identity"`
	// Standby replaces Identity if the sender joins as a standby. A mere flag would be unsafe: release 0.5.0 knows no
	// standbys, so it would ignore the flag and admit the sender as a voter. But it refuses a request without Identity.
	Standby uint64 `json:"standby,omitempty"`
	// Level is the highest format level that the sender reads.
	Level uint64 `json:"level"`
	// At lists the addresses at which the sender looks for the cluster. These addresses distinguish
	// clusters that share external NATS servers.
	At []string `json:"at"`
	// Member holds the sender's raft id if the sender does not want to join, but only asks whether it
	// was removed. In that case, all other fields except Name and Next are ignored.
	Member uint64 `json:"member,omitempty"`
	// Next is set if the sender also asks whether it has missed a join. It is the number that the next joining
	// broker would get according to the sender's member list, and grows with each join. Release 0.5.0 ignores it.
	Next uint64 `json:"next,omitempty"`
	// Founders holds the sender's list of brokers if the request is only a survey. A survey also sets Name, and
	// sets Member to noMember. An empty broker's survey has its Identity too.
	Founders []string `json:"founders,omitempty"`
	// FoundedBy is set if the request may reach several clusters. Only the one with these founders answers.
	FoundedBy []string `json:"founded_by,omitempty"`
}

// hasMissedJoin reports whether the sender is a current member whose member list lacks a broker that has joined since:
// see the field Next.
func (r *joinRequest) hasMissedJoin(members *memberlist.Members) bool {
	if r.Next == 0 || r.Next >= members.Next {
		return false
	}
	sender := members.OwnerOf(r.Member)
	return sender != nil && sender.State != memberlist.Removed && !sender.Lost
}

type joinAnswer struct {
	// Members are the cluster's members after the join or the removal.
	Members *memberlist.Members `json:"members,omitempty"`
	// Refusal says why the broker can't join.
	Refusal string `json:"refusal,omitempty"`
	// Level is the highest format level that the refusing broker reads. Release 0.5.0 omits it.
	Level uint64 `json:"level,omitempty"`
	// Removed is true if the requester was removed from the cluster. Lost is true if the cluster was
	// recovered without the requester.
	Removed bool `json:"removed,omitempty"`
	Lost    bool `json:"lost,omitempty"`
	// Standing answers a survey.
	Standing *standing `json:"standing,omitempty"`
}

// Join asks a cluster to admit this broker, which has a new data directory with the given identity.
// It returns once the broker is a member.
func (l *Endpoint) Join(ctx context.Context, at []string, identity uint64) error {
	config := l.Config()
	own, err := address.Towards(config.Listen, at[0])
	if err != nil {
		return fmt.Errorf("join: %w", err)
	}
	config.Logger.Info("joining a cluster", "at", at, "as", config.Name, "reached at", own)
	members, err := l.askToJoin(ctx, backbone.Ask, own, at, identity)
	if err != nil {
		return fmt.Errorf("join: %w", err)
	}
	return l.enter(map[string]string{config.Name: own}, members, identity)
}

var errRefused = errors.New("the cluster refuses this broker")

// asker is backbone.Ask or backbone.AskOnce.
type asker func(ctx context.Context, c backbone.Config, addresses []string, request []byte) ([]byte, error)

// askToJoin sends a join request with this broker's own address, and returns the cluster's members.
func (l *Endpoint) askToJoin(ctx context.Context, ask asker, own string, at []string, identity uint64) (*memberlist.Members, error) {
	config := l.Config()
	r := joinRequest{Name: config.Name, Backbone: own, Identity: identity, Level: topology.FormatLevel, At: at}
	if l.AsStandby {
		r.Identity, r.Standby = 0, identity
	}
	request, err := json.Marshal(r)
	if err != nil {
		return nil, err
	}
	config.Peers = map[string]string{config.Name: own}
	reply, err := ask(ctx, config, at, request)
	if err != nil {
		return nil, err
	}
	members, err := parseJoinAnswer(reply)
	if err == nil || !l.AsStandby {
		return members, err
	}
	var answer joinAnswer
	// A refusal without a Level comes from a release that knows no standbys. Its text would only blame the missing
	// Identity, so name the real reason.
	if json.Unmarshal(reply, &answer) == nil && answer.Level == 0 {
		err = fmt.Errorf("%w: its release takes no standby: upgrade all its brokers", errRefused)
	}
	return members, err
}

// parseJoinAnswer returns the members in the answer to a join request.
func parseJoinAnswer(reply []byte) (*memberlist.Members, error) {
	var answer joinAnswer
	if err := json.Unmarshal(reply, &answer); err != nil {
		return nil, fmt.Errorf("the cluster's answer: %w", err)
	}
	if answer.Refusal != "" || answer.Members == nil {
		return nil, fmt.Errorf("%w: %s", errRefused, answer.Refusal)
	}
	return answer.Members, nil
}

// enter stores the members of the cluster that has admitted this broker. The given addresses override the addresses
// in the member list.
func (l *Endpoint) enter(given map[string]string, members *memberlist.Members, identity uint64) (err error) {
	config := l.Config()
	if err := datadir.JoinAs(l.data, config.Name, members, identity); err != nil {
		return fmt.Errorf("join: %w", err)
	}
	const joins = true
	config.Peers, err = datadir.Peers(l.data, config.Name, given, joins, config.Logger)
	l.config.Store(&config)
	return err
}

// Answer handles a joinRequest of any kind. The sender has already proved that it knows the cluster's secret.
// Answer returns nil to let another broker answer: after errNotForThisBroker, or if ctx has ended. Any other error
// goes to the sender as a Refusal.
func (m *Member) Answer(ctx context.Context, request []byte) []byte {
	var r joinRequest
	var answer joinAnswer
	err := json.Unmarshal(request, &r)
	switch {
	case err != nil: // The request is malformed, and is refused below.
	case len(r.Founders) > 0:
		answer.Standing = m.answerSurvey(r)
	case r.FoundedBy != nil && !slices.Equal(r.FoundedBy, m.Layout.Members().Founders):
		err = errNotForThisBroker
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

// addMember adds the sender of a join request to the member list, and returns the list. It takes these steps:
//
//  1. It leaves the request to others if this broker is not ready, is standalone, or may be in another cluster than
//     the one that the sender looks for.
//  2. It refuses a sender with too low a format level, or with an invalid name, identity or address.
//  3. It refuses the name of a running broker. A removed broker stops soon, so addMember first waits for its end.
//  4. It commits the new member list. A repeated request changes nothing, and gets the list again.
//
// In step 4, "refusal" holds the verdict of package placement, which is final. The variable err may also hold a failure
// to commit, after which the sender must ask again.
func (m *Member) addMember(ctx context.Context, r joinRequest) (*memberlist.Members, error) {
	if !m.Life.Ready() || m.Cluster.Alone() {
		return nil, errNotForThisBroker
	}
	// External NATS servers may also deliver requests for other clusters, so there the request must name the
	// address of one of this cluster's brokers.
	isAddressed := func(name string) bool { return slices.Contains(r.At, m.Cluster.Roster.Address(name)) }
	if m.Endpoint.Config().NATS != "" && !slices.ContainsFunc(m.Layout.Names(), isAddressed) {
		return nil, errNotForThisBroker
	}
	if level := m.Metadata.FormatLevel(); r.Level < level {
		return nil, fmt.Errorf("the joining broker reads formats up to level %d, and the cluster writes level %d: start a newer release", r.Level, level)
	}
	join := placement.Join
	if r.Standby != 0 {
		join, r.Identity = placement.JoinStandby, r.Standby
	}
	if !ValidName(r.Name) || r.Identity == 0 {
		return nil, fmt.Errorf("invalid name %q or identity %d", r.Name, r.Identity)
	}
	if _, _, err := net.SplitHostPort(r.Backbone); err != nil {
		return nil, fmt.Errorf("the joining broker's backbone address: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	isRunning := func() bool { return r.Name == m.name || m.Cluster.Peers.Trusted(r.Name) }
	isMember := func() bool { return slices.Contains(m.Layout.BothSites(), r.Name) }
	// A running broker that is no member was removed.
	_ = base.Await(ctx, m.Cluster.Peers.NextChange, func() bool { return !isRunning() || isMember() })
	if isRunning() {
		return nil, fmt.Errorf("the cluster has a broker called %s, which is running: give this one another --name", r.Name)
	}
	var refusal error
	err := m.Metadata.ChangeMembers(ctx, func(members *memberlist.Members) (next *memberlist.Members, _ error) {
		next, refusal = join(members, r.Name, r.Backbone, r.Identity)
		return next, refusal
	})
	switch {
	case errors.Is(err, placement.ErrNameTaken):
		// The sender has a member's name, but not its data. It gets the unchanged list, and starts as that member's
		// replacement. It takes part once an operator confirms the loss.
		m.Logger.Warn("a broker of the cluster has come back without its data", "broker", r.Name, "to let it in", "mirrormq replace "+r.Name)
	case refusal != nil, errors.Is(err, metadata.ErrNoMembers):
		return nil, err
	case err != nil: // The change may still take effect, so the sender must not give up.
		m.Logger.Warn("the cluster can't decide yet on a broker that wants to join", "broker", r.Name, "err", err)
		return nil, errNotForThisBroker
	default:
		m.Logger.Info("a broker joins the cluster", "broker", r.Name, "at", r.Backbone)
	}
	return m.Metadata.Members(), nil
}

// ValidName reports whether a broker may have the given name.
func ValidName(name string) bool {
	const allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.@"
	return name != "" && len(name) <= 255 && strings.Trim(name, allowed) == ""
}
