package cluster

import (
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/lanes"
	"github.com/mirrormq/mirrormq/broker/internal/node/peermsg"
	"github.com/mirrormq/mirrormq/broker/internal/node/peers"
)

// catchUps sends the messages with which brokers pace a catch-up: the transfer of data to a mirror that has fallen
// behind. A catch-up competes with the clients' traffic. So its senders alternate between sending and short rests, and
// all rest at the same time. During the rests, each leader measures the normal latency of its confirms. If confirms
// take much longer outside the rests, the leader complains to the senders. catchUps implements snapshot.Leaders.
type catchUps struct {
	peers *peers.Table
	lanes *lanes.Lanes
}

// AnnounceCatchUp tells the other brokers that this broker sends a catch-up, and how much time is left until its
// next rest. The announcement uses the gateway lanes, because the catch-up itself keeps the transfer lanes full.
func (u *catchUps) AnnounceCatchUp(left time.Duration) {
	for _, name := range u.peers.LivingOthers() {
		u.lanes.Tell(name, peermsg.CatchUp{Left: left})
	}
}

// Complain asks the sender of a catch-up to lower its rate, and not to raise the rate again for the given duration.
func (u *catchUps) Complain(to string, hold time.Duration) {
	u.lanes.Tell(to, peermsg.SlowDown{Hold: hold})
}
