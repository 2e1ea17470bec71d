package mqtt

import (
	"bufio"
	"io"
	"math/rand/v2"
	"testing"
	"time"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// FuzzSessions sends well-formed packets in any order, within one session that outlasts the inputs. The broker
// must survive, send only well-formed packets, and end the connection when the client does.
func FuzzSessions(f *testing.F) {
	connects := []string{"client=c clean=1", persistent + "c", persistent + "c receive-maximum=1 maximum-size=50" + willOn("t"), "client=c"}
	packets := []string{
		"PUBLISH topic=t", "PUBLISH topic=t qos=1 id=1", "PUBLISH topic=t qos=2 id=1 expiry=0", "PUBLISH topic=t qos=2 id=2 retain=1 payload=kept",
		"SUBSCRIBE id=1 filter=t:2", "SUBSCRIBE id=1 filter=t:0 filter=#:1", "SUBSCRIBE id=1 filter=$share/g/t:1",
		"UNSUBSCRIBE id=1 filter=t filter=#", "UNSUBSCRIBE id=1 filter=$share/g/t", "PINGREQ",
		"PUBACK id=1", "PUBREC id=1", "PUBREC id=2", "PUBREL id=1", "PUBREL id=2", "PUBCOMP id=1", "PUBCOMP id=2",
	}
	random := rand.NewChaCha8([32]byte{})
	for range 30 {
		seed := make([]byte, 30)
		random.Read(seed)
		f.Add(seed[0], seed[1:])
	}
	b, _ := bt.StartBroker(f, listen)
	bt.AwaitFormed(f, b)
	f.Fuzz(func(t *testing.T, first byte, choices []byte) {
		c := served{b, t}.dial(uint64(4 + first/128))
		all := []string{"CONNECT " + connects[int(first)%len(connects)]}
		for _, choice := range choices[:min(len(choices), 100)] {
			all = append(all, packets[int(choice)%len(packets)])
		}
		c.Send(append(all, "DISCONNECT")...)
		c.Socket.SetReadDeadline(time.Now().Add(wait.Patience))
		var err error
		for input := bufio.NewReader(c.Socket); err == nil; {
			_, err = mqtttest.Read(input, c.Version)
		}
		if err != io.EOF {
			t.Errorf("got %v, want the broker to end the connection in order", err)
		}
	})
}
