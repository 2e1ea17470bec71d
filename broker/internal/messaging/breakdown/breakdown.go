// Package breakdown divides a channel's counters by exchange and by queue, for the metrics with these labels.
package breakdown

import (
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// MaxNames is how many exchanges, and how many queues, a channel counts apart. Later names count only for the channel.
// No name is ever replaced, because its count would then reappear in another series, and a rate would count it twice.
const MaxNames = 64

// Counts holds the counts of one channel. The zero value is empty. It is not safe for concurrent use.
type Counts struct {
	exchanges byName[published]
	queues    byName[consumed]
}

// These two types are smaller than figures.Counters, because each idle channel keeps its counts.
type (
	published struct{ all, confirmed, returned, dropped uint64 }
	consumed  struct{ delivered, deliveredNoAck, got, gotNoAck, gotNothing, redelivered, acked uint64 }
)

// AddExchange adds the counts of publishes, and ignores the others.
func (c *Counts) AddExchange(name string, n *figures.Counters) {
	if p := c.exchanges.find(name); p != nil {
		p.all += n.Publish
		p.confirmed += n.Confirm
		p.returned += n.ReturnUnroutable
		p.dropped += n.DropUnroutable
	}
}

// AddQueue adds the counts that AddExchange ignores.
func (c *Counts) AddQueue(name string, n *figures.Counters) {
	if q := c.queues.find(name); q != nil {
		q.delivered += n.Deliver
		q.deliveredNoAck += n.DeliverNoAck
		q.got += n.Get
		q.gotNoAck += n.GetNoAck
		q.gotNothing += n.GetEmpty
		q.redelivered += n.Redeliver
		q.acked += n.Ack
	}
}

// Read returns a copy of the counts.
func (c *Counts) Read() (b figures.Breakdown) {
	for _, x := range c.exchanges {
		p := x.counts
		b.Exchanges = append(b.Exchanges, figures.NamedCounters{Name: x.name, Counters: figures.Counters{
			Publish: p.all, Confirm: p.confirmed, ReturnUnroutable: p.returned, DropUnroutable: p.dropped,
		}})
	}
	for _, x := range c.queues {
		q := x.counts
		b.Queues = append(b.Queues, figures.NamedCounters{Name: x.name, Counters: figures.Counters{
			Deliver: q.delivered, DeliverNoAck: q.deliveredNoAck, Get: q.got, GetNoAck: q.gotNoAck, GetEmpty: q.gotNothing,
			Redeliver: q.redelivered, Ack: q.acked,
		}})
	}
	return b
}

// byName is sorted. Most channels have one name, for which a map would take several times the memory.
type byName[T any] []named[T]

type named[T any] struct {
	name   string
	counts T
}

// find returns a name's counts, or nil if the list has no room for the name. The pointer is valid until the next call.
func (list *byName[T]) find(name string) *T {
	if len(*list) == 1 && (*list)[0].name == name {
		return &(*list)[0].counts
	}
	i, found := slices.BinarySearchFunc(*list, name, func(x named[T], name string) int { return strings.Compare(x.name, name) })
	if !found && len(*list) >= MaxNames {
		return nil
	}
	if !found {
		*list = slices.Insert(*list, i, named[T]{name: name})
	}
	return &(*list)[i].counts
}
