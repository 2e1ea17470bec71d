package shovels

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/brokertest/fakes"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/internal/model/linkstate"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestOnlyADeletedShovelLosesItsPosition(t *testing.T) {
	id := linkstate.LinkID{Vhost: "/", Kind: linkstate.ShovelLink, Name: "s"}
	position := positionParameter(id)
	position.Value = `{"offset":7}`
	r := fakes.NewTopology(t, topology.AppendPutParameter(topology.AppendRaiseFormatLevel(nil, topology.LowestLevel), position))
	for _, c := range []struct{ definition, want string }{{"{}", position.Value}, {"", ""}} {
		_, err := r.Change(t.Context(), topology.AppendPutParameter(nil, parameters.Parameter{Vhost: "/", Component: parameters.ShovelComponent, Name: "s", Value: c.definition}))
		testsupport.Must(t, err)
		err = forgetPosition(t.Context(), &link.Attempt{ID: id, Config: &link.Config{Metadata: r}})
		if got := storedPosition(r.State, id); got != c.want || err != nil {
			t.Errorf("with the definition %q the position is %q (error: %v), want %q", c.definition, got, err, c.want)
		}
	}
}
