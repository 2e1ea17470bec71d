package amqp091server

import (
	"net"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func TestAClusterBelowLinkLevelOffersNoExactlyOnce(t *testing.T) {
	s := newTestServer(topology.New(), nil)
	capabilities := s.propertiesFor(&net.TCPAddr{})["capabilities"].(amqp.Table)
	for _, name := range []string{entry.LinkProducerCapability, entry.IdentityCapability} {
		if capabilities[name] == true {
			t.Errorf("the server offers the capability %s, although the cluster's format level is below LinkLevel", name)
		}
	}
}
