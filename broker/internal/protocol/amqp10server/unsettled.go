package amqp10server

import (
	"slices"
	"sort"
	"sync"
)

// unsettled maps a session's delivery ids to the deliveries of its links' channels. The writer adds, and the reader removes.
// A map would cost a twentieth of the broker's time, so it is a list that is searched.
type unsettled struct {
	sync.Mutex
	list    []delivered // Invariant: the ids ascend, counted from the first one.
	settled int         // the entries without a link; they are at most half of the list
	taken   []delivered // owned by the reader
}

type delivered struct {
	id   uint32
	link *link
	tag  uint64
}

// add notes the latest delivery. It forgets deliveries whose ids have come round again.
func (u *unsettled) add(d delivered) {
	u.Lock()
	defer u.Unlock()
	for u.spans(d.id) {
		u.list[0].link = nil
		u.compact()
	}
	u.list = append(u.list, d)
}

// spans reports whether an id lies between the oldest and the latest one of the list. REQUIRES: the lock is held.
func (u *unsettled) spans(id uint32) bool {
	return len(u.list) > 0 && isBetween(id, u.list[0].id, u.list[len(u.list)-1].id)
}

// isBetween reports whether an id is among first…last. The ids wrap around.
func isBetween(id, first, last uint32) bool { return id-first <= last-first }

// take removes the deliveries first…last. The result is valid until the next call.
func (u *unsettled) take(first, last uint32) []delivered {
	u.Lock()
	defer u.Unlock()
	u.taken = u.taken[:0]
	i := 0
	if len(u.list) > 0 && !isBetween(u.list[0].id, first, last) {
		oldest := u.list[0].id
		i = sort.Search(len(u.list), func(i int) bool { return u.list[i].id-oldest >= first-oldest })
	}
	for ; i < len(u.list) && isBetween(u.list[i].id, first, last); i++ {
		if d := &u.list[i]; d.link != nil {
			u.taken = append(u.taken, *d)
			u.settled++
			d.link = nil
		}
	}
	if 2*u.settled > len(u.list) {
		u.compact()
	}
	return u.taken
}

// idsOf returns the ids of a link's deliveries.
func (u *unsettled) idsOf(l *link) (ids []uint32) {
	u.Lock()
	defer u.Unlock()
	for _, d := range u.list {
		if d.link == l {
			ids = append(ids, d.id)
		}
	}
	return ids
}

// has reports whether a link has a delivery.
func (u *unsettled) has(l *link) bool {
	u.Lock()
	defer u.Unlock()
	return slices.ContainsFunc(u.list, func(d delivered) bool { return d.link == l })
}

// compact drops the entries that are settled. REQUIRES: the lock is held.
func (u *unsettled) compact() {
	u.list = slices.DeleteFunc(u.list, func(d delivered) bool { return d.link == nil })
	u.settled = 0
}

func (u *unsettled) dropDetached() {
	u.Lock()
	defer u.Unlock()
	u.list = slices.DeleteFunc(u.list, func(d delivered) bool { return d.link == nil || d.link.detached })
	u.settled = 0
}
