package limits

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
)

// TestMeasureRetainedAndSessionLists measures an operator's requests with a million topics and 100,000 sessions,
// and how long declares wait meanwhile. A declare needs the lock that the lists take.
func TestMeasureRetainedAndSessionLists(t *testing.T) {
	needsFullSize(t)
	b, client := startRetaining(t, 4<<30, 400_000_000)
	retainTopics(client, 1_000_000, 10)
	leaveSessions(t, client.Socket.RemoteAddr().String(), 100_000)
	t.Logf("%s", b.askAPI(t, "GET", "mqtt", nil))
	b.askAPI(t, "PUT", "topic-permissions/%2f/guest", map[string]string{"exchange": "amq.topic", "write": ".*", "read": `^home\.`})
	b.timeDeclares(t, "an idle time", func() { pause(t, 2*time.Second) })
	b.timeDeclares(t, "the lists", func() {
		for _, path := range []string{
			"sessions?page=500", "sessions?page=1&name=999", "sessions?page=1&sort=messages", "origins", "deletion/sessions/%2f",
			"retained/%2f/tree", "retained/%2f/tree?under=home/sensor/&page=5000", "retained/%2f/tree?under=home/sensor/device-7/",
			"retained/%2f?search=wrong", "deletion/retained/%2f?filter=%23",
		} {
			var times []time.Duration
			for range 3 {
				began := time.Now()
				b.askAPI(t, "GET", "mqtt/"+path, nil)
				times = append(times, time.Since(began).Round(time.Millisecond))
			}
			t.Logf("%s: %v", path, times)
		}
	})
	for _, path := range []string{"mqtt/deletion/sessions/%2f", "mqtt/deletion/retained/%2f?filter=%23"} {
		var p apitypes.MQTTPreview
		testsupport.Must(t, json.Unmarshal(b.askAPI(t, "GET", path, nil), &p))
		if len(p.Targets) != 100_000 {
			t.Errorf("%s has %d targets, want 100,000", path, len(p.Targets))
		}
		b.timeDeclares(t, path, func() {
			for targets := range slices.Chunk(p.Targets, apitypes.MaxMQTTTargets) {
				b.askAPI(t, "POST", path, apitypes.MQTTDeletion{Targets: targets})
			}
		})
	}
	var left apitypes.MQTTUsage
	testsupport.Must(t, json.Unmarshal(b.askAPI(t, "GET", "mqtt", nil), &left))
	if left.Sessions != 1 || left.Retained != 900_000 {
		t.Errorf("got %+v, want the connected session and 900,000 messages", left)
	}
	b.logMemory(t, "at the end")
}

// leaveSessions creates persistent sessions without connections. Every tenth has a queue.
func leaveSessions(t *testing.T, address string, n int) {
	const together = 101
	var devices sync.WaitGroup
	for first := range together {
		devices.Go(func() {
			for i := first; i < n; i += together {
				c := mqtttest.Dial(t, address, 5).Connect(fmt.Sprint("session-expiry=3600 client=sensor-", i))
				if i%10 == 0 {
					c.Subscribe(fmt.Sprintf("orders/%d:1", i))
				}
				_ = c.Socket.(*net.TCPConn).SetLinger(0) // The ports would run out otherwise.
				c.Socket.Close()
			}
		})
	}
	devices.Wait()
}

func (b *broker) askAPI(t *testing.T, method, path string, body any) []byte {
	t.Helper()
	text, err := json.Marshal(body)
	testsupport.Must(t, err)
	r, err := http.NewRequestWithContext(t.Context(), method, b.HTTPURL()+"/api/"+path, bytes.NewReader(text))
	testsupport.Must(t, err)
	r.SetBasicAuth("guest", "guest")
	response, err := http.DefaultClient.Do(r)
	testsupport.Must(t, err)
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode >= 300 {
		t.Fatalf("%s %s: got %s, %s and %v, want success", method, path, response.Status, answer, err)
	}
	return answer
}
