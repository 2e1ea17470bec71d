package mqttserver

import (
	"context"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

// During an alarm, a connection's reader stops at the client's next PUBLISH. The client may hang up and reconnect
// meanwhile. If the old connection's unread messages and its will waited for the alarm's end, the new connection's
// messages could then overtake them. So the broker accepts unread messages and wills despite the alarm. Each of the
// two kinds has a budget of bytes that all clients share. AcceptDespiteAlarm charges a budget, and reports whether
// the bytes fit. Unread messages are accepted in two cases:
//
//   - The client has hung up, and has left only a little unread input (afterLeaving).
//   - The client has reconnected, and its new connection has taken the session (dropsAsReplaced).
//
// In both cases the old connection is closing, so it publishes only the messages of QoS 0. The client gets no answer
// for the others, and so knows that they have failed.

// blockedLeaveTime is how long a CONNECT waits during an alarm for the client's former connection to end by itself.
// It is longer than the usual leaveTime, because a blocked connection looks at its socket only once a second.
const blockedLeaveTime = 1500 * time.Millisecond

// errTooManyWills refuses a CONNECT during an alarm if its will doesn't fit the budget for wills.
var errTooManyWills = mqtt.Errorf(mqtt.Unavailable, "an alarm blocks publishers, and the broker takes no more wills until it ends")

// afterLeaving runs if the client hangs up while some of its input is still unread. If that input is small and fits
// the budget, afterLeaving lets the reader handle it at once, even during an alarm.
//
// It also deletes the will at once if that input holds a clean DISCONNECT. The client may reconnect before the reader
// gets to that packet, and the new CONNECT would then publish the will by mistake.
func (c *connection) afterLeaving(ctx context.Context) {
	rest, isAll := c.Rest()
	c.cancelWillEarly(ctx, rest)
	// Rest reads ahead only a limited number of bytes, so isAll means that little input remains. That input excludes
	// the packet at which the reader has stopped, whose size is packetSize. Both count against the budget.
	if isAll && c.packetSize < transport.LargeInput && c.AcceptDespiteAlarm(messaging.LatePublishes, c.packetSize+len(rest)) {
		c.ReadDuringAlarms(true)
	}
}

// dropsAsReplaced reports whether a message must be dropped, because another connection has taken the session.
//
// A message with RETAIN is always dropped then, because only the session's holder may retain one. Its commit would
// fail and end the connection, and the messages behind it would be lost too. A message without RETAIN is dropped only
// during an alarm, once the budget is used up. That rule matters only for QoS 0: on a closing connection, publish
// drops a message of QoS 1 or 2 before it calls this method.
func (c *connection) dropsAsReplaced(p *mqtt.Publish) bool {
	if p.Retain {
		return !c.holdsSession()
	}
	isLate := c.State() != messaging.Running && !c.holdsSession()
	return isLate && !c.AcceptDespiteAlarm(messaging.LatePublishes, p.Size(c.version))
}

// countUnread discards the unread input of a connection that has lost its session while an alarm blocked it. It
// counts the PUBLISH packets as dropped, beginning with the given packet.
func (c *connection) countUnread(p mqtt.Packet) {
	if c.BlockState() != messaging.Blocked || c.holdsSession() {
		return
	}
	count := func(k mqtt.Kind) {
		if k == mqtt.KindPublish {
			c.server.dropped[figures.MQTTReplaced].Add(1)
		}
	}
	count(p.Kind)
	c.DropRest(mqtt.AnnouncedSize, func(packet []byte) { count(mqtt.AnnouncedKind(packet)) })
}
