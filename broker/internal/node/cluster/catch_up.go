package cluster

import (
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/lanes"
	"github.com/mirrormq/mirrormq/broker/internal/node/peermsg"
	"github.com/mirrormq/mirrormq/broker/internal/node/peers"
)

// catchUps owns the messages with which leaders pace a mirror's catch-up.
type catchUps struct {
	peers *peers.Table
	lanes *lanes.Lanes
}

// AnnounceCatchUp tells the other brokers that this one sends a catch-up: see snapshot.Leaders. It uses the
// gateway lanes, because the catch-up itself keeps the transfer lanes full.
func (u *catchUps) AnnounceCatchUp(left time.Duration) {
	for _, name := range u.peers.Others() {
		u.lanes.Tell(name, peermsg.CatchUp{Left: left})
	}
}

// Complain asks the sender of a catch-up to slow down: see snapshot.Leaders.
func (u *catchUps) Complain(to string, hold time.Duration) {
	u.lanes.Tell(to, peermsg.SlowDown{Hold: hold})
}
