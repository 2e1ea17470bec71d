package testcluster

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// TestDevicesOfAPausedBrokerLeaveNothingStale leaves packets unread in the sockets of a stopped process.
func TestDevicesOfAPausedBrokerLeaveNothingStale(t *testing.T) {
	r := startForDevices(t)
	paused, well := r.cluster.Brokers[0], r.cluster.Brokers[1]
	watcher := r.connect(well, "clean=1").Subscribe("state/#:1")
	moves := r.connect(paused, "clean=1 client=moves")
	talks := r.connect(paused, "clean=1 client=talks")
	dies := r.connect(paused, "clean=1 client=dies will-retain=1 will-qos=1 will-topic=state/dies will-payload=offline")
	r.must(Paused.Strike(r.ctx, r.cluster, paused))
	moves.Send("PUBLISH topic=state/moves retain=1 payload=stale")
	talks.Send("PUBLISH topic=state/talks payload=stale")
	dies.Send("PUBLISH topic=state/dies retain=1 qos=1 id=1 payload=online")
	givenUp := mqtttest.Dial(t, paused.MQTT, 5)
	givenUp.Send("CONNECT clean=1 client=moves")
	r.must(givenUp.Socket.(*net.TCPConn).CloseWrite())

	watcher.Receive("topic=state/dies payload=offline")
	successor := r.connect(well, "clean=1 client=moves")
	successor.Publish("topic=state/moves retain=1 qos=1 payload=new")
	watcher.Receive("payload=new")
	r.must(Paused.Mend(r.ctx, r.cluster, paused))
	for _, former := range []*mqtttest.Client{moves, talks, dies, givenUp} {
		former.Socket.SetReadDeadline(time.Now().Add(wait.Patience))
		io.Copy(io.Discard, former.Socket) // The end may be a reset.
	}
	r.awaitMQTT()

	reader := r.connect(well, "clean=1").Subscribe("state/#:1")
	reader.Receive("topic=state/dies payload=offline")
	reader.Receive("topic=state/moves payload=new")
	r.connect(paused, "clean=1").Publish("topic=state/last qos=1")
	watcher.Receive("topic=state/last")
	successor.Sync()
}
