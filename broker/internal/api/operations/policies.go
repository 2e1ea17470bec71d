package operations

import (
	"context"
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/group/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/group/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

func (s *Source) Policies() []topology.Policy { return read(s, (*topology.State).Policies) }

// preparePolicy validates a policy, and gives it the rules of the cluster's format level.
func (s *Source) preparePolicy(p *topology.Policy) error {
	if problem := topology.CheckPolicy(p); problem != "" {
		return fmt.Errorf("%w: %s", apitypes.ErrInvalid, "Validation failed\n\n"+problem+"\n") // RabbitMQ uses the same text.
	}
	p.Revise(s.Metadata.FormatLevel())
	if err := topology.CheckPolicyLevel(s.Metadata.FormatLevel(), *p); err != nil {
		return fmt.Errorf("%w: %w", apitypes.ErrRefused, err)
	}
	return nil
}

func (s *Source) PutPolicy(ctx context.Context, p topology.Policy) (created bool, err error) {
	if err := s.preparePolicy(&p); err != nil {
		return false, err
	}
	ops, err := topology.AppendPutPolicy(raftgroup.TakeOps(), &p)
	if err != nil {
		return false, fmt.Errorf("%w: %w", apitypes.ErrInvalid, err)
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

// PolicyLosses implements httpserver.Source.
func (s *Source) PolicyLosses(p topology.Policy) (losses []apitypes.PolicyLoss, _ error) {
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
		// The queue obeys its other limits already. It may seem too large for them, because its size includes the properties.
		if next, ok := queueargs.TighterLimits(q, &after); ok {
			tighter, limits = append(tighter, &after), append(limits, next)
		}
	}
	for i, q := range s.describe(tighter) {
		waiting, bytes := q.Ready+q.Delayed, q.Bytes-min(q.BytesUnacked, q.Bytes) // The limits hit a delayed message when it is due.
		byLength, byBytes := min(waiting, limits[i][0]), waiting
		if bytes > limits[i][1] {
			byBytes = uint64(float64(waiting) * float64(limits[i][1]) / float64(bytes))
		}
		if kept := min(byLength, byBytes); kept < waiting {
			_, _, _, deadLetters := queueargs.DeadLetterExchange(tighter[i])
			losses = append(losses, apitypes.PolicyLoss{
				Queue: q.Name, Messages: waiting, Dropped: waiting - kept, Estimated: byBytes < byLength, DeadLetters: deadLetters,
			})
		}
	}
	return losses, nil
}
