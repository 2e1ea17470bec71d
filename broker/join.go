package broker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/cluster"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/topology"
)

const (
	// defaultBackbone is where a broker that joins listens for the others.
	defaultBackbone = "0.0.0.0:6222"
	// joinTimeout limits how long a cluster may take to admit a broker.
	joinTimeout = 20 * time.Second
)

// joinRequest is sent by a broker that wants to join a cluster, and joinAnswer is the reply. Both
// are encoded as JSON.
type joinRequest struct {
	Name string `json:"name"`
	// Backbone is the address at which other brokers reach the sender.
	Backbone string `json:"backbone"`
	// Identity is the incarnation of the sender's data directory.
	Identity uint64 `json:"identity"`
	// Level is the highest format level that the sender reads.
	Level uint64 `json:"level"`
	// At lists the addresses at which the sender looks for the cluster. They distinguish clusters
	// that share external NATS servers.
	At []string `json:"at"`
	// Member is the raft id of a broker that only asks whether it was removed. If it is set, all
	// other fields except Name are ignored.
	Member uint64 `json:"member,omitempty"`
}

type joinAnswer struct {
	// Members are the cluster's members after the join or the removal.
	Members *topology.Members `json:"members,omitempty"`
	// Refusal says why the broker can't join.
	Refusal string `json:"refusal,omitempty"`
	// Removed is true if the requester was removed from the cluster. Lost is true if the cluster was
	// recovered without it.
	Removed bool `json:"removed,omitempty"`
	Lost    bool `json:"lost,omitempty"`
}

// join asks a cluster to admit this broker, which has a new data directory. It returns once the
// broker is a member.
func (b *Broker) join(ctx context.Context) error {
	b.waitsFor("the cluster has yet to let this broker in")
	own, err := backboneTowards(b.config.Backbone, b.config.Join[0])
	if err != nil {
		return fmt.Errorf("join: %w", err)
	}
	request, err := json.Marshal(joinRequest{Name: b.config.Name, Backbone: own, Identity: b.log.Incarnation(), Level: topology.FormatLevel, At: b.config.Join})
	if err != nil {
		return err
	}
	config := b.linkConfig()
	config.Peers, config.Listen = map[string]string{b.config.Name: own}, b.config.Backbone
	b.logger.Info("joining a cluster", "at", b.config.Join, "as", b.config.Name, "reached at", own)
	reply, err := backbone.Ask(ctx, config, b.config.Join, request)
	if err != nil {
		return fmt.Errorf("join: %w", err)
	}
	var answer joinAnswer
	if err := json.Unmarshal(reply, &answer); err != nil {
		return fmt.Errorf("join: the cluster's answer: %w", err)
	}
	if answer.Refusal != "" || answer.Members == nil {
		return fmt.Errorf("join: the cluster refuses this broker: %s", answer.Refusal)
	}
	if err := cluster.JoinAs(b.config.Data, b.config.Name, answer.Members, b.log.Incarnation()); err != nil {
		return fmt.Errorf("join: %w", err)
	}
	b.config.Cluster, err = cluster.Peers(b.config.Data, b.config.Name, map[string]string{b.config.Name: own}, true, b.logger)
	return err
}

// answerJoin handles the join request of a broker that has proved that it knows the cluster's
// secret. It returns nil to let another broker answer.
func (b *Broker) answerJoin(ctx context.Context, request []byte) []byte {
	var r joinRequest
	var answer joinAnswer
	err := json.Unmarshal(request, &r)
	if err == nil && r.Member != 0 {
		answer, err = b.hasRemoved(ctx, r.Member)
	} else if err == nil {
		answer.Members, err = b.admit(ctx, r)
	}
	if errors.Is(err, errNotMeant) {
		return nil
	}
	if err != nil {
		b.logger.Warn("a broker was not let into the cluster", "request", string(request), "err", err)
		answer.Refusal = err.Error()
	}
	reply, _ := json.Marshal(answer) // A joinAnswer always encodes.
	return reply
}

// errNotMeant means that another broker should answer the request.
var errNotMeant = errors.New("the request is for others, or comes too early")

func (b *Broker) admit(ctx context.Context, r joinRequest) (*topology.Members, error) {
	if !b.ready.Load() || b.cluster.Alone() || b.config.NATS != "" && !slices.ContainsFunc(b.layout.Names(), func(name string) bool { return slices.Contains(r.At, b.cluster.Address(name)) }) {
		return nil, errNotMeant
	}
	if level := b.metadata.FormatLevel(); r.Level < level {
		return nil, fmt.Errorf("it reads formats up to level %d, and the cluster writes level %d: start a newer release", r.Level, level)
	}
	if !validName(r.Name) || r.Identity == 0 {
		return nil, fmt.Errorf("invalid name %q or identity %d", r.Name, r.Identity)
	}
	if _, _, err := net.SplitHostPort(r.Backbone); err != nil {
		return nil, fmt.Errorf("its backbone: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	for r.Name == b.config.Name || b.cluster.Trusted(r.Name) {
		// A removed broker with the same name will stop soon, so wait for it.
		if slices.Contains(b.layout.Names(), r.Name) || base.Sleep(ctx, 100*time.Millisecond) != nil {
			return nil, fmt.Errorf("the cluster has a broker called %s, which is running: give this one another --name", r.Name)
		}
	}
	err := b.metadata.ChangeMembers(ctx, func(m *topology.Members) (*topology.Members, error) {
		return cluster.Join(m, r.Name, r.Backbone, r.Identity)
	})
	switch {
	case errors.Is(err, cluster.ErrNameTaken):
		// A broker that lost its data comes back as a new member, once an operator confirms the loss.
		b.logger.Warn("a broker of the cluster has come back without its data", "broker", r.Name, "to let it in", "mirrormq replace "+r.Name)
	case err != nil:
		return nil, err
	default:
		b.logger.Info("a broker joins the cluster", "broker", r.Name, "at", r.Backbone)
	}
	for b.metadata.Members() == nil { // Normally they are already set.
		if err := base.Sleep(ctx, time.Millisecond); err != nil {
			return nil, err
		}
	}
	return b.metadata.Members(), nil
}
