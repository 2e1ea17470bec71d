package grouping

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/balance"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/journal"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

const (
	// A broker looks at its own load every strainCheck. It surveys the cluster after strainedChecks in a row. While that
	// moves nothing, the number of checks between two surveys doubles up to mostChecks.
	strainCheck    = 5 * time.Second
	strainedChecks = 2
	mostChecks     = 12
	// orderPause is the time between two attempts to carry out an operator's order.
	orderPause = time.Second
	// DefaultRest is how long a queue stays in its group after a move. It stays failureRests times as long after a move
	// that was given up, because each attempt copies all its messages.
	DefaultRest  = 10 * time.Minute
	failureRests = 6
	// maxTogether limits how many queues move at once, because each takes room in two groups meanwhile.
	maxTogether = 32
)

// MovedKind is the kind of the journal's entries and of the events for the Spreader's moves.
const MovedKind = "queue.moved"

var errUnfit = errors.New("a broker has an alarm, is being upgraded, or has not told its load")

// Spreader owns the moves that the load calls for: it surveys the brokers, and carries out balance.Plan. Set all its
// exported fields.
type Spreader struct {
	*Relocator
	Layout   *placement.Layout
	Assigner *Assigner
	Gauge    *Gauge
	// AskOthers returns the Gauge.Report of each other broker that answers.
	AskOthers func(context.Context) []balance.Report
	// IsWell reports whether a broker is neither sick nor recovering.
	IsWell func(broker string) bool
	// Date returns the time as the topology's entries have it. Rest replaces DefaultRest, unless it is 0.
	Date func() time.Time
	Rest time.Duration
	// Record adds an entry to the journal. OnMoved is called for each queue that has moved.
	Record  func(context.Context, journal.Entry)
	OnMoved func(*topology.Queue, balance.Move)
}

// Watch relieves this broker whenever it stays strained, until ctx ends.
func (sp *Spreader) Watch(ctx context.Context) {
	strained, due := 0, strainedChecks
	for base.Sleep(ctx, strainCheck) == nil {
		if sp.Layout.Groups() == 1 || !sp.Gauge.isStrained() {
			strained, due = 0, strainedChecks
			continue
		}
		strained++
		if strained < due || !sp.isAtRest() {
			continue
		}
		strained, due = 0, min(2*due, mostChecks)
		if sp.relieve(ctx) {
			due = strainedChecks
		}
	}
}

// isAtRest reports whether all brokers are well and upgraded, and neither the members nor any queue is on the move.
func (sp *Spreader) isAtRest() (is bool) {
	sp.Topology.View(func(s *topology.State) {
		is = s.FormatLevel() >= topology.PinLevel && len(s.Registry().Relocating()) == 0
	})
	members := sp.Layout.Members()
	isChanging := func(b memberlist.Member) bool { return b.State == memberlist.Joining || b.State == memberlist.Draining }
	isRebalancing := func(p memberlist.Placement) bool { return len(p.Before) > 0 }
	if !is || members.Spreading || members.IsSwitching() || sp.checkBrokers() != nil {
		return false
	}
	isUnwell := func(broker string) bool { return !sp.IsWell(broker) }
	return !slices.ContainsFunc(members.Brokers, isChanging) && !slices.ContainsFunc(members.Groups, isRebalancing) &&
		!slices.ContainsFunc(sp.Layout.Names(), isUnwell)
}

// relieve surveys the cluster, and reports whether it has then moved a queue.
//
// Several brokers may be strained. The first one that moves a queue voids the surveys of the others.
func (sp *Spreader) relieve(ctx context.Context) bool {
	since := sp.applied()
	c, err := sp.survey(ctx)
	if err != nil || !sp.isAtRest() {
		return false
	}
	c.Strained = sp.Layout.Self()
	isVoid, now := false, sp.Date()
	sp.Topology.View(func(s *topology.State) {
		for _, q := range s.Registry().Unsorted() {
			isVoid = isVoid || q.Epoch > since
			if staysInItsGroup(q) || s.Registry().IsPinned(q.ID) || sp.rests(q, now) {
				c.Stays[q.ID] = true
			}
		}
	})
	return !isVoid && sp.carryOut(ctx, balance.Plan(c)) > 0
}

func (sp *Spreader) rests(q *topology.Queue, now time.Time) bool {
	rest := cmp.Or(sp.Rest, DefaultRest)
	if q.Move.Failure != "" {
		rest *= failureRests
	}
	return q.Stepped != 0 && now.Sub(time.Unix(0, q.Stepped)) < rest
}

// staysInItsGroup reports whether the Spreader always leaves a queue alone. Streams can't move. A "client-local" queue
// has asked for a leader on the broker that declared it.
func staysInItsGroup(q *topology.Queue) bool {
	return q.InMemory() || q.IsStream() || queueargs.LeaderLocator(q) == "client-local"
}

func (sp *Spreader) applied() (index uint64) {
	sp.Topology.View(func(s *topology.State) { index = s.Applied() })
	return index
}

// survey lets all brokers measure at once, and brings this broker's topology up to date.
func (sp *Spreader) survey(ctx context.Context) (balance.Cluster, error) {
	ctx, cancel := context.WithTimeout(ctx, Window+gateway.CallTimeout)
	defer cancel()
	others := make(chan []balance.Report, 1)
	go func() { others <- sp.AskOthers(ctx) }()
	own := sp.Gauge.Report(ctx)
	c := balance.Cluster{
		Reports:  append(<-others, own),
		Replicas: make(map[entry.GroupID][]string), Pinned: make(map[entry.GroupID]bool), Stays: make(map[entry.QueueID]bool),
	}
	if err := sp.Topology.CatchUp(ctx); err != nil {
		return c, err
	}
	for id, p := range sp.Layout.Members().Groups[1:] {
		g := entry.GroupID(id + 1)
		c.Replicas[g], c.Pinned[g] = sp.Layout.BrokersOf(g), p.Fixed
	}
	if !c.IsFit() {
		return c, errUnfit
	}
	return c, nil
}

// carryOut takes the moves of a plan, and returns how many queues have arrived.
func (sp *Spreader) carryOut(ctx context.Context, moves []balance.Move) (moved int) {
	for _, m := range moves {
		var arrived []entry.QueueID
		for part := range slices.Chunk(m.Queues, maxTogether) {
			ids, err := sp.RelocateQueues(ctx, part, m.To)
			arrived = append(arrived, ids...)
			if err != nil {
				sp.Logger.Info("some queues can't move to another group now", "from", m.From, "to", m.To, "reason", m.Reason, "err", err)
				break
			}
		}
		sp.announce(ctx, m, arrived)
		moved += len(arrived)
	}
	return moved
}

// announce tells operators which queues of a move have arrived. The journal gets one entry for each vhost.
func (sp *Spreader) announce(ctx context.Context, m balance.Move, arrived []entry.QueueID) {
	names := make(map[string][]string)
	for _, id := range arrived {
		if q := sp.Topology.QueueByID(id); q != nil {
			names[q.Vhost] = append(names[q.Vhost], q.Name)
			sp.OnMoved(q, m)
		}
	}
	ctx = journal.WithRequester(ctx, journal.Author{Via: journal.ViaBroker})
	details := fmt.Sprintf("from group %d to group %d, because %s", m.From, m.To, m.Reason)
	for vhost, list := range base.InKeyOrder(names) {
		sp.Record(ctx, journal.Entry{Shelf: journal.ActionsShelf, Kind: MovedKind, Vhost: vhost, Name: listNames(list), Details: details})
	}
}

func listNames(names []string) string {
	const shown = 5
	slices.Sort(names)
	if len(names) <= shown {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
}

// Obey carries out the operator's orders to place the queues anew, until ctx ends. The member list's flag Spreading
// holds such an order, and the topology's leader takes it.
func (sp *Spreader) Obey(ctx context.Context) {
	isOrdered := func(s *topology.State) bool { return s.Members() != nil && s.Members().Spreading }
	for sp.Topology.Await(ctx, isOrdered) == nil && base.Sleep(ctx, orderPause) == nil {
		if !sp.leadsTopology() {
			continue
		}
		if err := sp.placeAnew(ctx); err != nil {
			sp.Logger.Debug("can't place the queues anew yet", "err", err)
		}
	}
}

func (sp *Spreader) leadsTopology() bool {
	leader, _ := sp.Gateways.Get(entry.Topology).Known()
	return leader == sp.Layout.Self()
}

// placeAnew releases the pinned queues, follows plans until one moves nothing, and ends the order. No queue moves twice.
func (sp *Spreader) placeAnew(ctx context.Context) error {
	if err := sp.unpinAll(ctx); err != nil {
		return err
	}
	since := sp.applied()
	for moved := 1; moved > 0; {
		if err := sp.checkBrokers(); err != nil {
			return err
		}
		c, err := sp.survey(ctx)
		if err != nil || !sp.leadsTopology() || !sp.Topology.Members().Spreading {
			return err
		}
		sp.Topology.View(func(s *topology.State) {
			for _, q := range s.Registry().Unsorted() {
				if staysInItsGroup(q) || s.Registry().IsPinned(q.ID) || q.IsMoving() || q.Epoch > since {
					c.Stays[q.ID] = true
				}
			}
			c.Strays = sp.Assigner.strays(s, func(*topology.Queue) bool { return true })
		})
		moved = sp.carryOut(ctx, balance.Plan(c))
	}
	if err := sp.checkBrokers(); err != nil { // The last plan may have failed for that reason.
		return err
	}
	next := sp.Topology.Members().NextVersion()
	next.Spreading = false
	_, err := sp.commit(ctx, topology.AppendPutMembers(raftgroup.TakeOps(), next))
	return err
}

// unpinAll fails while a broker of the last release is a member.
func (sp *Spreader) unpinAll(ctx context.Context) error {
	var level uint64
	hasPins := false
	sp.Topology.View(func(s *topology.State) { level, hasPins = s.FormatLevel(), s.Registry().HasPins() })
	switch {
	case level < topology.PinLevel:
		return errUnfit
	case !hasPins:
		return nil
	}
	_, err := sp.commit(ctx, topology.AppendUnpinQueues(raftgroup.TakeOps()))
	return err
}
