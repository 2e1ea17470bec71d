package backups

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/backupfile"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// A backup may have more messages for a queue than the queue's limit, because unacked and delayed messages didn't count
// towards that limit. The queue held them all, so an empty queue with the same limit takes them all back. Any other
// queue takes only the messages that fit, and the restore then stops.

// room describes the limits of a queue that may not take all of its messages.
type room struct {
	of       *topology.Queue // the record in the backup
	settings queue.Settings  // in this cluster, with the backup's policies
	held     uint64          // the number of messages that the queue has before the restore
}

// explain says that some of the backup's messages for the queue don't fit.
func (r *room) explain(excess, all uint64) string {
	text := fmt.Sprintf("queue %q in vhost %q has %s here", r.of.Name, r.of.Vhost, queueargs.DescribeLimits(r.settings))
	if r.held > 0 {
		text += ", holds " + base.Plural(r.held, "message")
	}
	return fmt.Sprintf("%s, and has no room for %d of the backup's %s", text, excess, base.Plural(all, "message"))
}

const roomAdvice = "raise that limit or empty the queue, and restore again; the backup still has all messages"

// findRooms lists the limited queues that have messages, or whose limits will be tighter than in the backup.
// REQUIRES: findMessages has run.
func (p *plan) findRooms(r *backupfile.Reader, wanted, now *topology.State) error {
	p.rooms = make(map[entry.QueueID]*room)
	for _, v := range wanted.Vhosts() {
		policies := slices.DeleteFunc(slices.Concat(now.Policies(), p.policies), func(one policies.Policy) bool { return one.Vhost != v.Name })
		attach, err := topology.Preview(policies)
		if err != nil {
			return err
		}
		for _, q := range wanted.Queues(v.Name) {
			after := q.WithOverrides(p.overridesAfter(q))
			attach(&after)
			one := &room{of: q, settings: queueargs.Settings(&after), held: p.held[q.ID]}
			if err := checkLevel(one, r, now); err != nil {
				return err
			}
			before := queueargs.Settings(r.Topology.QueueByID(q.ID))
			if one.held > 0 {
				before = queue.Settings{}
			}
			if isTighter(&one.settings, &before) {
				p.rooms[q.ID] = one
			}
		}
	}
	return p.checkOnlyQueue(r)
}

// isTighter reports whether a queue with the settings s has a limit that is lower than before, or new.
func isTighter(s, before *queue.Settings) bool {
	if stream := s.Stream; stream.Enabled() {
		return stream.MaxBytes < before.Stream.MaxBytes || (stream.MaxAge > 0 && (before.Stream.MaxAge == 0 || stream.MaxAge < before.Stream.MaxAge))
	}
	return (s.LimitsLength && (!before.LimitsLength || s.MaxLength < before.MaxLength)) ||
		(s.LimitsBytes && (!before.LimitsBytes || s.MaxBytes < before.MaxBytes))
}

// checkLevel refuses a queue that would drop restored messages, because the cluster doesn't know queue.LimitRule yet.
func checkLevel(one *room, r *backupfile.Reader, now *topology.State) error {
	if now.FormatLevel() >= topology.LimitRuleLevel || r.Head.Messages == 0 || !one.settings.DropsHead() {
		return nil
	}
	return apitypes.Refused("nothing was changed, since queue %q in vhost %q has %s, and could drop messages below format level %d: %s",
		one.of.Name, one.of.Vhost, queueargs.DescribeLimits(one.settings), topology.LimitRuleLevel, topology.LevelAdvice)
}

// checkOnlyQueue refuses a backup of one queue whose messages are too many. The backup's head has only the total of all
// messages, so any other lack of room shows only during the restore.
func (p *plan) checkOnlyQueue(r *backupfile.Reader) error {
	queues := r.Topology.Registry().All()
	if len(queues) != 1 {
		return nil
	}
	one, all := p.rooms[queues[0].ID], r.Head.Messages
	if one == nil || !one.settings.LimitsLength {
		return nil
	}
	if free := one.settings.MaxLength - min(one.held, one.settings.MaxLength); all > free {
		return apitypes.Refused("nothing was changed, since %s: %s", one.explain(all-free, all), roomAdvice)
	}
	return nil
}

// ruleFor returns the rule for the messages of the queue with the given id in the backup.
func (e *enqueuer) ruleFor(id entry.QueueID) queue.LimitRule {
	switch {
	case e.Metadata.FormatLevel() < topology.LimitRuleLevel: // See checkLevel.
		return queue.OverflowAsSet
	case e.plan.rooms[id] != nil:
		return queue.RefuseIfFull
	}
	return queue.ExceedIfFull
}

// lackOfRoom returns the error of a restore that a full queue has stopped. REQUIRES: all ops have their results.
func (e *enqueuer) lackOfRoom() error {
	for _, one := range base.Sorted(maps.Values(e.plan.rooms), func(a, b *room) int { return compareNames(a.of, b.of) }) {
		if to := e.targets[one.of.ID]; to.isFull {
			e.plan.conflict("%s", one.explain(to.messages-to.stored, to.messages))
		}
	}
	return Conflict{errors.New(e.plan.listConflicts() + ": " + roomAdvice)}
}

// checkRetention returns an error if a stream keeps fewer messages here than in the backup, and has therefore removed
// some. The stream was empty, so it has lost nothing that the backup doesn't have.
func (e *enqueuer) checkRetention(id entry.QueueID, retained uint64) error {
	one, to := e.plan.rooms[id], e.targets[id]
	if one == nil || retained >= to.messages {
		return nil
	}
	return Conflict{fmt.Errorf("stream %q in vhost %q has a lower max-length-bytes or max-age here, and would remove %d of the backup's %s: "+
		"change or delete its policy, and restore again", to.Name, to.Vhost, to.messages-retained, base.Plural(to.messages, "message"))}
}
