package httpserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/backlog"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/definitions"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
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

func (f *fakeSource) HashPassword(password string) []byte { return []byte("hash of " + password) }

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
	return f.others[broker].Answer(question), nil
}

// fakeRules keeps limits, parameters and topic permissions in plain maps and slices.
type fakeRules struct {
	limits     map[topology.LimitOf]apitypes.Limits
	parameters []topology.Parameter
	topics     []topology.TopicPermission
}

func (f *fakeRules) Limits() map[topology.LimitOf]apitypes.Limits { return maps.Clone(f.limits) }
func (f *fakeRules) Parameters() []topology.Parameter             { return slices.Clone(f.parameters) }
func (f *fakeRules) TopicPermissions() []topology.TopicPermission { return slices.Clone(f.topics) }

func (f *fakeRules) PutLimits(_ context.Context, of topology.LimitOf, change map[string]*int64) error {
	if f.limits[of] == nil {
		f.limits[of] = apitypes.Limits{}
	}
	for name, most := range change {
		if delete(f.limits[of], name); most != nil {
			f.limits[of][name] = *most
		}
	}
	maps.DeleteFunc(f.limits, func(_ topology.LimitOf, l apitypes.Limits) bool { return len(l) == 0 })
	return nil
}

func (f *fakeRules) removeParameter(p topology.Parameter) bool {
	n := len(f.parameters)
	f.parameters = slices.DeleteFunc(f.parameters, func(o topology.Parameter) bool {
		return o.Vhost == p.Vhost && o.Component == p.Component && o.Name == p.Name
	})
	return len(f.parameters) < n
}

func (f *fakeRules) PutParameter(_ context.Context, p topology.Parameter) (bool, error) {
	replaced := f.removeParameter(p)
	f.parameters = append(f.parameters, p)
	return !replaced, nil
}

func (f *fakeRules) DeleteParameter(_ context.Context, p topology.Parameter) error {
	if !f.removeParameter(p) {
		return apitypes.ErrNotFound
	}
	return nil
}

func (f *fakeRules) remove(user, vhost string, exchange *string) bool {
	n := len(f.topics)
	f.topics = slices.DeleteFunc(f.topics, func(p topology.TopicPermission) bool {
		return p.User == user && p.Vhost == vhost && (exchange == nil || p.Exchange == *exchange)
	})
	return len(f.topics) < n
}

func (f *fakeRules) PutTopicPermission(_ context.Context, p topology.TopicPermission) (bool, error) {
	replaced := f.remove(p.User, p.Vhost, &p.Exchange)
	f.topics = append(f.topics, p)
	return !replaced, nil
}

func (f *fakeRules) DeleteTopicPermission(_ context.Context, user, vhost string, exchange *string) error {
	if !f.remove(user, vhost, exchange) {
		return apitypes.ErrNotFound
	}
	return nil
}

func (f *fakeSource) Browse(context.Context, string, apitypes.QueueName, backlog.Selection, int, int) ([]backlog.Message, backlog.Part, error) {
	return nil, backlog.Part{}, f.changeError
}

func (f *fakeSource) EndDelays(context.Context, string, apitypes.QueueName, bool, *apitypes.DelayedRequest) (apitypes.DelaysEnded, error) {
	return apitypes.DelaysEnded{}, f.changeError
}

func (f *fakeSource) StartMove(_ context.Context, name string, m backlog.Move) (apitypes.Move, error) {
	return apitypes.Move{Name: name}, f.change(fmt.Sprintf("start move %+v", m))
}

func (f *fakeSource) Moves(context.Context, string, bool) ([]apitypes.Move, error) { return nil, nil }

func (f *fakeSource) StopMove(_ context.Context, _, name, _ string) (apitypes.Move, error) {
	return apitypes.Move{Name: name}, f.change("stop move " + name)
}

func (f *fakeSource) MoveMessages(_ context.Context, m backlog.Move) (backlog.Moved, error) {
	return backlog.Moved{Moved: 1}, f.change(fmt.Sprintf("move %+v", m))
}

// fakeLinks holds the links that the topology plans, and those that the broker runs.
type fakeLinks struct {
	planned, running []apitypes.Link
	restarted        []string // "LINK by USER" for each restart
}

func (f *fakeLinks) PlannedLinks() []apitypes.Link  { return slices.Clone(f.planned) }
func (f *fakeLinks) RunningLinks() []apitypes.Link  { return slices.Clone(f.running) }
func (f *fakeLinks) ReportedLinks() []apitypes.Link { return slices.Clone(f.running) }

func (f *fakeLinks) RestartLink(_ context.Context, id topology.LinkID, user string, _ bool) error {
	f.restarted = append(f.restarted, id.Name+" by "+user)
	return nil
}
