package broker

import (
	"net"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/node/membership"
	"github.com/mirrormq/mirrormq/internal/base/setting"
)

// maxClusterSize is the largest number of brokers in a cluster.
const maxClusterSize = 64

// withDiscovered computes c.Cluster from c.Discover and c.ClusterSize.
//
// A broker whose number is beyond the size lists all brokers up to itself. No other broker has that list,
// so it can found nothing, and joins the others.
func (c Config) withDiscovered() (Config, error) {
	if c.Discover == "" {
		if c.ClusterSize != 0 {
			return c, setting.Errorf("cluster-size", "cluster size: it applies only with discover")
		}
		return c, nil
	}
	host, port, _ := net.SplitHostPort(c.Discover) // A malformed address has no number.
	label, _, _ := strings.Cut(host, ".")
	stem := strings.TrimRight(label, "0123456789")
	own, _ := strconv.Atoi(label[len(stem):])
	inName := strings.LastIndexByte(c.Name, '@') + 1
	nameLabel, _, _ := strings.Cut(c.Name[inName:], ".")
	switch {
	case len(c.Cluster) > 0 || (len(c.Join) > 0 && !c.Standby) || c.NATS != "":
		return c, setting.Errorf("discover", "discover: it can't be combined with cluster, join or nats; only a standby takes join too")
	case !isHostAndPort(host, port) || stem == "" || label != stem+strconv.Itoa(own) || own >= maxClusterSize:
		return c, setting.Errorf("discover", "discover %q: write this broker's HOST:PORT, with a number from 0 to %d, as in mq-0.brokers:6222",
			c.Discover, maxClusterSize-1)
	case nameLabel != label:
		return c, setting.Errorf("name", "name %q: with discover, name the broker after its host, such as %s or rabbit@%s", c.Name, label, host)
	case c.ClusterSize < 1 || c.ClusterSize > maxClusterSize:
		return c, setting.Errorf("cluster-size", "discover needs cluster-size, the number of brokers, from 1 to %d", maxClusterSize)
	}
	c.Cluster = make(map[string]string)
	for i := range max(c.ClusterSize, own+1) {
		other := stem + strconv.Itoa(i)
		c.Cluster[c.Name[:inName]+other+c.Name[inName+len(label):]] = net.JoinHostPort(other+host[len(label):], port)
	}
	setDefault(&c.Founders, foundersAll)
	setDefault(&c.Backbone, ":"+port)
	return c, nil
}

// isHostAndPort catches a list, and a variable that was not expanded.
func isHostAndPort(host, port string) bool {
	number, err := strconv.ParseUint(port, 10, 16)
	return err == nil && number > 0 && membership.ValidName(host) && !strings.Contains(host, "..")
}

// discoveryService returns the HOST:PORT of the headless Service that names the pods, or "".
func (c Config) discoveryService() string {
	_, service, _ := strings.Cut(c.Discover, ".")
	return service
}
