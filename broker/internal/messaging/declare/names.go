package declare

import (
	"crypto/rand"
	"encoding/base64"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// ReplyTo is the pseudo-queue from which a requester consumes its direct replies.
const ReplyTo = "amq.rabbitmq.reply-to"

// IsReplyQueue reports whether queue is the name of a reply queue.
func IsReplyQueue(queue string) bool { return strings.HasPrefix(queue, topology.ReplyQueuePrefix) }

// GeneratedName returns a unique name in RabbitMQ's form: the prefix and 22 characters.
func GeneratedName(prefix string) string {
	var id [16]byte
	_, _ = rand.Read(id[:]) // Never fails (crypto/rand since Go 1.24).
	return prefix + base64.RawURLEncoding.EncodeToString(id[:])
}

// queueNamed resolves a request's queue name. An empty name stands for the channel's last declared
// queue.
func (d *Declarer) queueNamed(name string) (string, error) {
	if name = topology.StripName(name); name != "" {
		return name, nil
	}
	if d.lastQueue == "" {
		return "", topology.NoPreviousQueue()
	}
	return d.lastQueue, nil
}

// QueueFor finds the queue that is named in a request. The queue must exist and must not be
// exclusive to another connection. The user must have the given permission.
func (d *Declarer) QueueFor(name string, action users.Action) (q *topology.Queue, err error) {
	if name, err = d.queueNamed(name); err != nil {
		return nil, err
	}
	c := d.Client
	err = c.Access.FirstRefusal(c.Access.Needs(action, topology.QueueKind, name), c.needsQueue(name, &q))
	return q, err
}

// KnownQueueFor is like QueueFor, but never brings the topology up to date.
func (d *Declarer) KnownQueueFor(name string, action users.Action) (q *topology.Queue, err error) {
	if name, err = d.queueNamed(name); err != nil {
		return nil, err
	}
	c := d.Client
	err = c.Access.FirstLocalRefusal(c.Access.Needs(action, topology.QueueKind, name), c.needsQueue(name, &q))
	return q, err
}

// needsQueue returns the check that a queue exists, and that the client may use it. The check stores the queue in found.
func (c *Client) needsQueue(name string, found **topology.Queue) func(*topology.State) *amqp.Error {
	return func(s *topology.State) *amqp.Error {
		*found = s.Queue(c.Vhost, name)
		if *found == nil || IsReplyQueue(name) {
			return topology.NoSuchQueue(c.Vhost, name)
		}
		return topology.CheckQueueOwner(*found, c.ID)
	}
}
