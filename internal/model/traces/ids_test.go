package traces

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestAnIDMatchesInEachSpelling(t *testing.T) {
	const uuid, trace = "123e4567-e89b-12d3-a456-426614174000", "4bf92f3577b34da6a3ce929d0e0e4736"
	live := IDs{
		Message: []byte("urn:uuid:" + uuid), Correlation: []byte{0, 0xab}, Parent: []byte("00-" + trace + "-00f067aa0ba902b7-01"),
		RoutingKey: []byte("m.a"), Client: []byte("sensor-7"),
	}
	step := Step{MessageID: recorded(live.Message), CorrelationID: recorded(live.Correlation), Parent: recorded(live.Parent), RoutingKey: "m.a", Client: "sensor-7"}
	for text, want := range map[string]bool{
		uuid: true, "urn:uuid:" + uuid: true, "{" + strings.ToUpper(uuid) + "}": true, strings.ReplaceAll(uuid, "-", ""): true,
		trace: true, "00-" + trace + "-1111111111111111-01": true, "00ab": true, "m/a": true, "m.a": true, "sensor-7": true,
		uuid[:8]: false, trace[:30] + "00": false, "m": false, "sensor": false, "-": false, "00": false,
	} {
		lacksPart := slices.ContainsFunc(PartsOfID(text), func(part []byte) bool { return !bytes.Contains(fmt.Append(nil, step), part) })
		if found := step.IDs().Include(text) && !lacksPart; live.Include(text) != want || found != want {
			t.Errorf("%q selects the message: %v, and finds it: %v; want %v", text, live.Include(text), found, want)
		}
	}
}
