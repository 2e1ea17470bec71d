package broker

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/protocol/listeners"
	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
)

func TestEveryListenerHasItsOwnFieldInConfig(t *testing.T) {
	for _, l := range protocolconf.Listeners {
		var c Config
		*l.AddressIn(&c) = "host:1"
		if got := c.listeners().Addresses; len(got) != 1 || got[listeners.Kind(l.Flag)] != "host:1" {
			t.Errorf("Config.%s gives the addresses %v, want only that of %s", l.Field, got, l.Flag)
		}
	}
}
