package httpserver

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/backlog"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/definitions"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/linkstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Import always fails. Imports are tested in package definitions.
func (f *fakeSource) Import(context.Context, *definitions.File, string) (apitypes.Imported, error) {
	return apitypes.Imported{}, errors.New("no definitions here")
}

func (f *fakeSource) QueueNames() (names []apitypes.QueueName) {
	for _, q := range f.Queues() {
		names = append(names, q.Key())
	}
	slices.SortFunc(names, func(a, b apitypes.QueueName) int {
		return cmp.Or(cmp.Compare(a.Vhost, b.Vhost), cmp.Compare(a.Name, b.Name))
	})
	return names
}

func (f *fakeSource) Describe(names []apitypes.QueueName) (queues []apitypes.Queue) {
	byName := make(map[apitypes.QueueName]apitypes.Queue)
	for _, q := range f.Queues() {
		byName[q.Key()] = q
	}
	for _, name := range names {
		queues = append(queues, byName[name])
	}
	return queues
}

// fakeOthers holds the servers of other brokers by name. A request to a nil server times out.
type fakeOthers struct {
	others map[string]*Server
	asked  []string // the target broker of each request
	asking sync.Mutex
}

func (f *fakeOthers) Others() []string { return slices.Sorted(maps.Keys(f.others)) }

func (f *fakeOthers) Ask(_ context.Context, broker string, question []byte) ([]byte, error) {
	f.asking.Lock()
	f.asked = append(f.asked, broker)
	f.asking.Unlock()
	if f.others[broker] == nil {
		return nil, context.DeadlineExceeded
	}
	return f.others[broker].Answer(context.Background(), question), nil
}

// fakeLinks holds the links that the topology plans, and those that the broker runs.
type fakeLinks struct {
	planned, running []apitypes.Link
	restarted        []string // "LINK by USER" for each restart
}

func (f *fakeLinks) Planned() []apitypes.Link       { return slices.Clone(f.planned) }
func (f *fakeLinks) Statuses() []apitypes.Link      { return slices.Clone(f.running) }
func (f *fakeLinks) ReportedLinks() []apitypes.Link { return slices.Clone(f.running) }

func (f *fakeLinks) Restart(_ context.Context, id linkstate.LinkID, user string, _ bool) error {
	f.restarted = append(f.restarted, id.Name+" by "+user)
	return nil
}

func (f *fakeSource) AwaitSettings(context.Context, *topology.Queue) error { return nil }

func (f *fakeSource) DryRun([]byte, func(string, []backlog.Limits) []backlog.Excess) (apitypes.DryRun, []topology.OpResult, error) {
	return apitypes.NewDryRun(), []topology.OpResult{{}}, nil
}

func (f *fakeSource) Examine(context.Context, []backlog.Limits) []backlog.Excess { return nil }

func (f *fakeSource) PlanImport(context.Context, *definitions.File, string) (apitypes.Imported, []byte, error) {
	return apitypes.Imported{}, nil, errors.New("no definitions here")
}

func (f *fakeSource) Route(string, string, string, map[string]any) ([]string, error) { return nil, nil }
