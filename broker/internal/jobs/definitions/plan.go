package definitions

import (
	"errors"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/objects"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// plan lists the changes that an import must make.
type plan struct {
	now           *topology.State
	options       Options
	highestQuorum int

	vhosts      map[string]topology.Vhost // all vhosts after the import, by name
	users       map[string]*users.User
	newVhosts   []topology.Vhost
	created     []string // names of the newVhosts that don't exist yet
	newUsers    []users.User
	exchanges   []*topology.Exchange
	queues      []*topology.Queue
	overrides   []overriding
	bindings    []topology.Binding
	policies    []policies.Policy
	permissions []users.Permission
	rules       rules

	named struct { // planned objects, by vhost and name
		queues    map[key]*topology.Queue
		exchanges map[key]*topology.Exchange
	}
	// previews attaches policies to the queues of each vhost whose policies the import changes. It is nil until needed.
	previews          map[string]func(*topology.Queue)
	defaults          *topology.State // a fresh topology, to look up defaults
	made, kept        int
	skipped, warnings []string
	leftOut           []apitypes.LeftOut
	reading           apitypes.Reading
}

// key is a vhost and a name in it.
type key struct{ vhost, name string }

// newPlan compares the definitions with the current topology. Its error names the first invalid
// object.
func newPlan(now *topology.State, d *File, o Options, highestQuorum int) (*plan, error) {
	p := &plan{now: now, options: o, highestQuorum: highestQuorum, defaults: topology.New(), vhosts: make(map[string]topology.Vhost), users: make(map[string]*users.User)}
	p.leftOut, p.reading = slices.Clone(d.LeftOut), d.Reading
	p.named.queues, p.named.exchanges = make(map[key]*topology.Queue), make(map[key]*topology.Exchange)
	for _, v := range now.Vhosts() {
		p.vhosts[v.Name] = v
	}
	for _, u := range now.Users().All() {
		p.users[u.Name] = u
	}
	defer func() { p.now = nil }() // The state is valid only under the caller's lock.
	for _, step := range []func(*File) error{
		p.planVhosts, p.planUsers, p.planPermissions, p.planPolicies, p.planExchanges, p.planQueues, p.planBindings, p.planRules, p.checkRoom,
		p.warnOfDelayedDeadLetters,
	} {
		if err := step(d); err != nil {
			return nil, err
		}
	}
	return p, nil
}

// each calls fn for every object of a section. It stops at fn's first error, and keeps that error's kind.
// With Options.SkipInvalid, it leaves that object out instead.
func each[T any](p *plan, section []Defined[T], fn func(T, Position) error) error {
	for _, one := range section {
		switch err := fn(one.Is, one.At); {
		case err == nil:
		case p.options.SkipInvalid:
			p.leftOut = append(p.leftOut, one.At.LeftOut("", err.Error()))
		default:
			return apitypes.Invalid("%s: %w", one.At, err)
		}
	}
	return nil
}

// inVhost returns an error if the object's vhost is unknown.
func (p *plan) inVhost(at Position) error {
	if _, there := p.vhosts[at.Vhost]; !there {
		return apitypes.WithKind(amqp.KindNoVhost, errors.New("no_such_vhost: "+at.Vhost))
	}
	return nil
}

// keep counts an object as unchanged if the argument is true, and otherwise as created or changed.
// It returns the argument.
func (p *plan) keep(same bool) bool {
	if same {
		p.kept++
	} else {
		p.made++
	}
	return same
}

func (p *plan) skip(at Position, why string) {
	if p.options.SkipInvalid {
		p.leftOut = append(p.leftOut, at.LeftOut("", why))
		return
	}
	p.skipped = append(p.skipped, at.String()+": "+why)
}

func (p *plan) result() apitypes.Imported {
	return apitypes.Imported{Made: p.made, Kept: p.kept, Passed: notNil(p.skipped), Warnings: notNil(p.warnings), LeftOut: p.leftOut, Reading: p.reading}
}

func (p *plan) planVhosts(d *File) error {
	return each(p, d.Vhosts, func(v Vhost, at Position) error {
		wanted := v.Vhost
		existing, there := p.vhosts[v.Name]
		if v.KeepsType {
			wanted.DefaultQueueType = existing.DefaultQueueType
		}
		if wanted.Description == "" {
			wanted.Description = existing.Description
		}
		if len(wanted.Tags) == 0 {
			wanted.Tags = existing.Tags
		}
		if problem := topology.CheckVhost(&wanted); problem != "" {
			return errors.New(problem)
		}
		p.warnOfPlaceholder(at)
		sameType := wanted.QueueType(p.options.queueType) == existing.QueueType(p.options.queueType)
		if p.keep(there && wanted.Description == existing.Description && sameType && slices.Equal(wanted.Tags, existing.Tags)) {
			return nil
		}
		if !there {
			p.created = append(p.created, v.Name)
		}
		p.vhosts[v.Name] = wanted
		p.newVhosts = append(p.newVhosts, wanted)
		return nil
	})
}

func (p *plan) planPolicies(d *File) error {
	there := objects.ByKey(p.now.Policies())
	return each(p, d.Policies, func(wanted policies.Policy, at Position) error {
		if err := p.inVhost(at); err != nil {
			return err
		}
		if problem := policies.Check(&wanted); problem != "" {
			return errors.New("Validation failed: " + problem + when(p.options.SkipInvalid, d.successorsOf(&wanted)))
		}
		if problem := objects.CheckName(wanted.Name); problem != "" {
			return errors.New(problem)
		}
		if p.keep(there[wanted.Key()].SameAs(wanted)) {
			return nil
		}
		if problem := topology.CheckQuorumSetting(p.now, wanted.Definition); problem != "" {
			return errors.New(problem)
		}
		wanted.Revise()
		there[wanted.Key()] = wanted // If the file has the same policy twice, the last one wins.
		if without := wanted.WithoutEffect(); without != "" {
			p.warnings = append(p.warnings, at.String()+": "+without)
		}
		p.policies = append(p.policies, wanted)
		return nil
	})
}

// ops encodes all changes to the topology as one submission.
func (p *plan) ops() ([]byte, error) {
	b, err := topology.AppendFence(raftgroup.TakeOps(), p.options.Fence), error(nil)
	add := func(ops []byte, failed error) {
		b = ops
		if err == nil {
			err = failed
		}
	}
	for _, v := range p.newVhosts {
		b = topology.AppendPutVhost(b, v)
	}
	for _, vhost := range p.created {
		if p.options.By != "" {
			b = topology.AppendPutPermission(b, users.Permission{User: p.options.By, Vhost: vhost, Configure: ".*", Write: ".*", Read: ".*"})
		}
	}
	for i := range p.policies { // Policies come first, so that they apply to new queues from the start.
		add(topology.AppendPutPolicy(b, &p.policies[i]))
	}
	b = p.rules.appendLifted(b)
	for _, x := range p.exchanges {
		add(topology.AppendDeclareExchange(b, x))
	}
	for _, q := range p.queues {
		add(topology.AppendDeclareQueue(b, q))
	}
	for _, o := range p.overrides {
		add(topology.AppendChangeOverrides(b, o.queue.ID, o.change))
	}
	for i := range p.bindings {
		add(topology.AppendBind(b, &p.bindings[i]))
	}
	for _, u := range p.newUsers {
		b = topology.AppendPutUser(b, u)
	}
	for _, permission := range p.permissions {
		b = topology.AppendPutPermission(b, permission)
	}
	b = p.rules.append(b)
	if p.options.Hash != "" {
		b = topology.AppendNoteDefinitions(b, p.options.Hash)
	}
	if err != nil {
		raftgroup.GiveOps(b)
		return nil, apitypes.Invalid("%w", err)
	}
	return b, nil
}

// size estimates the memory that the new objects need.
func (p *plan) size() topology.Growth { return topology.NewSize(p.queues, p.exchanges, p.bindings) }

func (p *plan) isEmpty() bool { return p.made == 0 && p.options.Hash == "" }

// checkRoom refuses an import that would exceed a vhost's queue limit. It makes an exception if the
// imported file itself sets that limit. In the cluster that exported the file, the queues may have
// existed before the limit was set.
func (p *plan) checkRoom(*File) error {
	for vhost, would := range base.InKeyOrder(p.now.QueueCountsWith(p.queues)) {
		of := topology.LimitOf{Name: vhost}
		limits := p.now.Limits().Of(of)
		most, limited := limits.Of(topology.MaxQueues)
		if !limited {
			continue
		}
		if !p.rules.sets(of, topology.MaxQueues) && would > most {
			err := apitypes.Invalid("vhost '%s' may have %d queues, and would have %d", vhost, most, would)
			return apitypes.WithKind(amqp.KindLimitReached, err)
		}
		p.rules.lift(of, limits)
	}
	return nil
}
