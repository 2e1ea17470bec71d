package ledger

import (
	"cmp"
	"slices"
	"time"
)

const (
	// travelTime bounds the way from a broker to a client that reads, without faults.
	travelTime = 500 * time.Millisecond
	// storeTime bounds the way from a consumer's ack to the disks, without faults.
	storeTime = time.Second
)

// Connection is a client's connection. It knows when it has ended, and which acks its broker has read.
type Connection struct {
	l              *Ledger
	client, broker string
	opened         time.Duration
	consumers      []*Consumer
	stalls         []period // in which the client doesn't read

	settlements int     // counts the acks and rejections
	answered    Request // the latest one with an answer
	ended       time.Duration
}

// Request marks a place in what a client writes.
type Request struct {
	connection  *Connection
	at          time.Duration
	settlements int // those before it
}

// Connection records that a client has connected to the named broker.
func (l *Ledger) Connection(client, broker string) *Connection {
	return &Connection{l: l, client: client, broker: broker, opened: l.config.Now(), ended: forever}
}

// Asks records that the client is about to write a request.
func (k *Connection) Asks() Request {
	defer k.l.lock()()
	return Request{k, k.l.config.Now(), k.settlements}
}

// Answered records any answer to the request. So the broker has read the earlier acks, and only its own end can lose them.
func (r Request) Answered() {
	k := r.connection
	defer k.l.lock()()
	k.answered.at = max(k.answered.at, r.at)
	k.answered.settlements = max(k.answered.settlements, r.settlements)
}

// Stalls records that the client reads nothing until the given time. Its broker may then stop reading too.
func (k *Connection) Stalls(until time.Duration) {
	defer k.l.lock()()
	k.stalls = append(k.stalls, period{k.l.config.Now(), until + travelTime})
}

// Leaves is Consumer.Leaves, for all consumers of the connection.
func (k *Connection) Leaves() { k.eachConsumer((*Consumer).Leaves) }

// Closed is Consumer.Closed, for all consumers of the connection.
func (k *Connection) Closed() { k.eachConsumer((*Consumer).Closed) }

func (k *Connection) eachConsumer(do func(*Consumer)) {
	unlock := k.l.lock()
	consumers := slices.Clone(k.consumers)
	unlock()
	for _, c := range consumers {
		do(c)
	}
}

// HungUp records that the client gives the connection up. Only a connection's first end counts.
func (k *Connection) HungUp() { k.end("by the client", 0) }

// Dropped records that the client learns of a close by the broker, or of a reset.
func (k *Connection) Dropped() { k.end("by the broker", travelTime) }

func (k *Connection) end(how string, ago time.Duration) {
	defer k.l.lock()()
	if k.ended != forever {
		return
	}
	k.ended = k.l.config.Now() - ago
	if slices.ContainsFunc(k.consumers, func(c *Consumer) bool { return !c.isClosed }) {
		k.l.config.Tell("%s has consumers on a connection to %s, which is ended %s", k.client, k.broker, how)
	}
}

// The methods below require the lock.

// brokerEnd returns when the broker's process ended, or forever.
func (k *Connection) brokerEnd() time.Duration {
	for _, outage := range k.l.outages[k.broker] {
		if outage.from >= k.opened {
			return outage.from
		}
	}
	return forever
}

// earliestEnd returns the earliest time at which the broker can have seen the connection end, or forever. The broker
// still served it at the given time. In times of trouble, the client may learn of an end late, or hang up first.
func (k *Connection) earliestEnd(served time.Duration) time.Duration {
	if k.ended == forever {
		return forever
	}
	served = max(served, k.answered.at)
	end := k.ended
	for _, trouble := range k.troubles() {
		if trouble.until >= served {
			end = min(end, trouble.from)
		}
	}
	return max(served, end)
}

// storedBy returns when an ack of the given time is stored, unless an end has met it: after storeTime without trouble.
func (k *Connection) storedBy(acked time.Duration) time.Duration {
	calm := acked
	for _, trouble := range k.troubles() {
		if trouble.from-storeTime <= calm {
			calm = max(calm, trouble.until)
		}
	}
	return min(calm, forever-storeTime) + storeTime
}

// troubles returns the periods in which the connection or its acks may be held up, by their beginnings.
func (k *Connection) troubles() []period {
	all := append(k.l.troubles(), k.stalls...)
	slices.SortFunc(all, func(a, b period) int { return cmp.Compare(a.from, b.from) })
	return all
}
