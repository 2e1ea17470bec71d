package launch

import (
	"strings"
	"testing"
)

func TestALaterFlagOverridesAnEarlierOne(t *testing.T) {
	const line = "serve --name b1 --standby --http - --data=a --name=b2 --standby=false --data b"
	const want = "serve --http - --name=b2 --standby=false --data b"
	if got := strings.Join(Override(strings.Fields(line)...), " "); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
