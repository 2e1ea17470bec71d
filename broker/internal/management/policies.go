package management

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/httpapi"
	"github.com/mirrormq/mirrormq/internal/topology"
	"github.com/mirrormq/mirrormq/queue"
)

func (s *Source) Policies() []topology.Policy { return read(s, (*topology.State).Policies) }

// preparePolicy validates a policy, and gives it the rules of the cluster's format level.
func (s *Source) preparePolicy(p *topology.Policy) error {
	if problem := topology.CheckPolicy(p); problem != "" {
		return fmt.Errorf("%w: %s", httpapi.ErrInvalid, "Validation failed\n\n"+problem+"\n") // RabbitMQ uses the same text.
	}
	p.Revise(s.Metadata.FormatLevel())
	if err := topology.CheckPolicyLevel(s.Metadata.FormatLevel(), *p); err != nil {
		return fmt.Errorf("%w: %w", httpapi.ErrRefused, err)
	}
	return nil
}

func (s *Source) PutPolicy(ctx context.Context, p topology.Policy) (created bool, err error) {
	if err := s.preparePolicy(&p); err != nil {
		return false, err
	}
	ops, err := topology.AppendPutPolicy(raftgroup.TakeOps(), &p)
	if err != nil {
		return false, fmt.Errorf("%w: %w", httpapi.ErrInvalid, err)
	}
	exists := slices.ContainsFunc(s.Policies(), func(old topology.Policy) bool {
		return old.Vhost == p.Vhost && old.Name == p.Name && old.Operator == p.Operator
	})
	if err = s.propose(ctx, !exists, ops, nil); err == nil {
		if without := p.WithoutEffect(); without != "" {
			s.Metadata.Logger.Warn("a policy has settings that have no effect in MirrorMQ", "policy", p.Name, "vhost", p.Vhost, "settings", without)
		}
	}
	return !exists, err
}

func (s *Source) DeletePolicy(ctx context.Context, vhost, name string, operator bool) error {
	return s.propose(ctx, false, topology.AppendDeletePolicy(raftgroup.TakeOps(), vhost, name, operator), nil)
}

// PolicyLosses implements admin.Source.
func (s *Source) PolicyLosses(p topology.Policy) (losses []httpapi.PolicyLoss, _ error) {
	list := slices.DeleteFunc(s.Policies(), func(old topology.Policy) bool {
		return old.Vhost != p.Vhost || len(p.Definition) == 0 && old.Key() == p.Key()
	})
	if len(p.Definition) > 0 {
		if err := s.preparePolicy(&p); err != nil {
			return nil, err
		}
		list = append(list, p)
	}
	attach, err := topology.Preview(list)
	if err != nil {
		return nil, err
	}
	var tighter []*topology.Queue
	var limits [][2]uint64
	for _, q := range read(s, func(t *topology.State) []*topology.Queue { return t.Queues(p.Vhost) }) {
		after := *q
		attach(&after)
		was, next := dropLimits(q), dropLimits(&after)
		for i := range next {
			if next[i] >= was[i] { // The queue obeys it already. It may seem too large, because its size includes the properties.
				next[i] = noLimit
			}
		}
		if min(next[0], next[1]) != noLimit {
			tighter, limits = append(tighter, &after), append(limits, next)
		}
	}
	for i, q := range s.describe(tighter) {
		byLength, byBytes := min(q.Ready, limits[i][0]), q.Ready
		if q.BytesReady > limits[i][1] {
			byBytes = uint64(float64(q.Ready) * float64(limits[i][1]) / float64(q.BytesReady))
		}
		if kept := min(byLength, byBytes); kept < q.Ready {
			_, _, _, deadLetters := queueargs.DeadLetterExchange(tighter[i])
			losses = append(losses, httpapi.PolicyLoss{
				Queue: q.Name, Ready: q.Ready, Dropped: q.Ready - kept, Estimated: byBytes < byLength, DeadLetters: deadLetters,
			})
		}
	}
	return losses, nil
}

const noLimit = math.MaxUint64

// dropLimits returns the length and the size in bytes above which a queue drops its oldest messages.
func dropLimits(q *topology.Queue) [2]uint64 {
	s, limits := queueargs.Settings(q), [2]uint64{noLimit, noLimit}
	if s.LimitsLength && s.Overflow == queue.DropHead {
		limits[0] = s.MaxLength
	}
	if s.LimitsBytes && s.Overflow == queue.DropHead {
		limits[1] = s.MaxBytes
	}
	return limits
}
