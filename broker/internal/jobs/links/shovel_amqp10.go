package links

import (
	"time"

	amqp10 "github.com/Azure/go-amqp"
)

// properties10 has a setter for each key of dest-properties.
var properties10 = map[string]func(*amqp10.MessageProperties, string){
	"message_id":        func(p *amqp10.MessageProperties, s string) { p.MessageID = s },
	"correlation_id":    func(p *amqp10.MessageProperties, s string) { p.CorrelationID = s },
	"user_id":           func(p *amqp10.MessageProperties, s string) { p.UserID = []byte(s) },
	"to":                func(p *amqp10.MessageProperties, s string) { p.To = &s },
	"subject":           func(p *amqp10.MessageProperties, s string) { p.Subject = &s },
	"reply_to":          func(p *amqp10.MessageProperties, s string) { p.ReplyTo = &s },
	"content_type":      func(p *amqp10.MessageProperties, s string) { p.ContentType = &s },
	"content_encoding":  func(p *amqp10.MessageProperties, s string) { p.ContentEncoding = &s },
	"group_id":          func(p *amqp10.MessageProperties, s string) { p.GroupID = &s },
	"reply_to_group_id": func(p *amqp10.MessageProperties, s string) { p.ReplyToGroupID = &s },
}

// rewriter10 returns a function that changes each AMQP 1.0 message as the shovel's "dest-" keys say.
func (s *shovel) rewriter10(a *Attempt) func(*amqp10.Message) {
	hop := s.hop(a)
	return func(m *amqp10.Message) {
		for name, text := range s.sections10.properties {
			properties10[name](m.Properties, text)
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
		if len(m.Annotations) == 0 {
			m.Annotations = nil
		}
		if len(m.ApplicationProperties) == 0 {
			m.ApplicationProperties = nil
		}
	}
}
