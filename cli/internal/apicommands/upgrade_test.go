package apicommands

import (
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

func TestStatusSaysWhatWaitsForTheFormatLevel(t *testing.T) {
	v := &apitypes.Cluster{Name: "b1", Brokers: []apitypes.Broker{{Name: "b1", Running: true}}, FormatLevel: 7}
	v.Upgrade = &apitypes.Upgrade{Held: true, Brokers: []string{"b2", "b3"}, Features: []string{"encryption", "repairs"}}
	const want = `; format level 7
Upgrade      the level is held, so that you can go back; to end that: mirrormq upgrade finish
Upgrade      the level can't rise until this release runs on b2, b3
Level brings encryption
             repairs
`
	var out strings.Builder
	if err := printCluster(&out, v, nil, time.Now(), 0); err != nil || !strings.Contains(out.String(), want) {
		t.Errorf("got %q and the error %v, want %q", out.String(), err, want)
	}
}
