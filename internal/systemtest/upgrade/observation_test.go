package upgrade

import (
	"cmp"
	"fmt"
	"net/url"
	"reflect"
	"slices"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// This file writes and checks the history of changes, traces and the firehose. A backup has none of them.

// year is the longest time for which a trace runs, and for which it then stays.
const year = 365 * 24 * time.Hour

// events lets a user declare and delete a queue. It records their entries in the history of changes, and
// those of the user's own creation and of a deleted vhost. REQUIRES: writer.users has run.
func (w *writer) events(life string) {
	author, name := w.manifest.user(life+"-root"), life+".journaled"
	ch := connectAs(w.t, w.channelAddress(), "/", author.Name, author.Password)
	_, err := ch.QueueDeclare(name, true, false, false, false, nil)
	must(w.t, err)
	_, err = ch.QueueDelete(name, false, false, false)
	must(w.t, err)
	api, vhost := w.http(w.running[0]), life+"-deleted"
	call(w.t, "PUT", api, "/api/vhosts/"+vhost, struct{}{}, nil)
	call(w.t, "PUT", api, "/api/queues/"+vhost+"/q", object{"durable": true}, nil)
	call(w.t, "DELETE", api, "/api/vhosts/"+vhost, nil, nil)
	for _, want := range []apitypes.Event{
		{Kind: "vhost.deleted", Name: vhost, User: "guest"},
		{Kind: "user.created", Name: author.Name, User: "guest"},
		{Kind: "queue.created", Name: name, User: author.Name},
		{Kind: "queue.deleted", Name: name, User: author.Name},
	} {
		wait.For(w.t, "the event "+want.Kind, func() bool {
			var found apitypes.Events
			call(w.t, "GET", api, "/api/events?search="+url.QueryEscape(want.Name), nil, &found)
			i := slices.IndexFunc(found.Items, func(e apitypes.Event) bool { return e.Kind == want.Kind && e.Name == want.Name && e.User == want.User })
			if i >= 0 {
				w.manifest.Events = append(w.manifest.Events, found.Items[i])
			}
			return i >= 0
		})
	}
}

// compareEvents looks for the recorded entries at every broker.
func (r *reader) compareEvents() {
	r.t.Helper()
	for _, api := range r.http {
		for _, want := range r.manifest.Events {
			var found apitypes.Events
			call(r.t, "GET", api, fmt.Sprintf("/api/events?after=%d&before=%d", want.ID-1, want.ID+1), nil, &found)
			if len(found.Items) != 1 || asText(r.t, found.Items[0]) != asText(r.t, want) {
				r.t.Errorf(systemtest.BrokenPromise+"the history of changes has %+v, want %+v", found.Items, want)
			}
		}
	}
}

// trace is a trace in the vhost /. It has recorded one publish to the queue of the same name.
type trace struct {
	Name    string                `json:"name"`
	Request apitypes.TraceRequest `json:"request"`
	Body    string                `json:"body"`
}

func (t trace) path() string { return "/api/message-traces/%2F/" + t.Name }

// check returns an error unless the broker has the trace and its story.
func (t trace) check(get func(path string, answer any)) error {
	var stored apitypes.Trace
	get(t.path(), &stored)
	if stored.TraceRequest != t.Request || stored.User != "guest" {
		return fmt.Errorf(systemtest.BrokenPromise+"the trace is %+v, want guest's request %+v", stored, t.Request)
	}
	var found apitypes.Stories
	get(t.path()+"/stories", &found)
	var got []any
	for _, story := range found.Stories {
		got = append(got, cmp.Or(story.CorrelationID, story.MessageID), story.Payload, story.Headers)
		for _, step := range story.Steps {
			got = append(got, step.Kind, step.User, step.Queues)
		}
	}
	want := []any{t.Request.MessageID, t.Body, map[string]string{"customer": "17"}, "published", "guest", []string{t.Name}}
	if !reflect.DeepEqual(got, want) {
		return fmt.Errorf(systemtest.BrokenPromise+"the trace %s tells %q, want %q", t.Name, got, want)
	}
	return nil
}

// trace leaves a running trace with the story of one message.
func (w *writer) trace(name string, filter apitypes.TraceFilter, p amqp091.Publishing) {
	seconds := int64(year.Seconds())
	t := trace{Name: name, Body: "followed", Request: apitypes.TraceRequest{
		TraceFilter: filter, Bodies: true, ForSeconds: seconds, KeepSeconds: seconds, MaxBytes: 2 << 20,
	}}
	api := w.http(w.running[0])
	w.declareApart(t.Name, nil)
	call(w.t, "PUT", api, t.path(), t.Request, nil)
	p.Headers, p.Body = amqp091.Table{"customer": "17"}, []byte(t.Body)
	publish(w.t, w.on(w.running[0], "/"), "", t.Name, p)
	wait.Until(w.t, "the trace's story", func() error {
		return t.check(func(path string, answer any) { call(w.t, "GET", api, path, nil, answer) })
	})
	w.manifest.Traces = append(w.manifest.Traces, t)
}

// traces leaves a trace by a message id, one by any id, and a vhost whose firehose is on.
func (w *writer) traces(life string) {
	order, request := life+"-order", life+"-request"
	w.trace(life+".traced", apitypes.TraceFilter{MessageID: order}, amqp091.Publishing{MessageId: order})
	w.trace(life+".traced.any", apitypes.TraceFilter{MessageID: request, AnyID: true}, amqp091.Publishing{CorrelationId: request})

	api := w.http(w.running[0])
	vhost, all := life+"-firehose", permission{".*", ".*", ".*"}
	w.set("/api/vhosts/"+vhost, object{"tracing": true})
	call(w.t, "PUT", api, "/api/permissions/"+vhost+"/guest", all, nil)
	w.manifest.user("guest").Permissions[vhost] = all
}

// compareTraces searches the traces at every broker.
func (r *reader) compareTraces() {
	r.t.Helper()
	for _, t := range r.manifest.Traces {
		if time.Since(r.manifest.Ended) > 2*year-24*time.Hour { // Traces follow the real time.
			r.t.Logf("the trace %s is too old: the brokers delete it", t.Name)
			continue
		}
		for _, api := range r.http {
			if err := t.check(func(path string, answer any) { call(r.t, "GET", api, path, nil, answer) }); err != nil {
				r.t.Error(err)
			}
		}
	}
}
