package simulation

import (
	"net/http"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// ask sends an operator's request once. The cluster may refuse it, or decide on it without an answer.
func (r *run) ask(action string, request stage.Object) bool {
	r.Fault("an operator asks for %s %v", action, request)
	return r.send(r.anyHost(), action, request)
}

func (r *run) send(at *host, action string, request stage.Object) bool {
	err := r.APIAt(at.Broker, http.MethodPost, "cluster/"+action, request, nil)
	r.History.Note("the answer to %s %v is: %v", action, request, err)
	return err == nil
}

// insist repeats a request until the cluster agrees, or until the condition holds.
func (r *run) insist(action string, request stage.Object, done func() bool) {
	for r.Context().Err() == nil && !done() && !r.ask(action, request) {
		r.wait(2 * time.Second)
	}
}

// request is run.ask for a blow.
func (b *blow) request(action string, request stage.Object) {
	b.Fault("an operator asks for %s %v", action, request)
	b.send(b.peer, action, request)
}

// moveQueue moves a queue to another group. That may be one that a joining broker adds.
func (b *blow) moveQueue() {
	groups := b.plan.groups
	if b.plan.grows {
		groups += b.plan.joiners
	}
	queue, further := oneOf(b.random, b.Queues...), 1+b.random.IntN(max(groups-1, 1))
	b.note("an operator asks to move %s by %d groups", queue.Name, further)
	var found struct{ Group int }
	if err := b.APIAt(b.peer.Broker, http.MethodGet, "queues/%2F/"+queue.Name, nil, &found); err != nil {
		b.History.Note("the operator can't see the group of %s: %v", queue.Name, err)
		return
	}
	b.took(moveAsked, b.peer.Name, b.victim.Name)
	b.send(b.peer, "move", stage.Object{"vhost": "/", "queue": queue.Name, "group": 1 + (found.Group-1+further)%groups})
}

// sharedMovePause is the longest pause between two moves of a shared queue, in a run whose queues move all the time.
const sharedMovePause = 4 * time.Second

// keepMovingQueues starts an operator for each shared queue.
func (r *run) keepMovingQueues() {
	for _, q := range r.Queues {
		r.Play("mover", func(a *stage.Actor) { a.KeepMoving("/", q.Name, sharedMovePause, a.Working) })
	}
}

// addGroup moves a queue to a new group, and then has all queues placed anew. A broker that joins may add that group.
func (b *blow) addGroup() {
	if !b.plan.grows || b.plan.joiners == 0 {
		b.request("settings", stage.Object{"groups": b.plan.groups + 1})
	}
	queue := oneOf(b.random, b.Queues...)
	b.note("an operator asks to move %s to the new group, and to place the queues anew", queue.Name)
	b.send(b.peer, "move", stage.Object{"vhost": "/", "queue": queue.Name, "group": b.plan.groups + 1})
	b.send(b.peer, "spread", stage.Object{})
}

func (b *blow) transferLeadership() {
	b.request("transfer", stage.Object{"group": b.random.IntN(b.plan.groups + 1), "to": b.victim.Name})
}

func (b *blow) drain() {
	request := stage.Object{"broker": b.victim.Name}
	b.request("drain", request)
	b.wait(b.length)
	b.insist("undrain", request, b.victim.leaves.Load)
}

// lacksData reports whether the status shows a broker without its data.
func (r *run) lacksData(h *host) bool {
	status, err := r.status(r.anyHost())
	return err == nil && slices.ContainsFunc(status.Brokers, func(b apitypes.Broker) bool { return b.Name == h.Name && b.DataLost })
}

func (r *run) status(at *host) (status apitypes.Cluster, err error) {
	err = r.APIAt(at.Broker, http.MethodGet, "cluster", nil, &status)
	return status, err
}

// join adds the victim to the cluster, and sometimes removes a broker afterwards.
func (b *blow) join() {
	h := b.victim
	b.Fault("%s joins", h.Name)
	h.switchOn()
	for b.Phase() == stage.Stormy && b.Context().Err() == nil && !h.serves() {
		b.wait(100 * time.Millisecond)
	}
	if b.random.IntN(2) == 0 && !b.membersChanged.Swap(true) {
		b.remove(oneOf(b.random, h, b.peer, b.peer, b.peer))
	}
}

func (r *run) remove(leaver *host) {
	leaver.leaves.Store(true)
	for due := time.Duration(0); r.Context().Err() == nil && !leaver.removed.Load(); r.wait(100 * time.Millisecond) {
		if r.World.Now() >= due { // An undrain that was under way takes the removal back, so ask again.
			r.insist("remove", stage.Object{"broker": leaver.Name}, leaver.removed.Load)
			due = r.World.Now() + 15*time.Second
		}
	}
}
