package recovery

import (
	"fmt"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// A recovered group leaves out the terms and indexes that its lost replicas may have reached. So no gateway prefers an
// old leader, and no delivery of one names an entry of the new log.
const (
	termJump  = 1_000_000
	indexJump = 1_000_000_000
)

// plan says how the groups without a majority go on. It does no I/O.
type plan struct {
	survey
	members *memberlist.Members

	lost    []lostGroup
	pending []entry.GroupID // the groups whose survivors are still taking over, after an earlier recovery
	givenUp []string        // the missing brokers of the lost groups, without those that were given up earlier
}

type lostGroup struct {
	id       entry.GroupID
	survivor string // "" if no running broker has an entry
	replica  replica
}

// newPlan returns an error if a broker that seems to be missing still reaches another one.
func newPlan(members *memberlist.Members, found survey) (*plan, error) {
	p := &plan{survey: found, members: members}
	for g := 1; g < len(members.Groups); g++ {
		id := entry.GroupID(g)
		best := p.mostComplete(id)
		switch {
		case p.isPending(id):
			p.pending = append(p.pending, id)
		case !p.hasMajority(best):
			p.lost = append(p.lost, best)
			p.giveUpMissing(id)
		}
	}
	for name, r := range base.InKeyOrder(found.reports) {
		for _, missing := range p.givenUp {
			if slices.Contains(r.Reaches, missing) {
				return nil, fmt.Errorf("%s is not lost, because %s reaches it: repair the network, or try again", missing, name)
			}
		}
	}
	return p, nil
}

// serves reports whether a broker of the active site has sent a report.
func (p *plan) serves(name string) bool {
	_, runs := p.reports[name]
	b := p.members.Named(name)
	return runs && b != nil && b.Serves()
}

func (p *plan) isUp(number uint64) bool { return p.serves(p.members.Member(number).Name) }

// mostComplete returns the replica whose log ends latest. It may be a learner.
func (p *plan) mostComplete(id entry.GroupID) lostGroup {
	best := lostGroup{id: id}
	for name, r := range base.InKeyOrder(p.reports) {
		if one := r.Groups[id]; p.serves(name) && one.Last.Compare(best.replica.Last) > 0 {
			best.survivor, best.replica = name, one
		}
	}
	return best
}

// runnerOf returns the running broker that has a raft id now, or "".
func (p *plan) runnerOf(id uint64) string {
	for name, r := range p.reports {
		if r.RaftID == id && p.serves(name) {
			return name
		}
	}
	return ""
}

// isPending reports whether a recovery's survivor runs, and has not taken over yet. Its log doesn't tell, because it may
// have given its replica to another broker since.
func (p *plan) isPending(id entry.GroupID) bool {
	r := p.members.Groups[id].Recovery
	survivor := p.runnerOf(r.Survivor)
	return survivor != "" && p.reports[survivor].Groups[id].Term < r.Begins.Term
}

// hasMajority reports whether a group can elect a leader. It counts raft ids and not names, because a broker may be back
// under a new id that the group has not taken in.
func (p *plan) hasMajority(best lostGroup) bool {
	placed, voters := p.members.Groups[best.id], best.replica.Voters
	switch {
	case best.survivor == "" && placed.Recovery.Number != 0:
		return false
	case best.survivor == "": // The group may be new.
		voters = placed.Founders
	case voters == nil: // The replica is between a stop and a start, so the group is changing.
		return true
	}
	return placement.IsMajority(voters, func(id uint64) bool {
		name := p.runnerOf(id)
		return name != "" && (p.reports[name].Groups[best.id].Voters != nil || slices.Contains(placed.Replicas(), p.members.Named(name).Number))
	})
}

func (p *plan) giveUpMissing(id entry.GroupID) {
	for _, number := range p.members.Groups[id].Replicas() {
		if b := p.members.Member(number); !p.isUp(number) && !b.IsAbandoned() && !slices.Contains(p.givenUp, b.Name) {
			p.givenUp = append(p.givenUp, b.Name)
		}
	}
	slices.Sort(p.givenUp)
}

// objection returns how the groups might go on with a smaller loss, or "".
func (p *plan) objection() string {
	down := slices.DeleteFunc(slices.Clone(p.givenUp), func(name string) bool { return slices.Contains(p.emptied, name) })
	if len(down) > 0 {
		return "start " + strings.Join(down, ", ") + ", with an empty data directory if the disk is lost"
	}
	for name, r := range base.InKeyOrder(p.reports) {
		for _, g := range p.lost {
			if !p.serves(name) && r.Groups[g.id].Last.Compare(g.replica.Last) > 0 {
				return fmt.Sprintf("the standby %s has more of group %d than any other broker, which mirrormq promote --abandon-site keeps", name, g.id)
			}
		}
	}
	return ""
}

// decide returns the member list with the recovery. Each lost group keeps its running brokers, the survivor first, and
// gets others for the missing ones at once. Ack quorums count the placement's brokers, so the survivor confirms nothing
// alone. A rebalancing would count only the former brokers, and would refill one group at a time.
func (p *plan) decide() (*memberlist.Members, error) {
	next := p.members.NextVersion()
	next.Recoveries++
	for _, name := range p.givenUp {
		b := next.Named(name)
		b.Abandoned = b.RaftID()
	}
	for _, g := range p.lost {
		first, err := p.firstVoter(next, g)
		if err != nil {
			return nil, err
		}
		placed := &next.Groups[g.id]
		others := slices.DeleteFunc(slices.Clone(placed.Brokers), func(number uint64) bool { return number == first.Number || !p.isUp(number) })
		*placed = memberlist.Placement{
			Brokers: placement.Refill(next, append([]uint64{first.Number}, others...), p.isUp), Founders: placed.Founders,
			Recovery: memberlist.Recovery{Number: next.Recoveries, Survivor: p.reports[first.Name].RaftID, Begins: p.beginning(g.id)},
		}
	}
	return next, nil
}

func (p *plan) firstVoter(next *memberlist.Members, g lostGroup) (*memberlist.Member, error) {
	if g.survivor != "" {
		return next.Named(g.survivor), nil
	}
	number, found := placement.Emptiest(next, p.isUp)
	if !found {
		return nil, fmt.Errorf("no active broker can take group %d: undo a drain first", g.id)
	}
	return next.Member(number), nil
}

// beginning returns a position far beyond all that any broker knows of a group.
func (p *plan) beginning(id entry.GroupID) entry.Position {
	known := p.members.Groups[id].Recovery.Begins
	for _, r := range p.reports {
		known.Term, known.Index = max(known.Term, r.Groups[id].Term), max(known.Index, r.Groups[id].Last.Index)
	}
	return entry.Position{Term: known.Term + termJump, Index: known.Index + indexJump}
}
