package gateway

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/queue"
)

// A consumer that follows its queue leaves the former group only after that answer.
func TestADetachWithoutALeaderEndsThePendingAttach(t *testing.T) {
	u := newClientUnderTest(t, 3)
	u.ledBy("b2", 1)
	u.Remote = link(func(groupmsg.Message) bool { return false })
	u.LaneBroken("b2")
	u.Attach(queue.Consumer{ID: 1, Channel: 1, Queue: 5}, &Receiver{}, func(error) { u.told = append(u.told, "attach") })
	u.Attach(queue.Consumer{ID: 2, Channel: 1, Queue: 5}, &Receiver{}, func(error) { u.told = append(u.told, "other attach") })
	u.Detach(1, func() { u.told = append(u.told, "detach") })
	u.Tick()
	u.expect(nil, "attach", "detach")
}
