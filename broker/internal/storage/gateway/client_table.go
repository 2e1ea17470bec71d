package gateway

import (
	"cmp"
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/queue"
)

// table is a map with an index by channel, so that the cost of closing a channel does not depend on
// the number of channels. The zero value is empty.
type table[K cmp.Ordered, V interface{ channelID() queue.ChannelID }] struct {
	all       map[K]V                            // Only the methods put and remove change this map.
	byChannel map[queue.ChannelID]map[K]struct{} // Invariant: no set is empty.
}

// put adds or replaces a value. A replacement must belong to the same channel.
func (t *table[K, V]) put(key K, value V) {
	if t.all == nil {
		t.all, t.byChannel = make(map[K]V), make(map[queue.ChannelID]map[K]struct{})
	}
	t.all[key] = value
	id := value.channelID()
	if t.byChannel[id] == nil {
		t.byChannel[id] = make(map[K]struct{})
	}
	t.byChannel[id][key] = struct{}{}
}

func (t *table[K, V]) remove(key K) {
	value, found := t.all[key]
	if !found {
		return
	}
	delete(t.all, key)
	id := value.channelID()
	delete(t.byChannel[id], key)
	if len(t.byChannel[id]) == 0 {
		delete(t.byChannel, id)
	}
}

// keysOf returns the keys of a channel's values, ascending.
func (t *table[K, V]) keysOf(id queue.ChannelID) []K {
	return slices.Sorted(maps.Keys(t.byChannel[id]))
}
