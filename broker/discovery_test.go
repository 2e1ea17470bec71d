package broker

import (
	"fmt"
	"strings"
	"testing"
)

func TestDiscoveryComputesTheList(t *testing.T) {
	long := strings.Repeat("x", 240)
	for _, c := range []struct {
		name, at string
		size     int
		want     string
	}{
		{"mq-1", "mq-1.pods:7", 2, "all map[mq-0:mq-0.pods:7 mq-1:mq-1.pods:7] <nil>"},
		{"mq-1", "mq-1.pods:7", 1, "all map[mq-0:mq-0.pods:7 mq-1:mq-1.pods:7] <nil>"},
		{"a0@a0.a0", "a0.a0:7", 2, "all map[a0@a0.a0:a0.a0:7 a0@a1.a0:a1.a0:7] <nil>"},
		{long + "@mq-0", "mq-0:7", 1, "@mq-0:mq-0:7] <nil>"},
		{"mq-1", "mq-1.pods:7", 0, "needs cluster-size"},
		{"mq-10", "mq-1.pods:7", 3, "name the broker after its host"},
		{"mq", "mq.pods:7", 3, "with a number"},
		{"mq-01", "mq-01.pods:7", 3, "with a number"},
		{"mq-64", "mq-64.pods:7", 3, "with a number"},
		{"10", "10.0.0.1:7", 3, "with a number"},
		{"mq-1", "mq-1.pods:0", 3, "HOST:PORT"},
		{"mq-1", "mq-1..pods:7", 3, "HOST:PORT"},
		{"mq-1", "mq-1.$(NS):7", 3, "HOST:PORT"},
		{"mq-1", "mq-1.pods,mq-2.pods:7", 3, "HOST:PORT"},
		{"mq-1", "", 3, "only with discover"},
	} {
		config, err := Config{Name: c.name, Data: t.TempDir(), Discover: c.at, ClusterSize: c.size}.complete()
		if got := fmt.Sprintln(config.Founders, config.Cluster, err); !strings.Contains(got, c.want) {
			t.Errorf("%s at %s, of %d: got %s want %s", c.name, c.at, c.size, got, c.want)
		}
	}
}
