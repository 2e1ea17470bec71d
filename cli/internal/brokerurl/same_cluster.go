package brokerurl

import (
	"context"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

// compareTime is how long Check waits for brokers that don't answer. Each command pays it if a firewall drops
// the packets for one protocol.
const compareTime = 2 * time.Second

// rabbitMQ stands for the cluster id of any RabbitMQ, which tells none.
const rabbitMQ = "RabbitMQ"

// Check returns a usage error if the user has named one cluster for AMQP and another one for HTTP. It asks all the
// brokers at once, and ends as soon as one of each list has told the same cluster. If no broker of a list answers, it
// returns nil: the commands must work while AMQP's ports are closed.
func (c Choice) Check(ctx context.Context) error {
	if c.AMQP.Source == c.HTTP.Source {
		return nil
	}
	type answer struct {
		list    *List
		cluster string
	}
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithTimeout(ctx, compareTime)
	defer cancel()
	answers := make(chan answer, len(c.AMQP.Addresses)+len(c.HTTP.Addresses))
	for _, l := range []*List{c.AMQP, c.HTTP} {
		for _, a := range l.Addresses {
			asking.Go(func() { answers <- answer{l, a.cluster(ctx)} })
		}
	}
	told, hasAnswered := map[answer]bool{}, map[*List]bool{}
	for range cap(answers) {
		a := <-answers
		if a.cluster == "" {
			continue
		}
		told[a], hasAnswered[a.list] = true, true
		if told[answer{c.AMQP, a.cluster}] && told[answer{c.HTTP, a.cluster}] {
			return nil
		}
	}
	if !hasAnswered[c.AMQP] || !hasAnswered[c.HTTP] {
		return nil
	}
	return exit.Errorf(exit.Usage, "one address serves all commands: remove the wrong one", "%s (%s) and %s (%s) lead to different clusters",
		c.AMQP.Source, c.AMQP.Addresses[0].HostPort(), c.HTTP.Source, c.HTTP.Addresses[0].HostPort())
}

// CheckVariables is Choice.Check for RabbitMQ's tools, which have no flags for addresses. It returns nil unless both
// variables hold addresses.
func CheckVariables(ctx context.Context) error {
	urls, apis := variable(URLVariable), variable(APIVariable)
	if urls.value == "" || apis.value == "" {
		return nil
	}
	c, err := choiceOf(urls, apis)
	if err != nil {
		return err
	}
	return c.Check(ctx)
}

// cluster returns the id of the broker's cluster, or rabbitMQ, or "" if it is unknown.
func (a Address) cluster(ctx context.Context) string {
	var err error
	if a.Protocol == "" {
		if a, err = a.identify(ctx); err != nil {
			return ""
		}
	}
	g, err := a.greet(ctx)
	switch {
	case err != nil:
		return ""
	case g.Cluster != "" || len(g.Ports.Ports) > 0: // A broker that is founding its cluster has no id yet.
		return g.Cluster
	case a.Protocol == AMQP:
		return rabbitMQ
	}
	var overview struct { // A proxy may pass only the paths below /api.
		Product string `json:"product_name"`
	}
	if a.get(ctx, "/api/overview", true, &overview) != nil || overview.Product != rabbitMQ {
		return ""
	}
	return rabbitMQ
}
