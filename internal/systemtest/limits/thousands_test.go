package limits

import (
	"context"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// thousands is a number of clients that don't fit into 512 MiB with a full buffer each.
const thousands = 4000

// TestThousandsPauseWithinAFrame sends messages that are too small for a reservation. All must arrive.
func TestThousandsPauseWithinAFrame(t *testing.T) {
	systemtest.Suite(t)
	for _, column := range columns {
		t.Run(column.name, func(t *testing.T) {
			n := newNeighbourhood(t)
			c := cell{column: column, target: column.targets[0], neighbours: 1}
			c.prepare(n)
			one := c.neighbour(n, 0)
			if column.flag == "--mqtt" {
				n.declare(one.queue(), true, nil)
				testsupport.Must(t, n.QueueBind(one.queue(), one.key(), "amq.topic", false, nil))
			}
			ctx, leave := context.WithCancel(n.ctx)
			defer leave()
			sockets := make([]net.Conn, thousands)
			for i := range sockets {
				var err error
				one.client = fmt.Sprint("paused", i)
				sockets[i], err = one.connect(ctx, 0)
				testsupport.Must(t, err)
			}
			message := c.publish(one.place, 0, filler[:60_000], "small")
			for _, piece := range [][]byte{message[:59_000], message[59_000:]} {
				for _, socket := range sockets {
					_, err := socket.Write(piece)
					testsupport.Must(t, err)
				}
				pause(t, visitTime)
			}
			wait.For(t, "all messages", func() bool { return n.queue(one.queue()).Ready >= thousands })
			n.expectLargeMessage()        // That waits for the alarm's end.
			_, _, _ = n.bystander.since() // It may have waited, because these neighbours publish.
			n.checkBystander()
		})
	}
}

func TestThousandsOfCleanSessionsNeverReadLargeProperties(t *testing.T) {
	systemtest.Suite(t)
	n := newNeighbourhood(t)
	connect := func() *mqtttest.Client { return mqtttest.Dial(t, n.mqtt, 5).Connect("clean=1") }
	reader, stalled := connect().Subscribe("news:1"), make([]*mqtttest.Client, thousands)
	for i := range stalled {
		stalled[i] = mqtttest.Dial(t, n.mqtt, 5)
		stalled[i].Send("CONNECT clean=1")
		stalled[i].Send("SUBSCRIBE id=1 filter=news:1")
		testsupport.Must(t, stalled[i].Socket.(*net.TCPConn).SetReadBuffer(16<<10))
	}
	for _, c := range stalled {
		c.Expect("CONNACK")
		c.Expect("SUBACK")
	}
	const messages = 5
	publisher := connect()
	for range messages {
		publisher.Publish(fmt.Sprintf("qos=1 topic=news property=a:%s payload=x", filler[:60_000]))
	}
	pause(t, 3*time.Second)
	n.checkBystander()
	for _, c := range stalled {
		c.Socket.Close()
	}
	for range messages {
		reader.Receive("topic=news")
	}
}
