package federation

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/linkstate"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// A restart adopts this parameter, so it must exist.
func TestEveryLinkOfAnUpstreamTakesItsOwnerFromThatUpstream(t *testing.T) {
	const name = "east (old)"
	list := linksOf(linkstate.ExchangeLink, "x", topology.Site{Vhost: "/"}, []upstream{{name: name}, {name: name, exchange: "y"}})
	if len(list) != 2 {
		t.Fatalf("got %d links, want one for each source", len(list))
	}
	for _, l := range list {
		spec := l.spec()
		if p := spec.Parameter(); p.Component != parameters.UpstreamComponent || p.Name != name {
			t.Errorf("the link %v has the parameter %+v, want the upstream %q", spec.ID, p, name)
		}
	}
}
