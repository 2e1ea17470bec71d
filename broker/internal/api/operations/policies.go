package operations

import (
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// PolicyLosses implements httpserver.Source.
func (s *Source) PolicyLosses(p policies.Policy) (losses []apitypes.PolicyLoss, _ error) {
	list := slices.DeleteFunc(read(s, (*topology.State).Policies), func(old policies.Policy) bool {
		return old.Vhost != p.Vhost || (len(p.Definition) == 0 && old.Key() == p.Key())
	})
	if len(p.Definition) > 0 {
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
