package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A new leader refuses a transfer until the target has answered it once. So a refused transfer to a
// reachable broker is repeated every transferPause, for up to transferPatience.
const transferPause, transferPatience = 50 * time.Millisecond, 2 * time.Second

// Transfer implements httpserver.ClusterAdmin. It works on every broker, because it sends the request to the
// leader through the gateway.
func (a *ClusterAdmin) Transfer(ctx context.Context, group uint32, to string) error {
	if err := a.broker.Serving(); err != nil {
		return err
	}
	w := a.gateways.Get(entry.GroupID(group))
	switch {
	case w == nil:
		return apitypes.NotFound("no group %d", group)
	case !slices.Contains(a.layout.Names(), to):
		return apitypes.Refused("no broker %q; the brokers are %q", to, a.layout.Names())
	case len(a.layout.BrokersOf(w.Group)) == 1:
		return apitypes.Refused("%w", gateway.ErrOneReplica)
	case !a.layout.HasReplica(to, w.Group):
		return apitypes.Refused("%s has no replica of group %d; the replicas are on %s", to, group, strings.Join(a.layout.BrokersOf(w.Group), ", "))
	}
	err := w.Transfer(ctx, to)
	var refusal groupmsg.RemoteError
	for deadline := time.Now().Add(transferPatience); errors.As(err, &refusal) && time.Now().Before(deadline); {
		if !slices.Contains(a.cluster.Peers.Living(), to) || base.Sleep(ctx, transferPause) != nil {
			break
		}
		err = w.Transfer(ctx, to)
	}
	switch {
	case errors.As(err, &refusal):
		return apitypes.Refused("%w", err)
	case err != nil:
		return fmt.Errorf("%s did not take over group %d in time (last known leader: %s): %w", to, group, w.Leader(), err)
	}
	return nil
}
