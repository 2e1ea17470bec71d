package shovels

import (
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/ledger"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/losses"
)

// quietTime is how long a stream's shovel must pass nothing, to count as having reached the stream's end.
const quietTime = 2 * time.Second

// keeper is the operator of one line.
type keeper struct {
	line
	route *ledger.Route
	seen  []apitypes.Link // the latest status of the line's links
	moves int

	record      *ledger.Link
	lookedAt    time.Duration // when the keeper asked for the status in seen
	steadySince time.Duration // since when the links have run unchanged
	obstructed  bool          // an obstacle may be in place
}

func (k *keeper) play() {
	if k.shovel == nil {
		k.keepMoving()
	} else {
		k.keepLinks()
	}
}

func (k *keeper) keepLinks() {
	if len(k.obstacles) > 0 && k.look() { // Only an obstacle that no fault meets counts as reached.
		k.obstruct(stage.Pick(k.Actor, k.obstacles))
	}
	for k.Working() && k.Phase() == stage.Stormy {
		k.disturb()
		k.watchFor(k.Between(0, 4*time.Second))
	}
	// A request without an answer may take effect late. So the last word must wait for healthy brokers.
	for k.Working() && k.Phase() < stage.Calm {
		k.pause()
	}
	for _, o := range k.obstacles {
		k.insist(o.remove(k.line)...)
	}
	k.obstructed = false
	if k.finite {
		k.insist(k.define(k.definition()))
	}
	for !k.othersHaveReturned() {
		if k.look() && k.Phase() == stage.Calm && k.allPass(k.seen) {
			k.Progress()
		}
		k.pause()
	}
	for k.Context().Err() == nil && !k.hasPassedAll() {
		k.pause()
	}
	k.look()
}

func (k *keeper) pause() { k.Rest(200*time.Millisecond, 600*time.Millisecond) }

func (k *keeper) disturb() {
	switch n := k.IntN(6); {
	case n >= 3 && len(k.obstacles) > 0:
		k.obstruct(stage.Pick(k.Actor, k.obstacles))
	case n == 0 && len(k.seen) > 0:
		k.restart(stage.Pick(k.Actor, k.seen))
	case n == 1 && k.redefine():
		k.Reach(redefined)
	case n == 2 && k.source != nil && !k.isStream():
		k.relocateSource()
	}
}

// redefine stores the shovel again. One that reads a stream then begins at its first message.
func (k *keeper) redefine() bool {
	if k.isStream() {
		k.record.Rewinds()
	}
	return k.ask(k.define(k.definition()))
}

func (k *keeper) obstruct(o obstacle) {
	faults := k.Faults()
	passed := k.allPass(k.seen)
	k.obstructed = true
	k.record.Troubled(k.World.Now())
	k.ask(o.put(k.line)...)
	k.watchFor(k.Between(500*time.Millisecond, 3*time.Second))
	if passed && k.Faults() == faults && len(k.seen) > 0 && k.seen[0].Reason != "" {
		k.Reach(o.event)
	}
	if k.ask(o.remove(k.line)...) {
		k.obstructed = false
	}
}

func (k *keeper) restart(link apitypes.Link) {
	path := "links/%2F/shovel/" + k.name + "/restart"
	if link.Kind != apitypes.LinkShovel {
		path = "links/" + link.Vhost + "/" + link.Kind + "/" + k.name + "/restart?upstream=" + link.Upstream
	}
	if k.ask(request{http.MethodPost, path, nil}) {
		k.Reach(restarted)
	}
}

// relocateSource moves the source to another group. Its messages must keep their identities there.
func (k *keeper) relocateSource() {
	if k.Faults() > 0 { // A run without faults stays one.
		k.ask(request{http.MethodPost, "cluster/move", stage.Object{"vhost": "/", "queue": k.from(), "group": 1 + k.IntN(2)}})
	}
}

func (k *keeper) watchFor(d time.Duration) {
	for end := k.World.Now() + d; k.World.Now() < end && k.Working() && k.Phase() == stage.Stormy; k.pause() {
		k.publish()
		if k.look() && k.finite && len(k.seen) == 0 {
			k.Reach(deletedItself)
			k.ask(k.define(k.definition()))
		}
	}
}

// publish sends a message with a user id, which a link with another user must move to a header.
func (k *keeper) publish() {
	m := k.Ledger.Publisher(k.Name).Send(k.route, k.IntN(200))
	properties := stage.Object{"delivery_mode": 2, "user_id": guest}
	message := stage.Object{"routing_key": k.key(), "properties": properties, "payload": string(m.Body()), "payload_encoding": "string"}
	var answer struct{ Routed bool }
	if k.API(http.MethodPost, "exchanges/%2F/amq.topic/publish", message, &answer) == nil && answer.Routed {
		m.Promised()
	}
}

// look reads and checks the status of the line's links. It reports whether a broker has answered.
func (k *keeper) look() bool {
	asked := k.World.Now()
	links, err := k.links(stage.Pick(k.Actor, k.Brokers))
	if err != nil {
		return false
	}
	for _, link := range links {
		k.Tell("sees the %s %s at %q after %d messages: %s", link.Kind, link.State, link.Node, link.Passed, link.Reason)
		if link.State == apitypes.LinkStopped || (link.State == apitypes.LinkRunning && link.ExactlyOnce == (k.repeats == losses.InexactLink)) {
			k.Failf("the status of a link is %+v", link)
		}
		ranElsewhere := func(old apitypes.Link) bool { return old.Kind == link.Kind && old.Node != "" && old.Node != link.Node }
		if link.Node != "" && slices.ContainsFunc(k.seen, ranElsewhere) {
			k.Reach(changedBroker)
		}
	}
	k.noteTrouble(links)
	k.seen = links
	k.lookedAt = asked
	return true
}

// noteTrouble tells the ledger whether the links have run undisturbed since the last look. A line without
// obstacles is exactly once. Without faults, it must keep the order even if it is restarted or changed.
func (k *keeper) noteTrouble(links []apitypes.Link) {
	sameRun := func(a, b apitypes.Link) bool {
		return a.Node == b.Node && a.Since.Equal(b.Since) && a.LastErrorAt.Equal(b.LastErrorAt)
	}
	if !k.obstructed && k.allPass(links) && slices.EqualFunc(links, k.seen, sameRun) {
		k.record.Steady(k.steadySince)
		return
	}
	k.steadySince = k.World.Now()
	isFirstLook := k.lookedAt == 0
	if k.Faults() > 0 || (len(k.obstacles) > 0 && !isFirstLook) {
		k.record.Troubled(k.lookedAt)
	}
}

// othersHaveReturned reports whether no more messages can reach the source.
func (k *keeper) othersHaveReturned() bool {
	isOther := func(name string) bool { return !strings.HasPrefix(name, role) }
	return k.Context().Err() != nil || (k.Phase() == stage.Ending && !slices.ContainsFunc(k.Stuck(), isOther))
}

// hasPassedAll reports whether the destination has all messages.
func (k *keeper) hasPassedAll() bool {
	switch {
	case k.isStream():
		return k.isQuiet()
	case k.federation == "":
		return k.isEmpty("%2F", k.from())
	case k.source == nil:
		return k.isEmpty("%2F", upstreamPrefix) && k.isEmpty(k.name, k.name)
	default:
		return k.isEmpty("%2F", k.from()) && k.isEmpty(k.name, k.name)
	}
}

func (k *keeper) isQuiet() bool {
	if !k.look() || !k.allPass(k.seen) {
		return false
	}
	before := k.seen[0]
	k.Rest(quietTime, quietTime)
	return k.look() && k.allPass(k.seen) && k.seen[0].Since.Equal(before.Since) && k.seen[0].Passed == before.Passed
}

// isEmpty reports whether the queue whose name begins with the prefix is known to have no messages.
func (k *keeper) isEmpty(vhost, prefix string) bool {
	var queues []struct {
		Name     string
		Messages *int
	}
	if k.API(http.MethodGet, "queues/"+vhost, nil, &queues) != nil {
		return false
	}
	for _, q := range queues {
		if strings.HasPrefix(q.Name, prefix) && q.Messages != nil {
			k.Tell("sees %d messages in %s", *q.Messages, q.Name)
			return *q.Messages == 0
		}
	}
	return false
}

// ask sends each request once, and reports whether the cluster has agreed to all of them.
func (k *keeper) ask(requests ...request) bool {
	for _, r := range requests {
		k.Tell("asks for %s %s %v", r.method, r.path, r.body)
		err := k.API(r.method, r.path, r.body, nil)
		k.Tell("has the answer %v", err)
		refusal, _ := errors.AsType[*stage.StatusError](err)
		switch {
		case err == nil, refusal != nil && refusal.Status == http.StatusNotFound && r.method == http.MethodDelete:
		case refusal != nil && refusal.Status == http.StatusBadRequest:
			k.Failf("%v", err)
			return false
		default:
			return false
		}
	}
	return true
}

func (k *keeper) insist(requests ...request) {
	for k.Context().Err() == nil && !k.ask(requests...) {
		k.pause()
	}
}
