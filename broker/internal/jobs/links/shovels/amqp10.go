package shovels

import (
	"time"

	amqp10 "github.com/Azure/go-amqp"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
)

// rewriter10 returns a function that changes each AMQP 1.0 message as the shovel's "dest-" keys say. s.sections10
// holds the values that those keys set in three sections of the message.
func (s *shovel) rewriter10(a *link.Attempt) func(*amqp10.Message) {
	hop := s.hop(a) // the fields that name this shovel and its cluster
	return func(m *amqp10.Message) {
		for name, text := range s.sections10.properties {
			pumps.Properties10[name](m.Properties, text) // The map holds a setter for each property.
		}
		for name, text := range s.sections10.application {
			m.ApplicationProperties[name] = text
		}
		for name, text := range s.sections10.annotations {
			m.Annotations[name] = text
		}
		if s.addForwardHeaders {
			for _, name := range []string{"shovelled-by", "shovel-type", "shovel-name"} {
				m.ApplicationProperties[name] = hop[name]
			}
		}
		if s.addTimestamp {
			m.Properties.CreationTime = new(time.Now())
		}
		// The pump supplies both maps, even if they are empty. Setting a map to nil leaves its section out.
		if len(m.Annotations) == 0 {
			m.Annotations = nil
		}
		if len(m.ApplicationProperties) == 0 {
			m.ApplicationProperties = nil
		}
	}
}
