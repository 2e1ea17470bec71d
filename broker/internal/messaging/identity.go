package messaging

import (
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// A link that passes each message exactly once must recognize a message that is delivered again. So its consumer
// asks for identities, and each delivery then has a header with an entry.Identity. Two different messages must never
// have the same identity, or the second would be dropped as a duplicate. If the broker can't promise that, it omits
// the header.
//
// The ids of the queue and the message are not enough, because a queue may reuse message ids. So an identity has three
// more parts, and each tells such messages apart in one case:
//
//   - the group, if the queue is relocated;
//   - the session of a gateway that submitted to the message's log entry, if a broker starts on old data, because each
//     start gives the broker's gateways new sessions;
//   - the number of lost brokers, if the cluster is recovered from one survivor, which marks the others as lost.

// identities is the state of a consumer that asked for the identities of its messages. It is owned
// by the connection's writer goroutine.
type identities struct {
	version     uint64 // the topology's version for which available and lostBrokers were computed
	known       bool   // they were computed at least once
	available   bool   // deliveries get an identity
	lostBrokers uint32 // the number of brokers that the topology marks as lost; a part of each identity
	properties  []byte // the properties of the last delivery; the memory is reused
}

// identitiesFor returns nil unless the arguments of a consumer ask for identities.
func identitiesFor(arguments amqp.Table) *identities {
	if arguments[entry.IdentityKey] != true {
		return nil
	}
	return new(identities)
}

// identifies reports whether this broker can promise that no two messages have the same identity. That needs a log that
// syncs each write. Otherwise a group may lose committed entries, and give their message ids to new messages, while the
// other parts of the identity, such as the gateway's session, stay the same.
func (s *Service) identifies() bool { return s.config.SyncsAlways }

// follow brings the fields up to date with the topology.
func (ids *identities) follow(to *consumer) {
	service := to.channel.conn.service
	version := service.metadata.Version()
	if ids.known && version == ids.version {
		return
	}
	ids.version, ids.known, ids.lostBrokers = version, true, 0
	service.metadata.View(func(s *topology.State) {
		q := s.QueueByID(to.queue.ID)
		ids.available = service.identifies() && q != nil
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
	id := entry.Identity{Queue: d.to.queue.ID, Group: d.group, LostBrokers: ids.lostBrokers, Message: d.message}
	available := ids.available
	// For a queue on disk, the identity includes the session of a gateway that submitted to the message's log entry.
	// A queue in memory has no log entries.
	if available && id.Group < entry.Volatile {
		if id.Session, err = w.bodies.Session(id.Group, d.ref); err != nil {
			return content, err
		}
		available = id.Session != 0
	}
	if content, err = w.bodies.Content(id.Group, d.ref); err != nil {
		return content, err
	}
	// A relocated message carries the group and the session of its first log entry, and so keeps its identity.
	if origin := content.Origin; origin != (entry.Origin{}) {
		id.Group, id.Session, available = origin.Group, origin.Session, ids.available
	}
	properties := amqp.RawProperties(w.shownTo(d.to, content).Properties)
	if available {
		var value [entry.IdentitySize]byte
		properties = properties.AppendWithBytes(ids.properties[:0], entry.IdentityKey, id.Append(value[:0]))
	} else {
		properties = properties.AppendWithout(ids.properties[:0], entry.IdentityKey)
	}
	content.Properties = keepSmall(&ids.properties, properties)
	return content, nil
}
