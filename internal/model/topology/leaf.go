package topology

import (
	"cmp"
	"slices"
)

// leaf holds the destinations for one key of a routing index. Each destination appears once, with
// its number of bindings. Queues are sorted by ordinal (their order of declaration) and exchanges by
// name, so a route through a single leaf needs no sorting and has no duplicates. Adding the newest
// queue is O(log n). Adding an older queue shifts the later entries, which is O(n).
type leaf struct {
	queues    []queueCount
	exchanges []exchangeCount
}

type queueCount struct {
	queue *Queue
	n     uint32
}

type exchangeCount struct {
	exchange *exchange
	n        uint32
}

func (l *leaf) empty() bool { return len(l.queues) == 0 && len(l.exchanges) == 0 }

func (l *leaf) findQueue(q *Queue) (int, bool) {
	return slices.BinarySearchFunc(l.queues, q, func(c queueCount, q *Queue) int {
		return cmp.Compare(c.queue.ordinal, q.ordinal)
	})
}

func (l *leaf) findExchange(x *exchange) (int, bool) {
	return slices.BinarySearchFunc(l.exchanges, x, func(c exchangeCount, x *exchange) int {
		return cmp.Compare(c.exchange.Name, x.Name)
	})
}

func (l *leaf) add(b *binding) {
	if b.queue != nil {
		i, found := l.findQueue(b.queue)
		if !found {
			l.queues = slices.Insert(l.queues, i, queueCount{queue: b.queue})
		}
		l.queues[i].n++
		return
	}
	i, found := l.findExchange(b.exchange)
	if !found {
		l.exchanges = slices.Insert(l.exchanges, i, exchangeCount{exchange: b.exchange})
	}
	l.exchanges[i].n++
}

// remove removes b and reports whether the leaf is empty now. REQUIRES: b was added.
func (l *leaf) remove(b *binding) bool {
	if b.queue != nil {
		i, found := l.findQueue(b.queue)
		if !found {
			panic("topology: binding to queue " + b.queue.Name + " isn't in its leaf")
		}
		l.queues[i].n--
		if l.queues[i].n == 0 {
			l.queues = slices.Delete(l.queues, i, i+1)
		}
		return l.empty()
	}
	i, found := l.findExchange(b.exchange)
	if !found {
		panic("topology: binding to exchange " + b.exchange.Name + " isn't in its leaf")
	}
	l.exchanges[i].n--
	if l.exchanges[i].n == 0 {
		l.exchanges = slices.Delete(l.exchanges, i, i+1)
	}
	return l.empty()
}

// visit adds the leaf's destinations to w, the state of routing one message. A message with several routing keys
// may match a leaf twice, so w.seen then remembers the visited leaves.
func (l *leaf) visit(w *walk) {
	if l.empty() {
		return
	}
	if w.seen != nil {
		if w.seen[l] {
			return
		}
		w.seen[l] = true
	}
	w.leaves++ // If several leaves add to w.dst, it must be sorted and rid of duplicates later.
	for i := range l.queues {
		w.dst = append(w.dst, l.queues[i].queue)
	}
	for i := range l.exchanges {
		w.push(l.exchanges[i].exchange) // The walk visits that exchange later.
	}
}
