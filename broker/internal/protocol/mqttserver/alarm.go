package mqttserver

import (
	"context"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

// A client may leave and return during an alarm. Its last messages and its will must precede its new messages, so
// they pass the alarm. A few messages pass when it leaves, and more only when it returns.

// blockedLeaveTime replaces leaveTime during an alarm. A blocked connection looks at its socket once a second.
const blockedLeaveTime = 1500 * time.Millisecond

var errTooManyWills = mqtt.Errorf(mqtt.Unavailable, "an alarm blocks publishers, and the broker takes no more wills until it ends")

// afterLeaving runs if the client leaves while its input waits.
func (c *connection) afterLeaving(ctx context.Context) {
	rest, isAll := c.Rest()
	c.spareWill(ctx, rest)
	if isAll && c.packetSize < transport.LargeInput && c.PassAlarm(messaging.LatePublishes, c.packetSize+len(rest)) {
		c.ReadDuringAlarms(true)
	}
}

// dropsAsReplaced reports whether a message must not be published, because its connection has lost its session.
// For a retained one, the commit would end the connection, with the other messages that an alarm has held up.
func (c *connection) dropsAsReplaced(p *mqtt.Publish) bool {
	if p.Retain {
		return !c.holdsSession()
	}
	isLate := c.State() != messaging.Running && !c.holdsSession()
	return isLate && !c.PassAlarm(messaging.LatePublishes, p.Size(c.version))
}

// countUnread counts the messages that a blocked connection drops when it is replaced, from the given packet on.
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
