package bench

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/bench/driver"
	"github.com/mirrormq/mirrormq/internal/host/launch"
)

// topicOf returns the topic of a publisher or a queue, or "" if the scenario has no topics.
func (s *Scenario) topicOf(number int) string {
	if s.Topics == 0 {
		return ""
	}
	return fmt.Sprint("orders.kind", number%s.Topics)
}

// queuesPerTopic returns how many queues a message reaches through the exchange.
func (s *Scenario) queuesPerTopic() int { return s.Queues / max(s.Topics, 1) }

// sentTo takes each publisher's number of messages, and returns how many of them a queue must get.
func (s *Scenario) sentTo(queue int, sent []uint64) []uint64 {
	due := slices.Clone(sent)
	for publisher := range due {
		if s.topicOf(publisher) != s.topicOf(queue) {
			due[publisher] = 0
		}
	}
	return due
}

// inVhost returns the URL for a publisher, a consumer or a topic. REQUIRES: the broker's URL names no vhost, if the
// scenario has its own.
func (s *Scenario) inVhost(url string, number int) string {
	if !s.HasVhosts {
		return url
	}
	return strings.TrimSuffix(url, "/") + "/" + s.topicOf(number)
}

// byTopic splits a topology into one for each topic.
func (s *Scenario) byTopic(all driver.Topology) []driver.Topology {
	parts := slices.Repeat([]driver.Topology{all}, s.Topics)
	for i := range parts {
		isForeign := func(queue string) bool { return all.Topics[queue] != s.topicOf(i) }
		parts[i].Queues = slices.DeleteFunc(slices.Clone(all.Queues), isForeign)
	}
	return parts
}

// addVhosts creates the scenario's vhosts, if it has any. Their creator gets all rights in them.
func (s *Scenario) addVhosts(ctx context.Context, at *launch.Broker) error {
	if !s.HasVhosts {
		return nil
	}
	return each(s.Topics, func(i int) error {
		_, err := call(ctx, http.MethodPut, at.HTTPURL()+"/api/vhosts/"+s.topicOf(i))
		return err
	})
}
