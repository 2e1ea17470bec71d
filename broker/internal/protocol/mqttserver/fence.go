package mqttserver

import (
	"context"

	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

// A connection may have lost its session without knowing it, for example while its broker was paused. This file
// keeps that connection from undoing the work of the client's newer connection. The topology records the id of the
// connection that owns each session, its holder. A fence is a condition before an op: the op is applied only if the
// session still has the given holder.

// errGivenUp refuses a stale CONNECT. While it waited, perhaps at a paused broker, its client hung up and connected
// again.
var errGivenUp = mqtt.Errorf(mqtt.Unavailable, "the client has left, and another connection has its client id")

// retainAs appends the op that retains a message, unless its session has another holder by then.
func retainAs(dst []byte, vhost, client string, holder uint64, r *mqttstate.Retained) []byte {
	return topology.AppendRetain(topology.AppendIfHolder(dst, vhost, client, holder), vhost, r)
}

// changeBinding adds or removes a binding, unless the connection has lost its session by then.
func (c *connection) changeBinding(ctx context.Context, ch *channel, b topology.Binding, add bool) error {
	fence := topology.AppendIfHolder(nil, c.vhost, c.client, c.holder)
	err := ch.finish(ch.Declarer.ChangeBindingIf(ctx, fence, b, add, func() {}))
	if err != nil && !c.holdsSession() {
		return errTakenOver
	}
	return err
}

// checkAfterPause asks the cluster whether the connection still holds its session, once after each pause of this process.
// The client may have reconnected elsewhere during the pause. Queues don't check who holds a session, so they would
// store the old packets in this socket after the client's newer ones.
func (c *connection) checkAfterPause(ctx context.Context) error {
	pauses := c.server.Pause.Epoch()
	if pauses == c.pauses {
		return nil
	}
	c.pauses = pauses
	c.batch.catchesUp = true // Commit even without a change. The commit fails if the session is lost.
	return c.commit(ctx)
}

// reasonOfCancel returns why the connection has lost its consumer of a queue. A takeover can cancel that consumer
// before this broker's topology shows the new holder. So reasonOfCancel first catches up, with an empty commit.
// Safe from any goroutine.
func (c *connection) reasonOfCancel(queue string) *mqtt.Error {
	if err := c.server.Sessions.Record(context.Background(), nil); err != nil { // Record bounds the wait.
		return reasonOf(err)
	}
	if !c.holdsSession() {
		return errTakenOver
	}
	const why = "the queue %q is deleted, or an acknowledgement is overdue, or another consumer has the queue"
	return mqtt.Errorf(mqtt.AdministrativeClose, why, queue)
}

// hasGivenUp reports whether the client has closed its socket, and has sent nothing after CONNECT.
func (c *connection) hasGivenUp() bool { return len(c.Input.Unread()) == 0 && c.Socket.HasHungUp() }
