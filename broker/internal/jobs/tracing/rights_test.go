package tracing

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

func TestAnUnroutedMessageShowsOnlyToAViewerThatMayBindItsKey(t *testing.T) {
	v := rights{vhost: "/", Viewer: Viewer{Check: func(q login.Question) error {
		if q.Name != "amq.topic" || (q.Topic && q.Key != "mine") {
			return apitypes.ErrForbidden
		}
		return nil
	}}}
	for key, want := range map[string]bool{"mine": true, "other": false} {
		var r record
		r.Exchange, r.RoutingKey = "amq.topic", key
		if got := v.maySee(&r); got != want {
			t.Errorf("the viewer sees the message with the key %q: %t, want %t", key, got, want)
		}
	}
}
