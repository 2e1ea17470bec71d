package operations

import (
	"context"
	"errors"
	"fmt"

	"github.com/mirrormq/mirrormq/broker/internal/group/raftgroup"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// errLastAdministrator is returned for a change that would leave no administrator who could undo
// the change.
var errLastAdministrator = errors.New("this is the last administrator with a password: add another one first")

func (s *Source) Users() (users []topology.User) {
	s.topology(func(state *topology.State) {
		for _, u := range state.Users() {
			users = append(users, *u)
		}
	})
	return users
}

func (s *Source) User(name string) (found topology.User, ok bool) {
	s.topology(func(state *topology.State) {
		if u := state.User(name); u != nil {
			found, ok = *u, true
		}
	})
	return found, ok
}

func (s *Source) MayEnter(user, vhost string) (may bool) {
	s.topology(func(state *topology.State) { may = state.CheckVhost(user, vhost) == nil })
	return may
}

func (s *Source) Permissions() []topology.Permission { return read(s, (*topology.State).Permissions) }

func (s *Source) Vhosts() []topology.Vhost { return read(s, (*topology.State).Vhosts) }

// propose submits ops to the topology, and returns the error of the first op. The argument "creates"
// must be true if the ops create an object, so that the topology's size limit applies. If the leader
// changes, the ops may be applied although their result is lost. In that case the optional callback
// derives the result from the topology's state.
func (s *Source) propose(ctx context.Context, creates bool, ops []byte, found func(*topology.State) topology.OpResult) error {
	if err := s.notServing(); err != nil {
		raftgroup.GiveOps(ops)
		return err
	}
	ctx, cancel := s.Life.CallContext(ctx)
	defer cancel()
	submit := s.Metadata.Change
	if creates {
		submit = s.Metadata.Add
	}
	results, err := submit(ctx, ops)
	var full *amqp.Error
	if errors.As(err, &full) {
		return fmt.Errorf("%w: %s", apitypes.ErrRefused, full.Text)
	}
	if err != nil {
		if ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		return fmt.Errorf("no majority of the brokers has stored the change yet, and it may take effect later: %w", err)
	}
	return s.failure(results, found)
}

// failure returns why the first op failed, or nil.
func (s *Source) failure(results []topology.OpResult, found func(*topology.State) topology.OpResult) error {
	var r topology.OpResult
	switch {
	case len(results) > 0:
		r = results[0]
	case found != nil:
		s.topology(func(state *topology.State) { r = found(state) })
	}
	switch r.Code {
	case topology.Missing, topology.NoUser, topology.NoVhost:
		return apitypes.ErrNotFound
	case topology.Refused:
		return fmt.Errorf("%w: %w", apitypes.ErrRefused, errLastAdministrator)
	case topology.Invalid:
		return fmt.Errorf("%w: %q: names have up to 255 bytes, and a password hash must be a salt followed by a hash of its algorithm", apitypes.ErrInvalid, r.Name)
	default:
		return nil
	}
}

func (s *Source) PutUser(ctx context.Context, u topology.User) (created bool, err error) {
	if problem := topology.CheckUserName(u.Name); problem != "" {
		return false, fmt.Errorf("%w: %s", apitypes.ErrInvalid, problem)
	}
	_, exists := s.User(u.Name)
	err = s.propose(ctx, !exists, topology.AppendPutUser(raftgroup.TakeOps(), u), foundUser(&u))
	return !exists, err
}

func (s *Source) HashPassword(password string) []byte { return metadata.HashPassword(password) }

func (s *Source) DeleteUser(ctx context.Context, name string) error {
	return s.propose(ctx, false, topology.AppendDeleteUser(raftgroup.TakeOps(), name), foundDeleted(name))
}

// foundUser derives the lost result of an op that adds or changes a user. If the op tried to demote
// the user, but the user is still an administrator, then the op was refused because that user was
// the last administrator.
func foundUser(made *topology.User) func(*topology.State) topology.OpResult {
	return func(state *topology.State) (r topology.OpResult) {
		if u := state.User(made.Name); u != nil && u.Manages() && !made.Manages() {
			r.Code = topology.Refused
		}
		return r
	}
}

// foundDeleted derives the lost result of an op that deletes a user.
func foundDeleted(name string) func(*topology.State) topology.OpResult {
	return func(state *topology.State) (r topology.OpResult) {
		if state.User(name) != nil {
			r.Code = topology.Refused
		}
		return r
	}
}

// foundPermission derives the lost result of an op that sets a permission.
func foundPermission(user, vhost string) func(*topology.State) topology.OpResult {
	return func(state *topology.State) (r topology.OpResult) {
		if _, there := state.Vhost(vhost); !there {
			r.Code = topology.NoVhost
		} else if state.User(user) == nil {
			r.Code = topology.NoUser
		}
		return r
	}
}

func (s *Source) PutPermission(ctx context.Context, p topology.Permission) (created bool, err error) {
	if problem := topology.CheckPermission(&p); problem != "" {
		return false, fmt.Errorf("%w: %s", apitypes.ErrInvalid, problem)
	}
	exists := s.MayEnter(p.User, p.Vhost)
	err = s.propose(ctx, !exists, topology.AppendPutPermission(raftgroup.TakeOps(), p), foundPermission(p.User, p.Vhost))
	return !exists, err
}

func (s *Source) DeletePermission(ctx context.Context, user, vhost string) error {
	return s.propose(ctx, false, topology.AppendDeletePermission(raftgroup.TakeOps(), user, vhost), nil)
}

func (s *Source) PutVhost(ctx context.Context, v topology.Vhost, creator string) (created bool, err error) {
	exists := false
	s.topology(func(state *topology.State) { _, exists = state.Vhost(v.Name) })
	ops := topology.AppendPutVhost(raftgroup.TakeOps(), v)
	if !exists && creator != "" {
		ops = topology.AppendPutPermission(ops, topology.Permission{User: creator, Vhost: v.Name, Configure: ".*", Write: ".*", Read: ".*"})
	}
	err = s.propose(ctx, !exists, ops, nil)
	return !exists, err
}

func (s *Source) DeleteVhost(ctx context.Context, name string) error {
	return s.propose(ctx, false, topology.AppendDeleteVhost(raftgroup.TakeOps(), name), nil)
}
