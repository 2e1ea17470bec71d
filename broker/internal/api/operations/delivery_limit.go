package operations

import (
	"maps"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// addDeliveryLimit shows a quorum queue's limit as RabbitMQ 4 does. If nothing sets a limit, it omits the
// field, as RabbitMQ 3.13 does: NServiceBus refuses "unlimited" from a broker of that version.
func addDeliveryLimit(shown *apitypes.Queue, q *topology.Queue, byDefault int) {
	if q.Type != "quorum" {
		return
	}
	limit, isSet := amqp.Integer(q.Argument("x-delivery-limit"))
	switch {
	case !isSet && byDefault > 0:
		shown.DeliveryLimit = byDefault
	case !isSet:
	case limit >= 0:
		shown.DeliveryLimit = limit
	case hasNServiceBusPolicy(q):
		// NServiceBus up to 10.1.4 leaves such policies with the limit -1. Later versions replace them, but
		// refuse to start if the broker is older than RabbitMQ 4. All versions accept a queue that shows no limit.
		shown.Effective = maps.Clone(shown.Effective)
		delete(shown.Effective, "delivery-limit")
	default:
		shown.DeliveryLimit = "unlimited"
	}
}

// hasNServiceBusPolicy reports whether a queue's policy has the name that NServiceBus gives its own, and
// no argument sets the limit too.
func hasNServiceBusPolicy(q *topology.Queue) bool {
	applied := q.Policies()
	return applied != nil && q.Arguments["x-delivery-limit"] == nil &&
		strings.HasPrefix(applied.Policy, "nsb.") && strings.HasSuffix(applied.Policy, ".delivery-limit")
}
