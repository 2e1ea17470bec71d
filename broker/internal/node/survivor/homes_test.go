package survivor

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/brokertest/oldmove"
	"github.com/mirrormq/mirrormq/broker/internal/node/standby"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/memdisk"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
)

// formerSite plays the active site with two queue groups. Its queue is called "q".
type formerSite struct {
	t       *testing.T
	entries [3][]log.Entry
	groups  [3]*queue.Machine // the topology has none
	cut     [3]uint64
}

func newFormerSite(t *testing.T) *formerSite {
	f := &formerSite{t: t, groups: [3]*queue.Machine{nil, queue.NewMachine(), queue.NewMachine()}}
	for g := range entry.GroupID(3) {
		f.commit(g, nil)
	}
	f.takeCut()
	return f
}

func (f *formerSite) commit(g entry.GroupID, ops []byte) (index uint64) {
	index = uint64(len(f.entries[g]) + 1)
	payload := topology.AppendSubmission(topology.AppendBatch(nil, 1), 1, index, ops)
	if g != entry.Topology {
		payload = batchOf(1, ops)
		testsupport.Must(f.t, f.groups[g].Apply(index, payload, new(queue.Effects)))
	}
	f.entries[g] = append(f.entries[g], log.Entry{Term: 1, Index: index, Payload: payload})
	return index
}

func (f *formerSite) ends() (ends [3]uint64) {
	for g := range ends {
		ends[g] = uint64(len(f.entries[g]))
	}
	return ends
}

func (f *formerSite) takeCut() { f.cut = f.ends() }

func (f *formerSite) declare(g entry.GroupID, id entry.QueueID) {
	f.commit(g, queue.AppendCreate(nil, id, queue.Settings{Vhost: "/", Name: "q"}))
	ops, err := topology.AppendDeclareQueue(nil, &topology.Queue{ID: id, Group: g, Vhost: "/", Name: "q", Durable: true, Type: "classic"})
	testsupport.Must(f.t, err)
	f.commit(entry.Topology, ops)
}

func (f *formerSite) delete(g entry.GroupID, id entry.QueueID) {
	f.commit(g, queue.AppendDelete(nil, id, false))
	f.commit(entry.Topology, topology.AppendDeleteQueue(nil, "/", "q", id))
}

func publishAfter(prefix []byte, id entry.QueueID, body string) []byte {
	return append(queueargs.AppendPublish(prefix, []entry.QueueID{id}, nil, nil, []byte{0, 0}, len(body)), body...)
}

func (f *formerSite) publish(g entry.GroupID, id entry.QueueID, body string) {
	f.commit(g, publishAfter(nil, id, body))
}

func (f *formerSite) ack(g entry.GroupID, id entry.MessageID) {
	f.commit(g, queue.AppendSettle(nil, 1, []entry.Range{{First: id, Last: id}}))
}

// switchGroups relocates queue 1 from group 1 to group 2, up to the step from which its messages are carried.
func (f *formerSite) switchGroups() (epoch uint64) {
	held, switched := topology.Home{Group: 1, Next: 2}, topology.Home{Group: 2, Former: 1}
	epoch = f.commit(entry.Topology, topology.AppendRelocationStep(nil, 1, 0, topology.Home{Group: 1}, held))
	f.commit(1, oldmove.AppendSeal(nil, 1, epoch))
	f.commit(2, oldmove.TakeOver(f.groups[1], 1))
	f.commit(entry.Topology, topology.AppendRelocationStep(nil, 1, epoch, held, switched))
	f.commit(1, queue.AppendDepart(nil, 1, 0))
	return epoch
}

func (f *formerSite) carry(id entry.MessageID, body string) {
	f.commit(2, publishAfter(queue.AppendRelocated(nil, id, 0, false), 1, body))
	f.ack(1, id)
}

// standbyWith returns a standby that has each log up to an index, and has recorded its promotion.
func (f *formerSite) standbyWith(ends [3]uint64) *stoppedStandby {
	s := &stoppedStandby{t: f.t, disk: memdisk.New(1)}
	s.open()
	for g, end := range ends {
		s.await(func(done func(error)) {
			s.log.Append(log.Append{Group: entry.GroupID(g), Entries: f.entries[g][:end], HardState: &log.HardState{Term: 1}, Done: done})
		})
	}
	testsupport.Must(f.t, promotedRecord(f.cut[:]...).Write(s.data))
	return s
}

// takeRole does what a starting broker does with its record.
func (s *stoppedStandby) takeRole() error {
	r, err := standby.ReadRecord(s.data)
	if err != nil || r.Promoted == nil {
		return err
	}
	return Promote(s.data, s.log, r, slog.New(slog.DiscardHandler))
}

// promoted finishes the promotion. It returns the new topology, and the messages of the queue "q" in its home.
func (s *stoppedStandby) promoted() (known *topology.State, bodies []string) {
	testsupport.Must(s.t, s.takeRole())
	s.disk.LosePower()
	s.open()
	known, _, err := raftgroup.Restore(s.log, entry.Topology, topology.New, topology.Restore)
	testsupport.Must(s.t, err)
	q := known.Queue("/", "q")
	if q == nil {
		return known, nil
	}
	state, _, err := raftgroup.Restore(s.log, q.Group, queue.NewMachine, queue.Restore)
	testsupport.Must(s.t, err)
	if info, exists := state.Queue(q.ID); !exists || (q.Former == 0 && (info.Sealed || info.Arriving)) {
		s.t.Errorf("group %d has the queue as %+v, want it to serve", q.Group, info)
	}
	state.Each(q.ID, 0, func(m queue.Message) bool {
		encoded, _, _ := s.log.ReadPart(q.Group, m.Ref, nil) // An error leaves the body empty.
		content, _ := entry.ParseContent(encoded)
		bodies = append(bodies, string(content.Body))
		if m.Ref.Index > known.Members().Inherited(q.Group) {
			s.t.Errorf("BROKEN PROMISE: the message %q doesn't count as inherited", content.Body)
		}
		return true
	})
	return known, bodies
}

func TestAPromotionKeepsEachMessageThatHasCrossedInItsQueue(t *testing.T) {
	for name, c := range map[string]struct {
		// afterCut follows the publish of "a" to queue 1 in group 1, and a cut. It returns how much of each log has crossed.
		afterCut func(f *formerSite) [3]uint64
		want     []string
	}{
		"an ack and a publish": {func(f *formerSite) [3]uint64 {
			f.ack(1, 1)
			f.publish(1, 1, "b")
			return f.ends()
		}, []string{"a", "b"}},
		"an ack up to the cut": {func(f *formerSite) [3]uint64 {
			f.ack(1, 1)
			f.takeCut()
			f.publish(1, 1, "b")
			return f.ends()
		}, []string{"b"}},
		"a deletion": {func(f *formerSite) [3]uint64 {
			f.delete(1, 1)
			return f.ends()
		}, []string{"a"}},
		"a deletion in the topology's part of the cut": {func(f *formerSite) [3]uint64 {
			f.delete(1, 1)
			f.cut[0] = f.ends()[0]
			return f.ends()
		}, nil},
		"a new queue of the same name": {func(f *formerSite) [3]uint64 {
			f.delete(1, 1)
			f.declare(2, 2)
			f.publish(2, 2, "b")
			return f.ends()
		}, []string{"b", "a"}},
		"a declaration that has not crossed": {func(f *formerSite) [3]uint64 {
			f.delete(1, 1)
			f.takeCut()
			f.declare(2, 2)
			f.publish(2, 2, "b")
			return [3]uint64{f.cut[0], f.cut[1], f.ends()[2]}
		}, []string{"b"}},
		"a declaration that only the topology has": {func(f *formerSite) [3]uint64 {
			f.delete(1, 1)
			f.takeCut()
			f.declare(2, 2)
			return [3]uint64{f.ends()[0], f.cut[1], f.cut[2]}
		}, nil},
	} {
		f := newFormerSite(t)
		f.declare(1, 1)
		f.publish(1, 1, "a")
		f.takeCut()
		if _, got := f.standbyWith(c.afterCut(f)).promoted(); !slices.Equal(got, c.want) {
			t.Errorf("BROKEN PROMISE: after %s, the queue has %q, want %q", name, got, c.want)
		}
	}
}

// newMovedSite relocates a queue with "a" and "b" after the cut. Its new group gets "c" first, as entry 3.
func newMovedSite(t *testing.T) *formerSite {
	f := newFormerSite(t)
	f.declare(1, 1)
	f.publish(1, 1, "a")
	f.publish(1, 1, "b")
	f.takeCut()
	epoch := f.switchGroups()
	f.publish(2, 1, "c")
	f.carry(1, "a")
	f.carry(2, "b")
	f.commit(2, queue.AppendArrived(nil, 1))
	f.commit(1, queue.AppendVacate(nil, 1, epoch))
	f.commit(entry.Topology, topology.AppendRelocationStep(nil, 1, epoch, topology.Home{Group: 2, Former: 1}, topology.Home{Group: 2}))
	return f
}

// firstCopies removes the repeats.
func firstCopies(bodies []string) (firsts []string) {
	for _, body := range bodies {
		if !slices.Contains(firsts, body) {
			firsts = append(firsts, body)
		}
	}
	return firsts
}

func TestAMovingQueueKeepsItsMessagesInOrderWhereverTheLogsEnd(t *testing.T) {
	f := newMovedSite(t)
	for topologyEnd := f.cut[0]; topologyEnd <= f.ends()[0]; topologyEnd++ {
		for formerEnd := f.cut[1]; formerEnd <= f.ends()[1]; formerEnd++ {
			for newEnd := f.cut[2]; newEnd <= f.ends()[2]; newEnd++ {
				ends, want := [3]uint64{topologyEnd, formerEnd, newEnd}, []string{"a", "b"}
				if newEnd >= 3 {
					want = append(want, "c")
				}
				known, got := f.standbyWith(ends).promoted()
				if home := known.QueueByID(1).Home(); !slices.Equal(firstCopies(got), want) || !home.IsSettled() {
					t.Fatalf("BROKEN PROMISE: with the ends %v, the queue has %q in %+v, want %q in one group", ends, got, home, want)
				}
			}
		}
	}
}

// move takes queue 1 to the other group, as this release does.
func (f *formerSite) move(from entry.GroupID, epoch uint64) (nextEpoch uint64) {
	to, home := 3-from, topology.Home{Group: from}
	held := topology.Home{Group: from, Next: to}
	copying := f.commit(entry.Topology, topology.AppendSetMove(nil, 1, epoch, topology.Move{To: to}))
	f.groups[from].Each(1, 0, func(m queue.Message) bool {
		content := f.entries[from][m.Ref.Index-1].Payload[m.Ref.Offset:][:m.Ref.Size]
		f.commit(to, append(queue.AppendCopy(nil, 1, copying, m.ID, len(content)), content...))
		return true
	})
	epoch = f.commit(entry.Topology, topology.AppendRelocationStep(nil, 1, copying, home, held))
	f.commit(from, queue.AppendFreeze(nil, 1, epoch))
	moving, _ := queue.MovingOf(queue.NewDispatcher(f.groups[from]), 1)
	f.commit(to, moving.AppendHandOver(nil, copying, 1))
	f.commit(entry.Topology, topology.AppendSetMove(nil, 1, epoch, topology.Move{To: to, HandedOver: true}))
	f.commit(to, queue.AppendArrived(nil, 1))
	f.commit(entry.Topology, topology.AppendRelocationStep(nil, 1, epoch, held, topology.Home{Group: to}))
	f.commit(from, queue.AppendVacate(nil, 1, epoch))
	return epoch
}

// The queue moves after the cut, gets a message and an ack, and moves back.
func TestAQueueThatMovesThereAndBackKeepsItsMessagesWhereverTheLogsEnd(t *testing.T) {
	f := newFormerSite(t)
	f.commit(entry.Topology, topology.AppendRaiseFormatLevel(nil, topology.MoveLevel))
	f.declare(1, 1)
	f.publish(1, 1, "a")
	f.publish(1, 1, "b")
	f.takeCut()
	epoch := f.move(1, 0)
	f.publish(2, 1, "c")
	published := f.ends()[2]
	f.ack(2, 1)
	f.move(2, epoch)
	handedBack := f.ends()[1] - 1
	for _, topologyEnd := range []uint64{f.cut[0], f.cut[0] + 1, f.cut[0] + 3, f.cut[0] + 4, f.ends()[0]} {
		for firstEnd := f.cut[1]; firstEnd <= f.ends()[1]; firstEnd++ {
			for secondEnd := f.cut[2]; secondEnd <= f.ends()[2]; secondEnd++ {
				ends, want := [3]uint64{topologyEnd, firstEnd, secondEnd}, []string{"a", "b"}
				if secondEnd >= published || firstEnd >= handedBack {
					want = append(want, "c")
				}
				known, got := f.standbyWith(ends).promoted()
				if q := known.QueueByID(1); !slices.Equal(slices.Sorted(slices.Values(firstCopies(got))), want) || q.IsMoving() {
					t.Fatalf("BROKEN PROMISE: with the ends %v, the queue has %q in %+v, want %q in one group", ends, got, q.Home(), want)
				}
			}
		}
	}
}

func TestAMoveThatWasCarryingAtTheCutGoesOn(t *testing.T) {
	f := newFormerSite(t)
	f.declare(1, 1)
	f.publish(1, 1, "a")
	f.publish(1, 1, "b")
	f.switchGroups()
	f.takeCut()
	f.carry(1, "a")
	if known, got := f.standbyWith(f.ends()).promoted(); known.QueueByID(1).Former != 1 || !slices.Equal(got, []string{"a"}) {
		t.Errorf("the queue has %q in %+v, want only the carried message, and the move to go on", got, known.QueueByID(1).Home())
	}
}

func TestAnInterruptedPromotionGivesTheSameMessages(t *testing.T) {
	f := newMovedSite(t)
	ends := [3]uint64{f.ends()[0], f.ends()[1], 4}
	for step, isInterrupted := 1, true; isInterrupted; step++ {
		s := f.standbyWith(ends)
		s.disk.After(step, s.disk.LosePower)
		isInterrupted = s.takeRole() != nil
		s.disk.After(1, nil)
		s.disk.LosePower()
		s.open()
		if _, got := s.promoted(); !slices.Equal(got, []string{"a", "b", "a", "c"}) {
			t.Fatalf("BROKEN PROMISE: after a power failure at step %d, the queue has %q, want a, b, a and c", step, got)
		}
	}
}

func TestAfterTheCutADeletedUserCountsButNoShovelsPosition(t *testing.T) {
	position := func(offset int) parameters.Parameter {
		return parameters.Parameter{Vhost: "/", Component: parameters.RecordComponent, Name: parameters.PositionPrefix + "s", Value: fmt.Sprint(offset)}
	}
	f := newFormerSite(t)
	f.commit(entry.Topology, topology.AppendPutParameter(topology.AppendPutUser(nil, users.User{Name: "leaver"}), position(1)))
	f.takeCut()
	f.commit(entry.Topology, topology.AppendPutParameter(topology.AppendDeleteUser(nil, "leaver"), position(2)))
	f.commit(entry.Topology, topology.AppendDeletePermission(nil, "guest", "/"))
	known, _ := f.standbyWith(f.ends()).promoted()
	if known.Users().Named("leaver") != nil || len(known.Users().Permissions()) > 0 {
		t.Error("BROKEN PROMISE: a deleted user or right is back")
	}
	if got := known.Parameters().Record("/", position(0).Name).Value; got != "1" {
		t.Errorf("BROKEN PROMISE: the shovel's position is %s, want that of the cut, 1", got)
	}
}

func TestAPromotionAfterACatchUpKeepsTheOldMessagesAndTheNew(t *testing.T) {
	f := newFormerSite(t)
	f.declare(1, 1)
	f.publish(1, 1, "at the cut")
	f.takeCut()
	var saved bytes.Buffer
	out := gzip.NewWriter(&saved)
	testsupport.Must(t, errors.Join(raftgroup.WithHead(raftgroup.Head{}, f.groups[1].Checkpoint)(out), out.Close()))
	f.publish(1, 1, "needed")
	needs := f.ends()
	f.ack(1, 1)
	f.ack(1, 2)
	f.publish(1, 1, "acked during the transfer")
	f.publish(1, 1, "transferred")

	s := f.standbyWith(needs)
	last := f.entries[1][len(f.entries[1])-1]
	s.await(func(done func(error)) {
		s.log.Append(log.Append{Group: 1, HardState: &log.HardState{Term: 1, Commit: needs[1]}, Done: done})
	})
	s.await(func(done func(error)) { s.log.Refill(1, []log.Entry{last}, done) })
	testsupport.Must(t, s.log.Checkpoint(1, entry.Position{Term: 1, Index: last.Index}, raftgroup.WithHead(raftgroup.Head{}, f.groups[1].Checkpoint)))
	r := promotedRecord(f.cut[:]...)
	r.Saved, r.Cut.Needs = []entry.GroupID{1}, promotedRecord(needs[:]...).Cut.Positions
	testsupport.Must(t, errors.Join(r.Write(s.data), files.WriteAtomically(s.data.Files, "/standby/1.state", saved.Bytes())))
	if _, got := s.promoted(); !slices.Equal(got, []string{"at the cut", "transferred", "needed"}) {
		t.Errorf("BROKEN PROMISE: the queue has %q, want the messages at the cut, the transferred and the needed one", got)
	}
}
