package operations

import (
	"context"
	"fmt"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/catalogue"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// AwaitSettings implements httpserver.Source. The queue's leader has proposed the new settings when it applied the
// topology's change, and it answers a strict count only after its earlier proposals.
func (s *Source) AwaitSettings(ctx context.Context, q *topology.Queue) error {
	_, err := s.Metadata.Contents.MessageCount(ctx, q)
	if err != nil && s.Metadata.QueueByID(q.ID) != nil {
		return fmt.Errorf("the change is stored, and takes effect once the queue's leader answers: %w", err)
	}
	return nil
}

// settingsInForce returns the settings of a queue that have a value, or that an override turns off.
func settingsInForce(q *topology.Queue, defaultDeliveryLimit int) map[string]apitypes.Setting {
	defaults := map[string]any{}
	if defaultDeliveryLimit > 0 {
		defaults["x-delivery-limit"] = defaultDeliveryLimit
	}
	inForce, applied := map[string]apitypes.Setting{}, q.Policies()
	for _, a := range catalogue.All() {
		if !a.Override || a.In(q.Type) < catalogue.Taken {
			continue
		}
		own := q.Arguments[a.Name]
		value, origin := applied.Argument(q.Type, a.Name, own), applied.Origin(q.Type, a.Name, own)
		if value == nil && defaults[a.Name] != nil {
			value, origin = defaults[a.Name], policies.FromDefault
		}
		if value != nil || origin == policies.FromOverride {
			inForce[a.PolicyKey] = apitypes.Setting{Value: value, From: string(origin)}
		}
	}
	return inForce
}
