package deadletter

import (
	"context"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// blocker holds the backlogs that wait for one event: room in a group's window (see groupWindow), a
// refresh of the topology, or the end of a queue's relocation. A blocker is guarded by Worker.mu.
type blocker struct {
	blocked []*backlog
}

// relocationRetry is the retry interval for a target queue that is about to change its group. The change
// usually takes a few milliseconds and can end in several ways, so the worker polls.
const relocationRetry = 20 * time.Millisecond

// block parks a job's backlog on a blocker. If the topology was refreshed meanwhile, or the worker
// is stopping, the backlog becomes runnable instead.
func (w *Worker) block(j *Job, by *blocker) {
	if by == &w.mu.noRoom {
		w.blockForRoom(j)
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.stopped || (by == &w.mu.staleTopology && j.number <= w.mu.refreshed) {
		w.mu.runnable = append(w.mu.runnable, j.backlog)
		return
	}
	if by == &w.mu.relocatingTarget && len(by.blocked) == 0 {
		time.AfterFunc(relocationRetry, func() {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.unblock(by)
		})
	}
	by.blocked = append(by.blocked, j.backlog)
	w.changed.Broadcast()
}

// blockForRoom parks a job's backlog until the broker may have room for its next dead letter.
func (w *Worker) blockForRoom(j *Job) {
	j.hasWaited = true
	own := &blocker{blocked: []*backlog{j.backlog}}
	w.config.Room.AfterRoom(j.source(), func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.unblock(own)
	})
}

// unblock makes a blocker's backlogs runnable. REQUIRES: mu held.
func (w *Worker) unblock(o *blocker) {
	if !w.mu.stopped { // Once the worker has stopped, w.next finds the blocked backlogs itself.
		w.mu.runnable = append(w.mu.runnable, o.blocked...)
	}
	o.blocked = nil
	w.changed.Broadcast()
}

// groupWindow limits the dead letters in flight to one group.
type groupWindow struct {
	group    entry.GroupID
	inFlight gateway.Window
	full     blocker
}

// hasRoom reports whether more dead letters may be submitted to the group. The limit is soft: a
// batch that was started goes on until the window overflows, so that its messages need not be read again.
func (g *groupWindow) hasRoom() bool {
	return g.inFlight.Count < gateway.MaxInFlightCount && g.inFlight.Bytes < gateway.MaxInFlightBytes
}

// overflows reports whether even a started batch must wait. Only dead letters with many targets get that far.
func (g *groupWindow) overflows() bool {
	return g.inFlight.Bytes >= gateway.MaxInFlightBytes+2*batchBytes
}

// window returns the window of a group. REQUIRES: mu held.
func (w *Worker) window(id entry.GroupID) *groupWindow {
	for _, g := range w.mu.windows {
		if g.group == id {
			return g
		}
	}
	g := &groupWindow{group: id}
	w.mu.windows = append(w.mu.windows, g)
	return g
}

// admit returns one blocked backlog whose window now has room, or nil. It releases only one, because
// if all were released at once, most would read their messages and then block again.
// REQUIRES: mu held.
func (w *Worker) admit() *backlog {
	for _, g := range w.mu.windows {
		if len(g.full.blocked) > 0 && g.hasRoom() && !w.mu.stopped {
			return pop(&g.full.blocked)
		}
	}
	return nil
}

// The method "submitted" adds a submission to a group's window, and the method "completed" removes it.
func (w *Worker) submitted(to entry.GroupID, size int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.window(to).inFlight.Add(size)
}

func (w *Worker) completed(to entry.GroupID, size int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	g := w.window(to)
	g.inFlight.Remove(size)
	if len(g.full.blocked) > 0 && g.hasRoom() {
		w.changed.Broadcast()
	}
}

// refreshRetry is how long the worker waits after a failed refresh of the topology. A
// refresh can fail after --publish-timeout, which may be short.
const refreshRetry = 200 * time.Millisecond

// refreshTopology refreshes the topology whenever backlogs are waiting for a refresh. One refresh
// serves all of them. The method runs until ctx ends.
func (w *Worker) refreshTopology(ctx context.Context) {
	for {
		w.mu.Lock()
		for len(w.mu.staleTopology.blocked) == 0 && !w.mu.stopped {
			w.changed.Wait()
		}
		last, stopped := w.mu.lastNumber, w.mu.stopped
		w.mu.Unlock()
		if stopped {
			return
		}
		attempt, cancel := context.WithTimeout(ctx, gateway.CallTimeout)
		err := w.config.Refresh(attempt)
		cancel()
		if err == nil {
			w.mu.Lock()
			w.mu.refreshed = last
			w.unblock(&w.mu.staleTopology)
			w.mu.Unlock()
			continue
		}
		w.config.Logger.Warn("dead messages wait until the registry is known to be up to date", "err", err)
		select {
		case <-time.After(refreshRetry):
		case <-ctx.Done():
			return
		}
		w.mu.Lock()
		// Retry anyway: the missing changes may have arrived, or the leader may have changed.
		w.unblock(&w.mu.staleTopology)
		w.mu.Unlock()
	}
}

// isFresh reports whether the local topology has all changes that were committed before Take
// received j.
func (w *Worker) isFresh(j *Job) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return j.number <= w.mu.refreshed
}
