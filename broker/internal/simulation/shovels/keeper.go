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

// keeper plays the operator of one line: a source, a destination, and the links between them. It disturbs the links
// through the HTTP API, and checks their status. One disturbance is an obstacle: a change that stops a link until it
// is removed, such as a full destination.
//
// A run has faults in the phase Stormy. In the phase Calm the brokers are healthy again, and in Ending the publishers
// stop. Reach counts an event that the run has covered. Progress records that the cluster has served the keeper.
type keeper struct {
	line
	route *ledger.Route
	seen  []apitypes.Link // the latest status of the line's links
	moves int             // how many moves the keeper has started

	record      *ledger.Link  // tells the ledger when the links were disturbed
	polledAt    time.Duration // when the keeper asked for the status in seen
	steadySince time.Duration // since when the links have run unchanged
	obstructed  bool          // an obstacle may be in place
}

func (k *keeper) play() {
	if k.shovel == nil { // This line uses moves instead of a shovel: see moves.go.
		k.keepMoving()
	} else {
		k.keepLinks()
	}
}

// keepLinks operates a line with a shovel. The ledger would count a message that stays in the source as lost, so the
// keeper must leave the line working and empty:
//
//  1. While the run has faults, it disturbs the links.
//  2. Once the cluster is healthy, it removes all obstacles.
//  3. It watches the links until all publishers have ended.
//  4. It waits until the destination has all messages.
func (k *keeper) keepLinks() {
	// An obstacle counts as tested only if no fault happens meanwhile, which is likeliest at the start.
	if len(k.obstacles) > 0 && k.pollStatus() {
		k.obstruct(stage.Pick(k.Actor, k.obstacles))
	}
	for k.Working() && k.Phase() == stage.Stormy {
		k.disturb()
		k.watchFor(k.Between(0, 4*time.Second))
	}
	// A request that got no answer may still take effect, and put an obstacle back after its removal. So the final
	// removal waits until the brokers are healthy.
	for k.Working() && k.Phase() < stage.Calm {
		k.pause()
	}
	for _, o := range k.obstacles {
		k.askUntilAgreed(o.remove(k.line)...)
	}
	k.obstructed = false
	if k.finite { // The shovel may have deleted itself. A definition from the phase Calm on has no such limit.
		k.askUntilAgreed(k.define(k.definition()))
	}
	for !k.publishersHaveEnded() {
		if k.pollStatus() && k.Phase() == stage.Calm && k.allRunning(k.seen) {
			k.Progress()
		}
		k.pause()
	}
	for k.Context().Err() == nil && !k.hasPassedAll() {
		k.pause()
	}
	k.pollStatus()
}

func (k *keeper) pause() { k.Rest(200*time.Millisecond, 600*time.Millisecond) }

// disturb takes one random action against the links, or none.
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

// redefine stores a new definition of the shovel. A shovel that reads a stream then starts again at the first message,
// so the ledger must expect repeats.
func (k *keeper) redefine() bool {
	if k.isStream() {
		k.record.Rewinds()
	}
	return k.ask(k.define(k.definition()))
}

// obstruct puts an obstacle in place for up to 3 s. It counts the obstacle's event if only the obstacle can have stopped
// the link: the link ran before, it now gives a reason for waiting, and no fault has happened in between.
func (k *keeper) obstruct(o obstacle) {
	faults := k.Faults()
	ranBefore := k.allRunning(k.seen)
	k.obstructed = true
	k.record.Troubled(k.World.Now())
	k.ask(o.put(k.line)...)
	k.watchFor(k.Between(500*time.Millisecond, 3*time.Second))
	if ranBefore && k.Faults() == faults && len(k.seen) > 0 && k.seen[0].Reason != "" {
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

// relocateSource moves the source to another group. The link must still pass each message only once.
func (k *keeper) relocateSource() {
	k.Move("/", k.from())
}

// watchFor publishes and polls for the given time, or until the faults end. If the shovel has deleted itself, watchFor
// defines it again.
func (k *keeper) watchFor(d time.Duration) {
	for end := k.World.Now() + d; k.World.Now() < end && k.Working() && k.Phase() == stage.Stormy; k.pause() {
		k.publish()
		if k.pollStatus() && k.finite && len(k.seen) == 0 {
			k.Reach(deletedItself)
			k.ask(k.define(k.definition()))
		}
	}
}

// publish sends a message with the property user_id. A broker refuses that property from any other user, so a link that
// logs in as another user must move it to a header.
func (k *keeper) publish() {
	m := k.Ledger.Publisher(k.Name).Send(k.route, k.IntN(200))
	properties := stage.Object{"delivery_mode": 2, "user_id": guest}
	message := stage.Object{"routing_key": k.key(), "properties": properties, "payload": string(m.Body()), "payload_encoding": "string"}
	var answer struct{ Routed bool }
	if k.API(http.MethodPost, "exchanges/%2F/amq.topic/publish", message, &answer) == nil && answer.Routed {
		m.Promised() // From now on, the ledger expects the message at the destination.
	}
}

// pollStatus reads and checks the status of the line's links. It reports whether a broker has answered.
func (k *keeper) pollStatus() bool {
	asked := k.World.Now()
	links, err := k.links(stage.Pick(k.Actor, k.Brokers))
	if err != nil {
		return false
	}
	for _, link := range links {
		k.Tell("sees the %s %s at %q after %d messages: %s", link.Kind, link.State, link.Node, link.Passed, link.Reason)
		// No link may stop for good. A running link must report exactly-once, unless its line has the excuse
		// InexactLink for repeats, as a shovel over AMQP 1.0 has.
		wantsExactlyOnce := k.repeats != losses.InexactLink
		hasWrongGuarantee := link.State == apitypes.LinkRunning && link.ExactlyOnce != wantsExactlyOnce
		if link.State == apitypes.LinkStopped || hasWrongGuarantee {
			k.Failf("the status of a link is %+v", link)
		}
		ranElsewhere := func(old apitypes.Link) bool { return old.Kind == link.Kind && old.Node != "" && old.Node != link.Node }
		if link.Node != "" && slices.ContainsFunc(k.seen, ranElsewhere) {
			k.Reach(changedBroker)
		}
	}
	k.noteTrouble(links)
	k.seen = links
	k.polledAt = asked
	return true
}

// noteTrouble tells the ledger whether the links have run undisturbed since the last poll. Trouble is a time in
// which a link may have failed, or met a refusal. The ledger excuses reordered messages then, so a needless report
// could hide a bug. A restart or a new definition alone must keep the order. So a changed status counts as trouble
// only once the run has had a fault, or in a line that has obstacles.
func (k *keeper) noteTrouble(links []apitypes.Link) {
	sameRun := func(a, b apitypes.Link) bool {
		return a.Node == b.Node && a.Since.Equal(b.Since) && a.LastErrorAt.Equal(b.LastErrorAt)
	}
	if !k.obstructed && k.allRunning(links) && slices.EqualFunc(links, k.seen, sameRun) {
		k.record.Steady(k.steadySince)
		return
	}
	k.steadySince = k.World.Now()
	isFirstPoll := k.polledAt == 0 // It has no earlier status to compare with.
	if k.Faults() > 0 || (len(k.obstacles) > 0 && !isFirstPoll) {
		k.record.Troubled(k.polledAt) // The trouble may have begun right after the previous poll.
	}
}

// publishersHaveEnded reports whether all actors except the keepers have ended, so that the source gets no more messages.
func (k *keeper) publishersHaveEnded() bool {
	// The names of all keepers begin with the constant role. In the phase Ending, Stuck names the actors that still
	// run.
	isOther := func(name string) bool { return !strings.HasPrefix(name, role) }
	return k.Context().Err() != nil || (k.Phase() == stage.Ending && !slices.ContainsFunc(k.Stuck(), isOther))
}

// hasPassedAll reports whether the destination has all messages. In a federated line, they also pass a queue between
// the federation link and the shovel. That queue and its vhost both have the line's name. "%2F" is the vhost "/".
func (k *keeper) hasPassedAll() bool {
	switch {
	case k.isStream():
		return k.isQuiet()
	case k.federation == "":
		return k.isEmpty("%2F", k.from())
	case k.source == nil: // A federated exchange: its messages wait in the link's queue at the upstream.
		return k.isEmpty("%2F", upstreamPrefix) && k.isEmpty(k.name, k.name)
	default:
		return k.isEmpty("%2F", k.from()) && k.isEmpty(k.name, k.name)
	}
}

// isQuiet reports whether the shovel runs for quietTime without a restart, and passes no message in that time.
func (k *keeper) isQuiet() bool {
	if !k.pollStatus() || !k.allRunning(k.seen) {
		return false
	}
	before := k.seen[0]
	k.Rest(quietTime, quietTime)
	return k.pollStatus() && k.allRunning(k.seen) && k.seen[0].Since.Equal(before.Since) && k.seen[0].Passed == before.Passed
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
		case err == nil:
		case refusal != nil && refusal.Status == http.StatusNotFound && r.method == http.MethodDelete:
			// The object is gone already, which counts as success.
		case refusal != nil && refusal.Status == http.StatusBadRequest:
			k.Failf("%v", err)
			return false
		default:
			return false
		}
	}
	return true
}

// askUntilAgreed repeats the requests until all of them succeed, or the run ends.
func (k *keeper) askUntilAgreed(requests ...request) {
	for k.Context().Err() == nil && !k.ask(requests...) {
		k.pause()
	}
}
