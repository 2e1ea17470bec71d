package deadletter

import (
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/queue"
)

// fates finds out what becomes of the dead messages that are submitted together. A dead letter counts as
// delivered if at least one queue takes it. If its source keeps the message, all its queues must take it.
type fates struct {
	// mu guards the other fields once the dead letters are submitted, because their groups answer concurrently.
	mu        sync.Mutex
	letters   []letter
	lost      uint64 // how many letters have failed
	discarded figures.Discarded
	kept      figures.Discarded // why messages stay in their queue
}

// letter is a dead letter that has a route.
type letter struct {
	message    entry.MessageID
	keeps      bool            // see strategy.keeps
	failsAfter int32           // it has failed once that many more groups have turned it down
	failure    figures.Discard // set once it has failed
}

// fail counts a message whose dead letter has no route, or was turned down.
func (f *fates) fail(cause figures.Discard, keeps bool) {
	if keeps {
		f.kept[cause]++
	} else {
		f.discarded[cause]++
	}
}

// answered takes one group's outcome. Only the ops whose dead letters that group has turned down have a result.
func (f *fates) answered(letters []int32, o raftgroup.Outcome) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if o.Gone { // The group was in the memory of a broker that is lost.
		for _, l := range letters {
			f.turnDown(l, queue.NoQueue)
		}
		return
	}
	for _, r := range o.Ops {
		if r.Code != queue.OK && r.Op >= 0 && r.Op < len(letters) {
			f.turnDown(letters[r.Op], r.Code)
		}
	}
}

func (f *fates) turnDown(letter int32, why queue.Code) {
	l := &f.letters[letter]
	l.failsAfter--
	if l.failsAfter != 0 {
		return
	}
	f.lost++
	if why == queue.Full {
		l.failure = figures.TargetFull
	} else {
		l.failure = figures.NoRoute // The target queue has ended meanwhile.
	}
	f.fail(l.failure, l.keeps)
}

// total returns the counts. REQUIRES: all groups have answered.
func (f *fates) total() figures.Fates {
	return figures.Fates{DeadLettered: uint64(len(f.letters)) - f.lost, Discarded: f.discarded}
}

// appendReleased appends the messages that the source has kept until their delivery. REQUIRES: all groups have answered.
func (f *fates) appendReleased(messages []entry.Range) []entry.Range {
	for _, l := range f.letters {
		if l.keeps && l.failsAfter > 0 {
			messages = entry.AppendID(messages, l.message)
		}
	}
	return messages
}
