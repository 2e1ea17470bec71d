package operations

import (
	"maps"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// addMirroring keeps a queue in memory from looking mirrored. It hides the policies' keys for mirroring, and a policy
// that has no other keys. Such a queue holds replies or a subscription, or has yet to move to a replicated group.
func addMirroring(shown *apitypes.Queue, q *topology.Queue) {
	if !q.InMemory() {
		return
	}
	shown.InMemory, shown.NotMirrored = true, q.WantsStorage()
	if !q.Policies().Mirrors() {
		return
	}
	shown.Effective = maps.Clone(shown.Effective)
	maps.DeleteFunc(shown.Effective, func(key string, _ any) bool { return strings.HasPrefix(key, "ha-") })
	if len(shown.Effective) == 0 {
		shown.Policy, shown.Operator = nil, nil
	}
}
