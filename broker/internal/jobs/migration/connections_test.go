package migration

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/migration/oldbroker"
)

func TestEachOwnConnectionHidesAtMostOneBareEntry(t *testing.T) {
	bare := func(user, address string) oldbroker.Connection {
		return oldbroker.Connection{Bare: true, User: user, Vhost: "/", Address: netip.MustParseAddrPort(address)}
	}
	ours, client, stranger := bare("me", "10.0.0.1:1"), bare("me", "10.0.0.7:7"), bare("shop", "10.0.0.8:8")
	named := oldbroker.Connection{User: "me", Vhost: "/", ClientName: "billing"}
	type list = []oldbroker.Connection
	for name, c := range map[string]struct {
		closed       bool
		listed, want list
	}{
		"by its address":          {false, list{client, ours}, list{client}},
		"behind a NAT":            {false, list{stranger, client, client}, list{stranger, client}},
		"closed, and still shown": {true, list{client, ours}, list{client}},
		"closed, and gone":        {true, list{client}, list{client}},
		"with statistics":         {false, list{named}, list{named}},
	} {
		var own ownConnections
		own.add(&ownConnection{address: ours.Address, user: "me", vhost: "/", isClosed: func() bool { return c.closed }})
		if got := own.others(c.listed); !slices.Equal(got, c.want) {
			t.Errorf("%s: the clients are %+v, want %+v", name, got, c.want)
		}
	}
}
