package membership

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// A founder is a broker in the list with which a cluster began. If it loses its data, it doesn't know the brokers that
// joined later, so it can't dial them. Suppose that X founded a cluster alone, Y and Z joined, and X restarts with an
// empty disk. Its list names only itself, so X would found a second cluster, although Y and Z still have the data.
//
// But Y and Z keep dialing X. So an empty broker listens for Founding.Delay before it founds a cluster, and surveys
// all brokers that have connected: it asks each for its standing, which says whether it has a cluster. The answers add
// up to a sighting, which decides how the broker goes on:
//
//	sighting               meaning                                      the empty broker
//	zero                   no cluster was seen                          may found one after the delay
//	only a witness         a cluster exists                             founds none, and waits
//	witness and founders   it knows this name with another directory    asks to return as a replacement: awaitReturn
//
// Member.Found listens in this way if the broker's list names other brokers too. Otherwise AwaitFormerCluster does.

// listenInterval is the pause between two surveys of the connected brokers.
const listenInterval = 250 * time.Millisecond

// recoveryHint tells the operator what to do if a former cluster can't admit this broker.
const recoveryHint = `if most of its brokers have lost their data, continue from a survivor with mirrormq recover: ` +
	`see "A majority is lost for good" under "Troubleshooting" in the manual`

// sighting is what an empty broker has learned of a cluster that exists already. The broker never forgets a
// sighting, because a cluster that falls silent may still have its data.
type sighting struct {
	// witness names a broker of that cluster. It is "" if no cluster was seen.
	witness string
	// founders lists that cluster's founders. It is set only if the cluster knows this broker's name with another
	// data directory, so that this broker can ask to return as a replacement.
	founders []string
}

// showsCluster reports whether a cluster was seen, so that this broker must found none.
func (s sighting) showsCluster() bool { return s.witness != "" }

// allowsReturn reports whether this broker can ask the sighted cluster to take it back as a replacement.
func (s sighting) allowsReturn() bool { return s.founders != nil }

func (s sighting) whyWait() string {
	return "this broker has no data, and founds no cluster because " + s.witness + " has one already: " +
		"once that cluster is ready and reaches this broker, run mirrormq replace; " + recoveryHint
}

// sightings holds the sighting of an Endpoint.
type sightings struct {
	mu   sync.Mutex
	best sighting
}

func (s *sightings) get() sighting {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.best
}

// add keeps the first sighting that allows a return, or else the first of all.
func (s *sightings) add(next sighting) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.best.showsCluster() || (next.allowsReturn() && !s.best.allowsReturn()) {
		s.best = next
	}
}

// noteStranger is called when the backbone hears from a stranger: an unknown broker whose cluster has the same founders
// as this broker's list. The stranger must have joined that cluster after its founding, so the cluster exists.
//
// A survey alone could miss that cluster if the brokers talk through external NATS servers. Those deliver each survey
// to only one broker, which need not be the stranger.
func (s *sightings) noteStranger() { s.add(sighting{witness: "a broker that joined later"}) }

// connectedAsker puts a question to all brokers that have connected to this one, as Backbone.AskConnected does. It
// repeats the question until Question.Answered returns true.
type connectedAsker func(context.Context, backbone.Question) error

// listen surveys the connected brokers until the returned function is called.
func (l *Endpoint) listen(ctx context.Context, f Founding, ask connectedAsker) (stop func()) {
	config := l.Config()
	q := backbone.Question{Request: surveyRequest(config, f), RepeatAfter: listenInterval}
	q.Answered = func(reply []byte) bool {
		if answer := parseStanding(reply); answer != nil {
			l.sightings.add(sightingFrom(answer, config))
		}
		return l.sightings.get().allowsReturn() // No later sighting would replace this one, so stop asking.
	}
	ctx, cancel := context.WithCancel(ctx)
	var asking sync.WaitGroup
	asking.Go(func() { _ = ask(ctx, q) }) // It fails only when it is stopped.
	return func() {
		cancel()
		asking.Wait()
	}
}

// sightingFrom returns what a connected broker's answer proves to this empty broker, whose settings are "own". Only a
// broker that has data, and that this broker doesn't list, proves a former cluster by itself.
func sightingFrom(answer *standing, own backbone.Config) sighting {
	_, isListed := own.Peers[answer.Name]
	onlySharesNATS := own.NATS != "" && !slices.Equal(answer.Founders, slices.Sorted(maps.Keys(own.Peers)))
	hasOtherAddresses := answer.Claim != nil && !answer.Claim.Mark.MayMatch(markOfList(own))
	isUnrelated := answer.IsStranger || onlySharesNATS || hasOtherAddresses
	switch {
	case isUnrelated:
		return sighting{}
	case answer.IsEmpty: // It passes on its own sighting, if any.
		return sighting{witness: answer.Witness}
	case isListed: // It may have just founded the new cluster. Member.Found goes by its acceptance instead.
		return sighting{}
	case answer.Expects: // The cluster knows this data directory, so there is nothing to replace.
		return sighting{witness: answer.Name}
	}
	return sighting{witness: answer.Name, founders: answer.Founders} // The cluster knows this name, but not this directory.
}

// awaitReturn sends join requests to the sighted cluster until that cluster answers with its member list. The list
// has this broker's name with the lost data directory, so this broker will start as a replacement.
func (l *Endpoint) awaitReturn(ctx context.Context, f Founding, ask connectedAsker) (members *memberlist.Members, err error) {
	config, seen := l.Config(), l.sightings.get()
	f.Waits(seen.whyWait())
	request, _ := json.Marshal(joinRequest{ // It always encodes.
		Name: config.Name, Backbone: config.Peers[config.Name], Identity: f.Identity, Level: topology.FormatLevel,
		At: slices.Sorted(maps.Values(config.Peers)), FoundedBy: seen.founders,
	})
	q := backbone.Question{Request: request, RepeatAfter: surveyInterval}
	q.Answered = func(reply []byte) bool {
		var refusal error
		members, refusal = parseJoinAnswer(reply)
		if refusal != nil {
			f.Waits(refusal.Error())
		}
		return refusal == nil
	}
	err = ask(ctx, q)
	return members, err
}

// withoutPeers is the handler of a backbone that has no peers, and so never calls its handler. The embedded
// interface stays nil.
type withoutPeers struct{ backbone.Handler }

// AwaitFormerCluster listens for a former cluster, on a temporary backbone. It serves an empty broker that lists
// only itself, and so never runs Member.Found. It returns after f.Delay if no cluster shows up. Otherwise it waits
// until that cluster has sent its member list, and stores the list. REQUIRES: the broker's own backbone has not
// started.
func (l *Endpoint) AwaitFormerCluster(ctx context.Context, f Founding) error {
	config := l.Config()
	config.Handler = withoutPeers{}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	config.Answer, config.Detours = l.stopAtNotice(stop), nil // The usual ones need the topology, which is not open yet.
	listener, err := backbone.Start(ctx, config)
	if err != nil {
		return err
	}
	defer listener.Close()
	stopListening := l.listen(ctx, f, listener.AskConnected)
	defer stopListening()
	isFound, err := l.awaitSighting(ctx, f)
	if err != nil {
		return err
	}
	if !isFound {
		return l.checkNewSecret()
	}
	members, err := l.awaitReturn(ctx, f, listener.AskConnected)
	if err != nil {
		return fmt.Errorf("join: %w", err)
	}
	return l.enter(config.Peers, members, f.Identity)
}

// awaitSighting waits for a sighting that allows a return. It gives up after f.Delay, unless it has seen a cluster.
func (l *Endpoint) awaitSighting(ctx context.Context, f Founding) (isFound bool, err error) {
	var alone meeting
	for {
		delay := alone.remainingDelay(nil, f.Delay, time.Now())
		switch seen := l.sightings.get(); {
		case seen.allowsReturn():
			return true, nil
		case seen.showsCluster():
			f.Waits(seen.whyWait())
		case delay <= 0:
			return false, nil
		}
		if base.Sleep(ctx, min(listenInterval, max(f.Delay, time.Millisecond))) != nil {
			return false, context.Cause(ctx)
		}
	}
}
