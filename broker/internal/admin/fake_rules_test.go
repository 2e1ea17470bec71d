package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/mirrormq/mirrormq/internal/httpapi"
)

// Import always fails. Package definitions tests imports.
func (f *fakeSource) Import(context.Context, *Definitions, string) (httpapi.Imported, error) {
	return httpapi.Imported{}, errors.New("no definitions here")
}

func (f *fakeSource) QueueNames() (names []QueueName) {
	for _, q := range f.Queues() {
		names = append(names, QueueName{q.Vhost, q.Name})
	}
	slices.SortFunc(names, func(a, b QueueName) int { return cmp.Or(cmp.Compare(a.Vhost, b.Vhost), cmp.Compare(a.Name, b.Name)) })
	return names
}

func (f *fakeSource) Describe(names []QueueName) (queues []Queue) {
	byName := make(map[QueueName]Queue)
	for _, q := range f.Queues() {
		byName[QueueName{q.Vhost, q.Name}] = q
	}
	for _, name := range names {
		queues = append(queues, byName[name])
	}
	return queues
}

func (f *fakeSource) HashPassword(password string) []byte { return []byte(password) }

// fakeOthers holds the servers of other brokers by name. A nil server times out.
type fakeOthers struct {
	others map[string]*Server
	asked  []string // the target broker of each question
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

// fakeRules are limits, parameters and topic permissions in plain slices.
type fakeRules struct {
	limits     []Limits
	parameters []Parameter
	topics     []TopicPermission
}

func (f *fakeRules) Limits() []Limits                    { return slices.Clone(f.limits) }
func (f *fakeRules) Parameters() []Parameter             { return slices.Clone(f.parameters) }
func (f *fakeRules) TopicPermissions() []TopicPermission { return slices.Clone(f.topics) }

func (f *fakeRules) CheckParameter(Parameter) error             { return nil }
func (f *fakeRules) CheckTopicPermission(TopicPermission) error { return nil }

func (f *fakeRules) PutLimits(_ context.Context, of LimitOf, change map[string]*int64) error {
	i := slices.IndexFunc(f.limits, func(l Limits) bool { return l.Of == of })
	if i < 0 {
		i = len(f.limits)
		f.limits = append(f.limits, Limits{of, make(map[string]int64)})
	}
	for name, most := range change {
		if delete(f.limits[i].Most, name); most != nil {
			f.limits[i].Most[name] = *most
		}
	}
	f.limits = slices.DeleteFunc(f.limits, func(l Limits) bool { return len(l.Most) == 0 })
	return nil
}

func (f *fakeRules) removeParameter(p Parameter) bool {
	n := len(f.parameters)
	f.parameters = slices.DeleteFunc(f.parameters, func(o Parameter) bool { return o.Vhost == p.Vhost && o.Component == p.Component && o.Name == p.Name })
	return len(f.parameters) < n
}

func (f *fakeRules) PutParameter(_ context.Context, p Parameter) (bool, error) {
	replaced := f.removeParameter(p)
	f.parameters = append(f.parameters, p)
	return !replaced, nil
}

func (f *fakeRules) DeleteParameter(_ context.Context, p Parameter) error {
	if !f.removeParameter(p) {
		return ErrNotFound
	}
	return nil
}

func (f *fakeRules) remove(user, vhost string, exchange *string) bool {
	n := len(f.topics)
	f.topics = slices.DeleteFunc(f.topics, func(p TopicPermission) bool {
		return p.User == user && p.Vhost == vhost && (exchange == nil || p.Exchange == *exchange)
	})
	return len(f.topics) < n
}

func (f *fakeRules) PutTopicPermission(_ context.Context, p TopicPermission) (bool, error) {
	replaced := f.remove(p.User, p.Vhost, &p.Exchange)
	f.topics = append(f.topics, p)
	return !replaced, nil
}

func (f *fakeRules) DeleteTopicPermission(_ context.Context, user, vhost string, exchange *string) error {
	if !f.remove(user, vhost, exchange) {
		return ErrNotFound
	}
	return nil
}

func (f *fakeSource) Browse(_ context.Context, b Browsing) (Browsed, error) {
	f.changed = append(f.changed, fmt.Sprintf("browse %+v", b))
	return Browsed{Messages: f.browsed}, f.changeError
}

func (f *fakeSource) MoveMessages(_ context.Context, m MessageMove) (MovedMessages, error) {
	return MovedMessages{Moved: 1}, f.change(fmt.Sprintf("move %+v", m))
}
