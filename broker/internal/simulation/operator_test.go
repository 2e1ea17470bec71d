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
	err := r.APIAt(r.anyHost().Broker, http.MethodPost, "cluster/"+action, request, nil)
	r.History.Note("the answer to %s %v is: %v", action, request, err)
	return err == nil
}

// insist repeats a request until the cluster agrees, or until the condition holds.
func (r *run) insist(action string, request stage.Object, done func() bool) {
	for r.Context().Err() == nil && !done() && !r.ask(action, request) {
		r.wait(2 * time.Second)
	}
}

func (r *run) anyGroup() int { return 1 + r.IntN(r.plan.groups) }

// moveQueue often adds a fault while the move takes its steps.
func (r *run) moveQueue(h *host) {
	queue := stage.Pick(r.Actor, r.Queues)
	r.Ledger.MayMove(queue)
	request := stage.Object{"vhost": "/", "queue": queue.Name, "group": r.anyGroup()}
	r.faulting.Go(func() { r.ask("move", request) })
	if r.Chance(3) {
		return
	}
	r.Rest(0, 20*r.plan.syncTime+20*time.Millisecond)
	r.Reach(faultInMove)
	stage.Pick(r.Actor, []func(*host){r.pause, r.pause, r.kill, r.cutPower, r.cutPair})(h)
}

// addGroup makes the cluster move queues to the new group.
func (r *run) addGroup(*host) {
	r.Ledger.MayMove(r.Queues...)
	r.ask("settings", stage.Object{"groups": r.plan.groups + 1})
}

func (r *run) transferLeadership(h *host) {
	r.ask("transfer", stage.Object{"group": r.IntN(r.plan.groups + 1), "to": h.Name})
}

func (r *run) drain(h *host) {
	request := stage.Object{"broker": h.Name}
	r.ask("drain", request)
	r.wait(r.while())
	r.insist("undrain", request, h.leaves.Load)
}

// loseDisk happens once in a run. Two lost disks could be a majority of a message's copies.
func (r *run) loseDisk(h *host) {
	if h.joins || r.membersChanged.Swap(true) {
		return
	}
	r.cutPower(h)
	r.Fault("%s has lost its disk", h.Name)
	r.noteTears(h)
	h.insertDisk()
	for r.Context().Err() == nil && !h.serves() {
		r.wait(2 * time.Second)
		if r.lacksData(h) {
			r.ask("replace", stage.Object{"broker": h.Name})
		}
	}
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

// join adds a broker, and sometimes removes another one afterwards.
func (r *run) join(h *host) {
	r.Rest(0, r.plan.storm/2)
	r.Fault("%s joins", h.Name)
	h.switchOn()
	for r.Phase() == stage.Stormy && r.Context().Err() == nil && !h.serves() {
		r.wait(100 * time.Millisecond)
	}
	if r.Chance(2) || r.membersChanged.Swap(true) {
		return
	}
	leaver := r.anyHost()
	leaver.leaves.Store(true)
	for due := time.Duration(0); r.Context().Err() == nil && !leaver.removed.Load(); r.wait(100 * time.Millisecond) {
		if r.World.Now() >= due { // An undrain that was under way takes the removal back, so ask again.
			r.insist("remove", stage.Object{"broker": leaver.Name}, leaver.removed.Load)
			due = r.World.Now() + 15*time.Second
		}
	}
}
