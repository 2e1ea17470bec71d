package answers

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
)

func TestDirectRepliesAreRationedForEachSourceWithoutAProbe(t *testing.T) {
	s := &side{config: &Config{Interval: time.Hour}, dial: func(context.Context) (*pumps.End, error) {
		t.Error("expected no probe")
		return nil, errors.New("no broker")
	}}
	for _, source := range []string{"a", "b"} {
		admitted := 0
		for i := range 3 * maxDirect {
			if exists, _ := s.mayHaveQueue(t.Context(), source, "amq.rabbitmq.reply-to."+strconv.Itoa(i)); exists {
				admitted++
			}
		}
		if admitted != maxDirect {
			t.Errorf("expected %d addresses from queue %q, got %d", maxDirect, source, admitted)
		}
	}
}
