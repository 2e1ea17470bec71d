package membership

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/mirrormq/mirrormq/broker/internal/node/address"
	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// joinRequest is sent by a broker that wants to join a cluster, and joinAnswer is the reply. Both are encoded as
// JSON. The same pair carries other questions. Member.Answer tells them apart by the first matching row:
//
//	the request has         it asks                                   the answer has
//	Promoted                nothing: it tells of a promotion          nothing
//	Founders                whether a cluster exists (a survey)       Standing
//	a replaced Cluster      whether a standby was promoted            Lost, with Members
//	Member, outdated Next   for the joins that the sender missed      Members
//	Member                  whether that raft id was removed          Removed or Lost, with Members: see hasRemoved
//	none of these           to join                                   Members, or a Refusal
type joinRequest struct {
	Name string `json:"name"`
	// Backbone is the address at which other brokers reach the sender.
	Backbone string `json:"backbone"`
	// Identity is the incarnation (the id) of the sender's data directory.
	Identity uint64 `json:"identity"`
	// Standby replaces Identity if the sender joins as a standby. A mere flag would be unsafe: a broker that doesn't
	// know the flag would admit the sender as a voter. But every broker refuses a request without an id.
	Standby uint64 `json:"standby,omitempty"`
	// Level is the highest format level that the sender reads.
	Level uint64 `json:"level"`
	// At lists the addresses at which the sender looks for the cluster. These addresses distinguish
	// clusters that share external NATS servers.
	At []string `json:"at"`
	// Member holds the sender's raft id if the sender does not want to join, but only asks whether it
	// was removed. In that case, all other fields except Name, Cluster and Next are ignored.
	Member uint64 `json:"member,omitempty"`
	// Cluster is the id of such a sender's cluster. A promoted standby knows that id, even if it has never heard of
	// the sender, which may have joined later.
	Cluster uint64 `json:"cluster,omitempty"`
	// Next is set if the sender also asks whether it has missed a join. It is the number that the next joining
	// broker would get according to the sender's member list, and grows with each join.
	Next uint64 `json:"next,omitempty"`
	// Founders holds the sender's list of brokers if the request is only a survey. A survey also sets Name, and
	// sets Member to noMember. An empty broker's survey has its Identity too.
	Founders []string `json:"founders,omitempty"`
	// Claim is set in a survey that the sender addresses to its namesakes. Release 0.7.0 ignores it.
	Claim *claim `json:"claim,omitempty"`
	// FoundedBy is set if the request may reach several clusters. Only the one with these founders answers.
	FoundedBy []string `json:"founded_by,omitempty"`
	// Promoted is set if the request only tells of a promotion. It holds the members of the promoted cluster, and Lost
	// names the former member at whose address the request is sent. Such a request also sets Member to noMember.
	Promoted *memberlist.Members `json:"promoted,omitempty"`
	Lost     string              `json:"lost,omitempty"`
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
	// Level is the highest format level that the refusing broker reads.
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
	members, err := l.askToJoin(ctx, backbone.Ask, own, at, identity, l.AsStandby)
	if err != nil {
		return fmt.Errorf("join: %w", err)
	}
	return l.enter(map[string]string{config.Name: own}, members, identity)
}

var errRefused = errors.New("the cluster refuses this broker")

// asker is backbone.Ask or backbone.AskOnce.
type asker func(ctx context.Context, c backbone.Config, addresses []string, request []byte) ([]byte, error)

// askToJoin sends a join request with this broker's own address, and returns the cluster's members.
func (l *Endpoint) askToJoin(ctx context.Context, ask asker, own string, at []string, identity uint64, asStandby bool) (*memberlist.Members, error) {
	config := l.Config()
	r := joinRequest{Name: config.Name, Backbone: own, Identity: identity, Level: topology.FormatLevel, At: at}
	if asStandby {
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
	if err != nil && asStandby && predatesStandbys(reply) {
		// That refusal would only blame the missing Identity, so name the real reason.
		return nil, fmt.Errorf("%w: its release takes no standby: upgrade all its brokers", errRefused)
	}
	return members, err
}

// predatesStandbys reports whether a refusal comes from a release that knows no standbys. Those send no Level.
func predatesStandbys(refusal []byte) bool {
	var answer joinAnswer
	return json.Unmarshal(refusal, &answer) == nil && answer.Level == 0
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
