package mqtt

import (
	"bufio"
	"fmt"
	"testing"
	"time"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// mqtt.js restarts its timer at each PINGRESP, so it sends no PINGREQ while the broker sends PINGRESP by itself.
func TestSilenceCountsOnlyWhileTheBrokerReads(t *testing.T) {
	const keepAliveTimeout = "0x8d"
	b := start(t)
	b.put("broker/settings", fmt.Sprintf(`{"disk_free_limit":{"bytes":%d}}`, int64(1<<60)))
	c := b.connect("clean=1 keep-alive=2")
	c.Send("PUBLISH topic=t qos=1 id=1")
	input := bufio.NewReader(c.Socket) // The client's own methods skip PINGRESP.
	bt.Must(t, c.Socket.SetReadDeadline(time.Now().Add(wait.Patience)))
	for i := range 2 { // The second comes 5 s after the first, which is more than 1.5 keep-alives.
		if p, err := mqtttest.Read(input, c.Version); err != nil || p.Kind() != "PINGRESP" {
			t.Fatalf("got %v and the error %v, want PINGRESP number %d", p, err, i+1)
		}
	}

	b.put("broker/settings", `{"disk_free_limit":{"bytes":1}}`)
	c.Expect("PUBACK id=1")
	c.ExpectClosed(keepAliveTimeout)
}
