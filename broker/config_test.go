package broker

import (
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/host/freeport"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestFounderKeepsHostNameOrNATAddressWithJoinFlag(t *testing.T) {
	at, err := freeport.Addresses(1)
	testsupport.Must(t, err)
	for _, c := range []struct{ listens, former, want string }{
		{"0.0.0.0:6222", "203.0.113.2:7000", "203.0.113.2:7000"},
		{"0.0.0.0:6222", "b1.example:7000", "b1.example:7000"},
		{"127.0.0.1:6222", "localhost:6222", "localhost:6222"},
		{"127.0.0.1:6222", "203.0.113.2:6222", "127.0.0.1:6222"},
		{"0.0.0.0:7000", "127.0.0.1:6222", "127.0.0.1:7000"},
	} {
		config := Config{Name: "b1", Data: t.TempDir(), Backbone: c.listens, Join: at}
		m := placement.NewLayout(placement.LayoutConfig{Self: "b1"}, nil, 1).Members().NextVersion()
		m.Cluster, m.Brokers[0].Backbone = 1, c.former
		testsupport.Must(t, datadir.KeepSurvivor(datadir.Directory{Files: files.OS, Path: config.Data}, m))
		if peers, err := config.peers(nil); peers["b1"] != c.want {
			t.Errorf("listening on %s, formerly at %s: the broker's address is %s (error %v), want %s", c.listens, c.former, peers["b1"], err, c.want)
		}
	}
}

func TestALoopbackAddressCanNotJoinAnotherMachine(t *testing.T) {
	for _, c := range []struct {
		listens, join string
		refused       bool
	}{
		{"127.0.0.1:6222", "203.0.113.1:6222", true},
		{"localhost:6222", "203.0.113.1:6222", true},
		{"0.0.0.0:6222", "203.0.113.1:6222", false},
		{"127.0.0.1:6223", "127.0.0.1:6222", false},
	} {
		_, err := Config{Name: "b2", Data: t.TempDir(), Backbone: c.listens, Join: []string{c.join}}.peers(nil) // It opens no connection.
		if refused := err != nil && strings.Contains(err.Error(), "loopback"); refused != c.refused {
			t.Errorf("listening on %s and joining %s: got error %v, want refused = %v", c.listens, c.join, err, c.refused)
		}
	}
}
