package mqttserver

import (
	"bytes"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

// topicAliases holds the topics that a client has given numbers. The zero value is ready for use.
type topicAliases struct{ topics map[uint32][]byte }

// resolve gives a packet the topic of its alias. A packet that has both a topic and an alias defines the alias.
func (a *topicAliases) resolve(p *mqtt.Publish, highest uint32) error {
	v, found := p.Properties.Get(mqtt.TopicAlias)
	switch alias := v.Number; {
	case !found:
	case alias == 0 || alias > highest:
		return mqtt.Errorf(mqtt.BadAlias, "the topic alias %d is not from 1 to %d", alias, highest)
	case len(p.Topic) > 0:
		base.Put(&a.topics, alias, bytes.Clone(p.Topic))
	case a.topics[alias] == nil:
		return mqtt.Errorf(mqtt.ProtocolError, "the topic alias %d stands for no topic yet", alias)
	default:
		p.Topic = a.topics[alias]
	}
	return nil
}
