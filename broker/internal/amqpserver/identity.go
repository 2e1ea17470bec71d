package amqpserver

import (
	"bytes"
	"strconv"

	"github.com/mirrormq/mirrormq/broker/internal/queueargs"
	"github.com/mirrormq/mirrormq/internal/amqp"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// This file is the server's side of links that pass each message exactly once: see entry.Identity.

// identities is the state of a consumer that asked for the identities of its messages. It is owned
// by the connection's writer goroutine.
type identities struct {
	// version is the topology's version for which the next two fields were computed, if known is set.
	version     uint64
	known       bool
	available   bool
	lostBrokers uint32
	properties  []byte // the properties of the last delivery; the memory is reused
}

// identitiesFor returns nil unless the arguments of basic.consume ask for identities.
func identitiesFor(arguments amqp.Table) *identities {
	if arguments[entry.IdentityKey] != true {
		return nil
	}
	return new(identities)
}

// identifies reports whether this broker can promise that no two messages have the same identity.
// A group that doesn't sync its log may lose committed entries while a gateway's session lives on.
// Below topology.LinkLevel, a queue that is recreated after a crash starts again at id 1.
func (s *Server) identifies(state *topology.State) bool {
	return s.config.SyncsAlways && state.FormatLevel() >= topology.LinkLevel
}

// follow brings the fields up to date with the topology. Once a queue has begun to leave a group,
// that group's deliveries get no identity. A late publish to that group takes an id that the next
// group also uses, and the queue may bring the other message back later.
func (ids *identities) follow(to *consumer) {
	server := to.channel.conn.server
	version := server.metadata.Version()
	if ids.known && version == ids.version {
		return
	}
	ids.version, ids.known, ids.lostBrokers = version, true, 0
	server.metadata.View(func(s *topology.State) {
		q := s.QueueByID(to.queue.ID)
		ids.available = server.identifies(s) && q != nil && q.Group == to.channelQueue.buffer.id && q.Next == 0
		if members := s.Members(); members != nil {
			for i := range members.Brokers {
				if members.Brokers[i].Lost {
					ids.lostBrokers++
				}
			}
		}
	})
}

// identifiedContent returns a delivery's content with the message's identity in the headers. If the
// message has no identity, the header is absent, whatever the publisher sent. The content is valid
// until the next call.
func (w *writer) identifiedContent(d *delivery) (content entry.Content, err error) {
	ids := d.to.identities
	ids.follow(d.to)
	id := entry.Identity{Queue: d.to.queue.ID, Group: d.to.channelQueue.buffer.id, LostBrokers: ids.lostBrokers, Message: d.message}
	available := ids.available
	if available && id.Group < entry.Volatile {
		if id.Session, err = w.bodies.Session(id.Group, d.ref); err != nil {
			return content, err
		}
		available = id.Session != 0
	}
	if content, err = w.bodies.Content(id.Group, d.ref); err != nil {
		return content, err
	}
	if properties := amqp.RawProperties(content.Properties); available {
		var value [entry.IdentitySize]byte
		ids.properties = properties.AppendWithBytes(ids.properties[:0], entry.IdentityKey, id.Append(value[:0]))
	} else {
		ids.properties = properties.AppendWithout(ids.properties[:0], entry.IdentityKey)
	}
	content.Properties = ids.properties
	return content, nil
}

// maxLinkProducer is the length of the longest name that counts as a link's producer. It leaves room
// for the suffix of appendLinkProducer.
const maxLinkProducer = 128

func isLinkProducer(name []byte) bool {
	return len(name) <= maxLinkProducer && bytes.HasPrefix(name, []byte(entry.LinkProducerPrefix))
}

// appendLinkProducer appends a link's producer for a publish to several queues of one group. The name
// gets their number as a suffix, because a group keeps one record for all its queues. Suppose that one
// group stored a message and another did not. If the second group's queue is then relocated to the
// first group, the retry must not count as a duplicate there. The ids of the queues would be more
// exact than their number, but a topic exchange could then need a producer for each message.
func appendLinkProducer(ops []byte, vhost, user string, o *queueargs.PublishOptions, queues int) []byte {
	name := append(make([]byte, 0, 2*maxLinkProducer), o.Producer...)
	name = strconv.AppendInt(append(name, '/'), int64(queues), 10)
	return queue.AppendProducerSequence(ops, vhost, user, name, o.Sequence)
}

// withoutLinkProducer returns a publish's properties without the producer headers, if a link set
// those headers. A consumer that publishes such a message again with all its headers would otherwise
// lose the message as a duplicate, although that consumer never chose to use producers. The result
// is valid until the next call. REQUIRES: the publish has a producer.
func (c *connection) withoutLinkProducer(properties amqp.RawProperties, producer []byte) amqp.RawProperties {
	if !isLinkProducer(producer) {
		return properties
	}
	c.linkProperties = queueargs.AppendWithoutProducer(c.linkProperties[:0], properties)
	return c.linkProperties
}
