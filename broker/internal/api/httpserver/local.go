package httpserver

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/api/sampling"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/inprocess"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/clustertime"
)

// local is the part of this broker that all handlers share.
type local struct {
	broker        localSource
	topology      Topology
	authenticator Authenticator
	jobs          func() Jobs // see openJobs
	sampler       *sampling.Sampler
	limiters      limiters
	logger        *slog.Logger
	clock         *clustertime.Clock
	self          func() string // the broker's name
}

type localSource interface {
	// Ready returns nil while the broker can serve clients. Otherwise it returns an error that says
	// what the broker is waiting for.
	Ready() error
	// Serving returns nil from the end of the broker's start until it stops or fails, and otherwise the reason.
	// Unlike Ready, it still returns nil while the broker has no majority, or an operator has stopped its clients.
	Serving() error
	// AsClient calls inprocess.Run, if the broker takes clients.
	AsClient(ctx context.Context, login inprocess.Login, do func(*inprocess.Client) error) error
	Groups() []apitypes.ClusterGroup
	Cluster() apitypes.Cluster
}

func newLocal(c *Config) *local {
	return &local{
		broker: c.Source, topology: c.Source, authenticator: c.Authenticator, jobs: c.Jobs, limiters: newLimiters(), logger: c.Logger, clock: c.Clock,
		self: sync.OnceValue(func() string { return c.Source.Node().Name }), // Source.Node is slow, and list responses need the name often.
	}
}

// brokers returns all members, including this broker, sorted by name.
func (s *local) brokers() []apitypes.Broker {
	list := s.broker.Cluster().Brokers
	base.Sort(list, func(a, b apitypes.Broker) int { return cmp.Compare(a.Name, b.Name) })
	return list
}

func (s *local) isMember(broker string) bool {
	return slices.ContainsFunc(s.brokers(), func(b apitypes.Broker) bool { return b.Name == broker })
}

// groups returns the broker's groups, sorted by id.
func (s *local) groups() []apitypes.ClusterGroup {
	list := s.broker.Groups()
	base.Sort(list, func(a, b apitypes.ClusterGroup) int { return cmp.Compare(a.ID, b.ID) })
	return list
}

// outage returns an error while this broker has no majority, or is stalled. It explains a failure that does not know
// its own cause.
func (s *local) outage() error {
	err := s.broker.Ready()
	if kind := apitypes.KindOf(err); kind == apitypes.KindNoMajority || kind == apitypes.KindStalled {
		return err
	}
	return nil
}

// alarm describes an alarm that blocks this broker's publishers, or returns "".
func (s *local) alarm() string {
	for _, b := range s.broker.Cluster().Brokers {
		if b.Alarm != "" && (b.Name == s.self() || !sitsOut(b)) {
			return b.Alarm.At(b.Name)
		}
	}
	return ""
}

func sitsOut(b apitypes.Broker) bool { return b.Health != nil && b.Health.SitsOut }

// keepsUp reports whether a broker's health lets it store new entries. A broker that is merely sick does that.
func keepsUp(b apitypes.Broker) bool {
	return b.Health == nil || (!b.Health.SitsOut && b.Health.State != apitypes.Stalled)
}
