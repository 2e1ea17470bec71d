package membership

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/backbone"
)

func TestARefusedLoginIsNoSilence(t *testing.T) {
	var s survey
	s.add("a:1", "b1", nil, os.ErrDeadlineExceeded)
	if s.mayHaveData {
		t.Error("a silent broker counts as reached")
	}
	s.add("a:1", "b1", nil, fmt.Errorf("another secret: %w", backbone.ErrRefused))
	if why := s.whyWait([]string{"b1"}); !s.mayHaveData || !strings.Contains(why, "another secret") {
		t.Errorf("mayHaveData is %t and the reason %q, want true and the refusal", s.mayHaveData, why)
	}
}

func TestASilentPodOfTheServiceMayHaveACluster(t *testing.T) {
	own := []string{"a:1"}
	s := survey{unknown: otherPods([]string{"c:1", "a:1", "b:1"}, own)}
	s.add("a:1", "", nil, os.ErrDeadlineExceeded)
	s.add("b:1", "", []byte(`{"standing":{"name":"b","empty":true}}`), nil)
	s.add("c:1", "", nil, os.ErrDeadlineExceeded)
	if !slices.Equal(s.unknown, []string{"c:1"}) {
		t.Errorf("the broker waits for %v, want only the other silent pod", s.unknown)
	}
	if got := otherPods([]string{"web:1"}, own); got != nil {
		t.Errorf("the broker waits for %v, want nobody behind a name that lacks this broker", got)
	}
}

// The silent broker may have a cluster already.
func TestAnEmptyBrokerCountsOnceTowardsAMajority(t *testing.T) {
	for answered, want := range map[string]bool{"b2 b2": false, "b2 unlisted": false, "b2 b3": true} {
		s := survey{empty: strings.Fields(answered)}
		if got := s.findsEmptyMajority([]string{"b2", "b3"}); got != want {
			t.Errorf("after the answers of %s, a majority of three is empty: %t; want %t", answered, got, want)
		}
	}
}
