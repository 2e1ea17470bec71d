package bench

import (
	"fmt"
	"slices"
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
