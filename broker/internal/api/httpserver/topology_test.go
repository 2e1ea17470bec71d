package httpserver

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// localTopology is a real topology without a log or other brokers.
type localTopology struct {
	lock  sync.RWMutex
	state *topology.State
	err   error // If it is set, every change fails.
	full  bool  // Add fails.
}

func (l *localTopology) View(f func(*topology.State)) {
	l.lock.RLock()
	defer l.lock.RUnlock()
	f(l.state)
}

func (l *localTopology) Add(ctx context.Context, ops []byte) ([]topology.OpResult, error) {
	if l.full {
		return nil, apitypes.Refused("full")
	}
	return l.Change(ctx, ops)
}

func (l *localTopology) Change(_ context.Context, ops []byte) ([]topology.OpResult, error) {
	l.lock.Lock()
	defer l.lock.Unlock()
	if l.err != nil {
		return nil, l.err
	}
	var fx topology.Effects
	index := l.state.Applied() + 1
	if err := l.state.Apply(index, topology.AppendSubmission(topology.AppendBatch(nil, 1), 1, index, ops), &fx); err != nil {
		return nil, err
	}
	return fx.Results[0].Ops, nil
}

func (l *localTopology) DeleteVhost(ctx context.Context, name string) error {
	results, err := l.Change(ctx, topology.AppendDeleteVhost(nil, name))
	if err == nil && results[0].Code == topology.Missing {
		return apitypes.ErrNotFound
	}
	return err
}

// must applies an op that a test needs.
func (l *localTopology) must(op []byte) {
	if results, err := l.Change(context.Background(), op); err != nil || results[0].Code != topology.OK {
		panic(fmt.Sprint("the topology refused an op: ", results, err))
	}
}

// addUser stores a user with one tag. The user may enter the given vhosts, but use nothing in them.
func (l *localTopology) addUser(name, tag string, vhosts ...string) {
	l.must(topology.AppendPutUser(nil, users.User{Name: name, Tags: []string{tag}}))
	for _, vhost := range vhosts {
		l.must(topology.AppendPutPermission(nil, users.Permission{User: name, Vhost: vhost}))
	}
}

func TestTheTopologysRefusalsBecomeStatuses(t *testing.T) {
	f := newFake()
	const all = `{"configure":".*","write":".*","read":".*"}`
	play(t, newServer(f), "guest", []exchange{
		{"PUT", "permissions/%2f/admin", all, 201, ""},
		{"PUT", "permissions/%2f/nobody", all, 400, "vhost_or_user_not_found"},
		{"PUT", "permissions/nowhere/admin", all, 400, "vhost_or_user_not_found"},
		{"PUT", "users/admin", `{"tags":""}`, 204, ""},
		{"PUT", "users/guest", `{"tags":""}`, 409, "last administrator"},
		{"DELETE", "users/admin", "", 204, ""},
		{"DELETE", "users/guest", "", 409, "last administrator"},
		{"DELETE", "vhosts/other", "", 204, ""},
	})
}

func TestAFullTopologyRefusesOnlyNewObjects(t *testing.T) {
	for _, e := range []exchange{
		{"PUT", "users/u", `{"tags":""}`, 201, ""},
		{"PUT", "vhosts/v", "", 201, ""},
		{"POST", "vhosts/other/deletion/protection", "", 204, ""},
		{"PUT", "permissions/other/admin", `{"configure":"","write":"","read":""}`, 201, ""},
		{"PUT", "topic-permissions/other/admin/x", `{"write":"","read":""}`, 201, ""},
		{"PUT", "policies/other/p", `{"pattern":"q","definition":{"max-length":5}}`, 201, ""},
		{"PUT", "global-parameters/p", `{"value":1}`, 201, ""},
	} {
		f := newFake()
		s := newServer(f)
		for i, want := range []exchange{{e.method, e.path, e.body, 409, "full"}, e, {e.method, e.path, e.body, 204, ""}} {
			f.full = i != 1
			play(t, s, "guest", []exchange{want})
		}
	}
}
