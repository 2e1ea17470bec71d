package migration

import (
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/migration/copier"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/migration/oldbroker"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
)

func TestTheStatusNamesTheShovelThatBlocksTheFinish(t *testing.T) {
	shovel := parameters.Parameter{Vhost: "/", Component: parameters.ShovelComponent, Name: "s1", Value: `{"src-exchange":"x"}`}
	h := &handover{Handover: copier.Handover{Links: []copier.Link{{Parameter: shovel}}}}
	v := &survey{began: time.Now(), hasClients: true, links: true, obstacle: h.obstacle()}
	_, waiting := new(watch).next(position{Step: apitypes.StepBridge}, factsOf(v, nil, true), 0)
	if !strings.HasPrefix(waiting, "the finish can't take over the shovel 's1'") || !strings.Contains(waiting, "bind a durable queue") {
		t.Errorf("the migration waits for %q, want the shovel and the safe steps", waiting)
	}
}

func TestAnUpstreamHasTheLinksThatShowTheirSource(t *testing.T) {
	upstream := copier.Link{Parameter: parameters.Parameter{Vhost: "/", Name: "up"}}
	for shown, want := range map[string]bool{"up": true, "up (x)": true, "up (y)": false, "upper": false} {
		if got := belongsTo(&apitypes.Link{Vhost: "/", Upstream: shown, Source: apitypes.LinkEnd{Exchange: "x"}}, upstream); got != want {
			t.Errorf("%q: got %v, want %v", shown, got, want)
		}
	}
}

func TestALongQueueOfAFeedIsShortened(t *testing.T) {
	long := strings.Repeat("x", 240)
	feed := oldbroker.Feed{Vhost: "/", Exchange: long, Source: long}
	if name := feed.Queue("east", "/"); len(name) != 253 || name == feed.Queue("east-new", "/") {
		t.Errorf("got %q, want 253 bytes that differ between clusters", name)
	}
}
