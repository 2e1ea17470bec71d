package backups

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/backupfile"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/objects"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// plan lists the objects that a restore must create, and the conflicts that prevent it.
type plan struct {
	vhosts      []topology.Vhost
	policies    []policies.Policy
	exchanges   []*topology.Exchange
	queues      []*topology.Queue
	bindings    []topology.Binding
	users       []users.User
	permissions []users.Permission
	rules       rules
	mqtt        map[string]backupfile.MQTTState // by vhost
	limits      mqttstate.Limits                // see limitsFor
	guest       guestFate
	jumps       bool // the format level lets the streams' offsets jump
	// plan.existing maps the queues of the backup to their counterparts in the cluster.
	existing map[*topology.Queue]*topology.Queue
	kept     int
	// These maps have the queues' ids in the backup as keys.
	held  map[entry.QueueID]uint64 // the number of messages in each existing queue that is not a stream
	rooms map[entry.QueueID]*room
	// conflicts describes the objects that differ from the backup, or that this cluster can't take.
	conflicts []string
	// hasMessages says that a conflict is a queue with messages, which the option Append permits.
	hasMessages bool
}

// maxConflicts bounds the conflicts listed in an error.
const maxConflicts = 20

func (p *plan) err() error {
	if len(p.conflicts) == 0 {
		return nil
	}
	advice := ""
	if p.hasMessages {
		advice = ". To add the backup's messages to those of a queue, restore with --append"
	}
	return apitypes.Refused("nothing was changed, since the backup conflicts with this cluster: %s%s", p.listConflicts(), advice)
}

func (p *plan) listConflicts() string {
	text := strings.Join(p.conflicts[:min(len(p.conflicts), maxConflicts)], "; ")
	if more := len(p.conflicts) - maxConflicts; more > 0 {
		text += fmt.Sprintf("; and %d more", more)
	}
	return text
}

func (p *plan) conflict(format string, args ...any) {
	p.conflicts = append(p.conflicts, fmt.Sprintf(format, args...))
}

// check records the difference between an existing object and the backup as a conflict. If there is
// no difference, it counts the object as kept.
func (p *plan) check(difference *amqp.Error) {
	if difference != nil {
		p.conflict("%s", difference.Text)
		return
	}
	p.kept++
}

// compare builds a plan by comparing the backup with the current topology. The argument "by" names
// the user that runs the restore.
func compare(wanted, now *topology.State, by string) *plan {
	p := &plan{existing: make(map[*topology.Queue]*topology.Queue)}
	for _, v := range wanted.Vhosts() {
		p.compareVhost(wanted, now, v)
	}
	for _, q := range wanted.Registry().All() {
		existing := now.RegisteredQueue(q.Vhost, q.Name)
		p.compareOverrides(q, existing, now)
		if existing == nil {
			p.queues = append(p.queues, q)
			continue
		}
		if existing.IsHistory() { // An exchange that exists keeps its own history.
			continue
		}
		p.check(topology.CheckQueueEquivalent(existing, q))
		if existing.InMemory() {
			p.conflicts = append(p.conflicts, fmt.Sprintf("queue %q in vhost %q exists in the memory of one broker", q.Name, q.Vhost))
		}
		p.existing[q] = existing
	}
	p.policies = missing(p, wanted.Policies(), now.Policies(), func(one policies.Policy) string {
		if slices.ContainsFunc(now.Policies(), one.SameAs) {
			return ""
		}
		return fmt.Sprintf("policy %q in vhost %q has a different definition", one.Name, one.Vhost)
	})
	for _, one := range p.policies {
		if one.Definition["ack-quorum"] != nil && now.FormatLevel() < topology.QuorumPolicyLevel {
			p.conflict("policy %q in vhost %q: %s", one.Name, one.Vhost, topology.CheckQuorumSetting(now, one.Definition))
		}
	}
	p.compareUsers(wanted, now, by)
	p.compareRules(wanted, now, by)
	p.findFull(now)
	return p
}

// missing returns the objects of the backup that don't exist now. If an object exists but differs,
// the callback describes the difference, and a non-empty description is recorded as a conflict. All
// other existing objects count as kept.
func missing[T objects.Keyed](p *plan, wanted, now []T, conflict func(T) string) (list []T) {
	index := objects.ByKey(now)
	for _, one := range wanted {
		switch existing, exists := index[one.Key()]; {
		case !exists:
			list = append(list, one)
		case reflect.DeepEqual(existing, one) || conflict(one) == "":
			p.kept++
		default:
			p.conflicts = append(p.conflicts, conflict(one))
		}
	}
	return list
}

func (p *plan) compareVhost(wanted, now *topology.State, v topology.Vhost) {
	existing, there := now.Vhost(v.Name)
	same := existing.Description == v.Description && existing.DefaultQueueType == v.DefaultQueueType && slices.Equal(existing.Tags, v.Tags)
	inUse := len(now.Queues(v.Name)) > 0 || slices.ContainsFunc(now.Exchanges(v.Name), func(x *topology.Exchange) bool {
		return !x.Predeclared && x.Name != topology.EventExchange
	})
	switch {
	case !there, !same && !inUse: // An unused vhost, such as a new cluster's default, may be overwritten.
		p.vhosts = append(p.vhosts, v)
	case existing.DefaultQueueType != v.DefaultQueueType:
		p.conflict("vhost %q has a different default queue type", v.Name)
	default:
		p.kept++
	}
	for _, x := range wanted.Exchanges(v.Name) {
		existing := now.Exchange(v.Name, x.Name)
		switch {
		case x.Predeclared:
		case existing == nil:
			p.exchanges = append(p.exchanges, x)
		default:
			p.check(topology.CheckExchangeEquivalent(existing, x))
		}
	}
	for _, b := range wanted.Bindings(v.Name) {
		if now.HasBinding(&b) {
			p.kept++
		} else {
			p.bindings = append(p.bindings, b)
		}
	}
}

// compareUsers plans users and permissions. It leaves the user that runs the restore unchanged,
// because a new cluster already has that user with a different password hash. An unmodified default
// guest is replaced by the backup's guest, if there is one.
func (p *plan) compareUsers(wanted, now *topology.State, by string) {
	same := func(a, b *users.User) bool { return a.SameHash(b) && slices.Equal(a.Tags, b.Tags) }
	unmodified := hasDefaultGuest(now)
	replaced := make(map[string]bool)
	for _, u := range wanted.Users().All() {
		existing := now.Users().Named(u.Name)
		switch {
		case existing == nil, u.Name == users.Guest && unmodified && !same(existing, u):
			replaced[u.Name] = true
			p.users = append(p.users, *u)
		case same(existing, u), u.Name == by:
			p.kept++
		default:
			p.conflict("user %q has a different password or different tags", u.Name)
		}
	}
	// First create the users that can manage users. The restore may take away guest's right to manage
	// users, and that change is refused while no other user has the right.
	base.SortStable(p.users, users.ManagersFirst)
	staying := slices.DeleteFunc(now.Users().Permissions(), func(one users.Permission) bool { return replaced[one.User] })
	p.permissions = missing(p, wanted.Users().Permissions(), staying, func(one users.Permission) string {
		if one.User == by {
			return ""
		}
		return fmt.Sprintf("user %q has different permissions in vhost %q", one.User, one.Vhost)
	})
}

// concurrency is how many queues are declared or counted concurrently.
const concurrency = 32

// eachConcurrently calls f for each element of list, with a bounded number of calls in parallel.
// It returns the first error.
func eachConcurrently[T any](ctx context.Context, list []T, f func(context.Context, T) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	work := make(chan T)
	var working sync.WaitGroup
	for range min(concurrency, len(list)) {
		working.Go(func() {
			for one := range work {
				if err := f(ctx, one); err != nil {
					cancel(err)
				}
			}
		})
	}
	for _, one := range list {
		if ctx.Err() != nil {
			break
		}
		work <- one
	}
	close(work)
	working.Wait()
	return context.Cause(ctx)
}

func compareNames(a, b *topology.Queue) int {
	return strings.Compare(a.Vhost+"\x00"+a.Name, b.Vhost+"\x00"+b.Name)
}

// findMessages counts the messages of the existing queues. Unless mayAppend is set, a queue with messages is a conflict.
func (s *Store) findMessages(ctx context.Context, p *plan, mayAppend bool) error {
	var mu sync.Mutex
	there := base.Sorted(maps.Values(p.existing), compareNames)
	found := make(map[*topology.Queue]uint64)
	err := eachConcurrently(ctx, there, func(ctx context.Context, q *topology.Queue) error {
		ctx, cancel := s.CallContext(ctx)
		defer cancel()
		n, err := s.Metadata.Contents.MessageCount(ctx, q)
		if err != nil {
			return fmt.Errorf("queue %q in vhost %q: %w", q.Name, q.Vhost, err)
		}
		mu.Lock()
		defer mu.Unlock()
		found[q] = n
		return nil
	})
	p.held = make(map[entry.QueueID]uint64)
	for of, q := range p.existing {
		if !q.IsStream() {
			p.held[of.ID] = found[q]
		}
	}
	for _, q := range there {
		if n := found[q]; n > 0 && !q.IsStream() && !mayAppend {
			p.conflict("queue %q in vhost %q has %s", q.Name, q.Vhost, base.Plural(n, "message"))
			p.hasMessages = true
		}
	}
	return err
}
