package peermsg

import (
	"errors"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

var someBytes = []byte{1, 2}

// examples has a message of each type. The keys are the names in testdata/messages.txt.
var examples = map[string]Message{
	"applied":      Applied{Index: 1, Flushed: 2, Phase: 3, FormatLevel: 4, Replicas: 5, Groups: 6},
	"applied-zero": Applied{},
	"catch-up":     CatchUp{Left: 3},
	"slow-down":    SlowDown{Hold: 3},
	"vouch":        Vouch{Boot: 2, Round: 3},
	"vouched":      Vouched{Boot: 2, Round: 3, Voter: 4, Landmark: 5},
	"wiped":        Wiped{Incarnation: 2, Replicas: 3, Groups: 4, Members: someBytes},
	"replace":      Replace{Broker: "b2", Incarnation: 3},
	"incarnation":  Incarnation{Broker: "b2", Incarnation: 3},
	"status":       Status{Addresses: []string{"a", "b"}, Alarm: "disk", Sent: 2, Uses: []uint64{3}},
	"status-time":  Status{Addresses: []string{"a"}, Sent: 2, Era: 3, Time: 4, Guess: 5},
	"status-full":  Status{Addresses: []string{"a"}, IsDiskNearlyFull: true, Sent: 1 << 40, Uses: []uint64{1 << 63, 300, 0}},
	"site":         SiteQuestion{Call: 3, Payload: someBytes},
	"replicas":     ReplicaQuestion{Call: 3},
	"ask":          Question{Call: 3, Payload: someBytes},
	"answer":       Answer{Call: 3, Payload: someBytes},
}

// Released brokers wrote testdata/messages.txt.
// Add a line for a new message, but never change a line.
func TestMessagesKeepTheirBytes(t *testing.T) {
	recorded, err := os.ReadFile("testdata/messages.txt")
	testsupport.Must(t, err)
	words := strings.Fields(string(recorded))
	if len(words) != 2*len(examples) {
		t.Errorf("%d examples are recorded, want %d", len(words)/2, len(examples))
	}
	for line := range slices.Chunk(words, 2) {
		name, want := line[0], line[1]
		encoded := Append(nil, examples[name])
		if got := fmt.Sprintf("%x", encoded); got != want {
			t.Errorf("%s is encoded as %s, want %s", name, got, want)
		}
		if m, err := Parse(encoded); !reflect.DeepEqual(m, examples[name]) {
			t.Errorf("%s is decoded as %+v (error: %v), want it unchanged", name, m, err)
		}
		for size := range encoded {
			if _, err := Parse(encoded[:size]); !errors.Is(err, errMalformed) {
				t.Errorf("decoding only the first %d bytes of %s returned %v, want ErrMalformed", size, name, err)
			}
		}
	}
}

func TestOnlyTheRecordedKindsAreTakenFromTheGateways(t *testing.T) {
	var recorded [256]bool
	for _, m := range examples {
		recorded[Append(nil, m)[1]] = true
	}
	for kind, want := range recorded {
		if got := Is([]byte{protocolVersion, byte(kind)}); got != want {
			t.Errorf("Is = %t for kind %d, want %t", got, kind, want)
		}
	}
}

func FuzzADecodedMessageSurvivesItsEncoding(f *testing.F) {
	for _, m := range examples {
		f.Add(Append(nil, m))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := Parse(b)
		if err != nil {
			return
		}
		if again, err := Parse(Append(nil, m)); !reflect.DeepEqual(again, m) {
			t.Errorf("%+v comes back as %+v (error: %v), want it unchanged", m, again, err)
		}
	})
}
