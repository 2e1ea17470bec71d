package membership

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/address"
	"github.com/mirrormq/mirrormq/broker/internal/node/peers"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// An empty broker can't know whether its cluster is new, or whether it has lost its data. If it voted at once, it
// might found a second cluster beside the one that has the data. So it first gathers three kinds of evidence:
//
//  1. Acceptances. A listed broker has "agreed" once it and this broker have accepted each other's data
//     directories. The other listed brokers are "missing", and those of them that are not connected are "away".
//  2. Surveys of the brokers that are away, and of the addresses behind Founding.Service (survey.go).
//  3. Sightings: signs of a former cluster, whose brokers still dial this one (former_cluster.go).

// Founding says when a listed broker may begin a cluster.
type Founding struct {
	// NeedsAll is true if every listed broker must agree. Otherwise a majority is enough after Patience.
	NeedsAll bool
	Patience time.Duration
	// Delay is how long the founders listen for the brokers of a former cluster, once they have met.
	Delay time.Duration
	// Service is a HOST:PORT that resolves to brokers that the list may lack, or "".
	Service string
	// Identity is the id of this broker's data directory.
	Identity uint64
	// Waits is called with the reason of each wait.
	Waits func(reason string)
}

// Found (as in "to found a cluster") waits until this empty broker may vote. If a cluster exists that doesn't take
// this broker for a founder, this broker joins that cluster. Found then returns cluster.ErrDataLost, which restarts
// the broker.
//
// Found works in rounds. Each round gathers the evidence, and takes the first decision that applies.
//
// For example, A, B and C are listed, and C has never started. A and B agree, and their surveys don't reach C. With
// f.NeedsAll, they wait for C. Without it, they found the cluster once both f.Delay and f.Patience have passed.
func (m *Member) Found(ctx context.Context, f Founding) error {
	stopListening := m.Endpoint.listen(ctx, f, m.Cluster.Lanes.AskConnected)
	defer stopListening()
	began := time.Now()
	timer := &roundTimer{Timer: time.NewTimer(min(surveyInterval, f.Patience))}
	defer timer.Stop()
	var met meeting
	for {
		e := m.gatherEvidence(ctx, f, timer)
		delay := met.remainingDelay(e.after.Agreed, f.Delay, time.Now())
		switch {
		case ctx.Err() != nil: // The survey was cut short, so its silence means nothing.
			return context.Cause(ctx)
		case len(e.answers.clusters) > 0: // A cluster exists that doesn't expect this broker.
			return m.joinInstead(ctx, f, e.answers.clusters)
		case e.seen.allowsReturn():
			return m.returnInstead(ctx, f)
		case e.after.IsExpected: // A cluster exists, and takes this broker for a founder.
			return m.endFounding()
		case e.seen.showsCluster():
			f.Waits(e.seen.whyWait())
		case delay > 0 && e.hasMajority(): // The founders still listen for a former cluster.
			timer.Reset(min(delay, surveyInterval))
		case e.isUnanimous():
			return m.foundNew()
		case !f.NeedsAll && e.isUnopposed() && e.hasMajority() && time.Since(began) >= f.Patience:
			m.Logger.Warn("founding a cluster without some listed brokers: if one of them has data, there are two clusters now",
				"missing", e.after.Missing, "allowed by", "--founders majority")
			return m.foundNew()
		case timer.hasFired && e.lacksAnswers():
			f.Waits(e.answers.whyWait(e.after.Missing))
		}
		timer.awaitRound(ctx, m.Cluster.Founding.AcceptanceChanged())
	}
}

// roundTimer paces the rounds of Found. A round begins when the timer fires, or when the acceptances change.
type roundTimer struct {
	*time.Timer
	hasFired bool // the timer has begun the current round
}

func (t *roundTimer) awaitRound(ctx context.Context, acceptanceChanged <-chan struct{}) {
	select {
	case <-acceptanceChanged:
		t.hasFired = false
	case <-t.C:
		t.hasFired = true
	case <-ctx.Done():
	}
}

// evidence is what one round of Found knows.
type evidence struct {
	// A survey takes time, and brokers may connect or disconnect meanwhile. So the acceptances are read before and
	// after it. A founding that relies on the survey needs both readings to match.
	before, after peers.Acceptance
	answers       survey
	hasAskedAway  bool // the timer has begun the round, and the survey has asked all brokers that are away now
	seen          sighting
}

// gatherEvidence reads the acceptances and the sighting. It also makes a survey, if the timer has fired.
func (m *Member) gatherEvidence(ctx context.Context, f Founding, timer *roundTimer) (e evidence) {
	e.before = m.Cluster.Peers.Acceptance()
	if timer.hasFired || len(e.before.Missing) == 0 { // Once all have agreed, the survey of the Service need not wait.
		e.answers = m.Endpoint.survey(ctx, f, e.before.Away)
		timer.Reset(surveyInterval)
	}
	e.after = m.Cluster.Peers.Acceptance()
	e.hasAskedAway = timer.hasFired && slices.Equal(e.after.Away, e.before.Away)
	e.seen = m.Endpoint.sightings.get()
	return e
}

// hasMajority reports whether this broker and those that have agreed are a majority of the listed brokers.
func (e evidence) hasMajority() bool { return len(e.after.Agreed)+1 > len(e.after.Missing) }

// lacksAnswers reports whether a listed broker has not agreed, or an address of the Service is silent.
func (e evidence) lacksAnswers() bool { return len(e.after.Missing) > 0 || len(e.answers.unknown) > 0 }

// isUnanimous reports whether all listed brokers have agreed throughout the survey, and the whole Service has answered.
func (e evidence) isUnanimous() bool { return len(e.before.Missing) == 0 && !e.lacksAnswers() }

// isUnopposed reports whether no listed broker, connected or away, suggests that a cluster exists already.
func (e evidence) isUnopposed() bool {
	return e.hasAskedAway && !e.answers.mayHaveData && !e.after.IsDoubted
}

// meeting measures how long the same founders have listened for a former cluster. A founder that has just arrived may
// be the only one that such a cluster reaches, so each change of the agreed founders restarts Founding.Delay.
type meeting struct {
	agreed    []string
	lastRound time.Time
	listened  time.Duration
}

// remainingDelay returns how much longer the agreed founders must listen. It is not positive once they are done.
// A round counts for at most surveyInterval, because a broker that was paused or starved has heard nobody meanwhile.
func (m *meeting) remainingDelay(agreed []string, delay time.Duration, now time.Time) time.Duration {
	if m.lastRound.IsZero() || !slices.Equal(agreed, m.agreed) {
		*m = meeting{agreed: agreed, lastRound: now}
	}
	m.listened += min(now.Sub(m.lastRound), surveyInterval)
	m.lastRound = now
	return delay - m.listened
}

// foundNew lets this broker vote in a cluster that doesn't exist yet.
func (m *Member) foundNew() error {
	if err := m.Endpoint.checkNewSecret(); err != nil {
		return err
	}
	return m.endFounding()
}

// endFounding lets this broker vote. From then on, it also watches for its own removal, as any member does.
func (m *Member) endFounding() error {
	if err := m.Cluster.Founding.End(); err != nil {
		return err
	}
	m.Life.Spawn(func() { m.WatchRemoval(m.askOthers) })
	return nil
}

// joinInstead gives up the founding, and joins the cluster at the given addresses. It fails if this broker has already
// written log entries of its own.
func (m *Member) joinInstead(ctx context.Context, f Founding, at []string) error {
	if err := m.Cluster.Founding.CheckUnused(); err != nil {
		return err
	}
	members, err := m.Endpoint.awaitJoin(ctx, f, at)
	if err != nil {
		return err
	}
	return m.Cluster.Founding.JoinInstead(members)
}

// returnInstead is like joinInstead, for a cluster that has dialed this broker.
func (m *Member) returnInstead(ctx context.Context, f Founding) error {
	if err := m.Cluster.Founding.CheckUnused(); err != nil {
		return err
	}
	members, err := m.Endpoint.awaitReturn(ctx, f, m.Cluster.Lanes.AskConnected)
	if err != nil {
		return err
	}
	return m.Cluster.Founding.JoinInstead(members)
}

// awaitJoin asks the cluster at the given addresses until it admits this broker. It goes on if that
// cluster falls silent, because its data may still exist.
func (l *Endpoint) awaitJoin(ctx context.Context, f Founding, at []string) (*memberlist.Members, error) {
	config := l.Config()
	own, err := address.Towards(config.Peers[config.Name], at[0]) // the address at which the cluster reaches this broker
	if err != nil {
		return nil, fmt.Errorf("join: %w", err)
	}
	config.Logger.Info("joining a cluster", "at", at, "as", config.Name, "reached at", own)
	for {
		members, err := l.askToJoin(ctx, backbone.AskOnce, own, at, f.Identity, false)
		if err == nil {
			return members, nil
		}
		if errors.Is(err, errRefused) {
			f.Waits(err.Error())
		} else {
			f.Waits("this broker has no data, and the existing cluster has not admitted it yet: that needs a majority of its brokers; " + recoveryHint)
		}
		if base.Sleep(ctx, surveyInterval) != nil {
			return nil, context.Cause(ctx)
		}
		// Refresh the cluster's addresses for the next attempt.
		if answers := l.survey(ctx, f, l.listedOthers()); len(answers.clusters) > 0 {
			at = answers.clusters
		}
	}
}

func (l *Endpoint) listedOthers() []string {
	config := l.Config()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(config.Peers)), func(name string) bool { return name == config.Name })
}

// FoundAlone serves a listed broker that has the data of a standalone broker, or is empty and lists only itself. It
// waits until this broker may begin a cluster of one, which the other listed brokers then join. For that, all other
// listed brokers must answer a survey, and say that they are empty. This broker answers no survey while it waits. So
// if two standalone brokers list each other, neither counts the other as empty, and they never both begin a cluster.
//
// Without f.NeedsAll, it is enough that a majority of the listed brokers is empty. If this broker waited longer, that
// majority would found a cluster without it.
//
// If a survey finds a cluster, a broker without data joins that cluster, and a broker with data gets an error.
func (l *Endpoint) FoundAlone(ctx context.Context, f Founding, hasData bool) error {
	for {
		answers := l.survey(ctx, f, l.listedOthers())
		missing := slices.DeleteFunc(l.listedOthers(), func(name string) bool { return slices.Contains(answers.empty, name) })
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case len(answers.clusters) > 0 && hasData:
			return fmt.Errorf("the data belong to a standalone broker, and the broker at %s has a cluster already: "+
				"empty the data directories of one side, which deletes its messages, queues and users", answers.clusters[0])
		case len(answers.clusters) > 0:
			members, err := l.awaitJoin(ctx, f, answers.clusters)
			if err != nil {
				return err
			}
			return l.enter(l.Config().Peers, members, f.Identity)
		case !f.NeedsAll && answers.findsEmptyMajority(l.listedOthers()):
			return nil
		case len(missing) > 0:
			f.Waits("this broker keeps its standalone data, and waits until these run with empty data directories: " + strings.Join(missing, ", "))
		case len(answers.unknown) > 0 && !hasData: // A silent address of the Service may have a cluster to join.
			f.Waits(answers.whyWait(nil))
		default:
			return nil
		}
		_ = base.Sleep(ctx, surveyInterval) // The next round checks ctx.
	}
}

// PrepareGrowth prepares a new cluster of one for brokers that join. It writes this broker's backbone address, and
// the numbers of replicas and groups, into the member list. It does nothing if the cluster has grown already, or if
// the broker has ever announced an address. For both numbers, 0 selects the default. REQUIRES: AnnounceAddress has
// not been called in this run.
func (m *Member) PrepareGrowth(ctx context.Context, replicas, groups int) error {
	if known := m.Layout.Members(); len(known.Brokers) > 1 || len(known.Brokers[0].Announced) > 0 {
		return nil
	}
	// Wait until the topology's leader has written the member list, with this broker's current name.
	isMember := func(s *topology.State) bool { return s.Members() != nil && s.Members().Named(m.name) != nil }
	if err := m.Metadata.Await(ctx, isMember); err != nil {
		return err
	}
	if groups > 0 {
		groups = max(groups, m.Layout.Groups()) // The number of groups can't be lowered.
	}
	err := m.Metadata.ChangeMembers(ctx, func(members *memberlist.Members) (*memberlist.Members, error) {
		return placement.WithBackbone(members, m.Cluster.Roster.Address(m.name), replicas, groups)
	})
	if err != nil {
		return err
	}
	return m.KeepMembers(m.Metadata.Members())
}
