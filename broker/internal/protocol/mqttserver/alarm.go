package mqttserver

import (
	"context"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

// An alarm stops the broker from reading publishes. A client may leave and reconnect meanwhile. If its last messages and
// its will waited for the alarm's end, its new messages could overtake them. So they pass the alarm, within a budget:
// a small rest of input when the client leaves (afterLeaving), and more when it reconnects (dropsAsReplaced).

// blockedLeaveTime is how long a CONNECT waits during an alarm for the client's former connection to end by itself.
// It is longer than the usual leaveTime, because a blocked connection looks at its socket only once a second.
const blockedLeaveTime = 1500 * time.Millisecond

var errTooManyWills = mqtt.Errorf(mqtt.Unavailable, "an alarm blocks publishers, and the broker takes no more wills until it ends")

// afterLeaving runs if the client hangs up while its input is still unread. It lets a small rest pass the alarm.
func (c *connection) afterLeaving(ctx context.Context) {
	rest, isAll := c.Rest()
	c.cancelWillEarly(ctx, rest)
	// The rest is small if Rest has returned all of it, and the packet at which the reader waits (packetSize) is not
	// large. PassAlarm charges both to the budget, and reports whether they fit.
	if isAll && c.packetSize < transport.LargeInput && c.PassAlarm(messaging.LatePublishes, c.packetSize+len(rest)) {
		c.ReadDuringAlarms(true)
	}
}

// dropsAsReplaced reports whether a message must be dropped, because another connection has taken the session. An
// ordinary message still passes while the budget for late publishes lasts. A retained message never does: its commit
// would fail and end the connection, and the messages behind it would be lost too.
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
