package tracing

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/traces"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

const (
	// A trace has three settings: how long it records (For) and how long it keeps its steps (Keep), both in seconds,
	// and the size of its stream in bytes.
	day                                 = 24 * 3600
	defaultFor, defaultKeep, maxSeconds = 3600, 2 * day, 365 * day
	minBytes, defaultBytes, maxBytes    = 1 << 20, 1 << 30, 4 << 30
	// segments is the number of segments in a full stream. Retention removes one segment at a time.
	segments = 16
	// maxRunning bounds the running traces of the whole cluster, because each needs memory. maxPerVhost bounds the
	// traces of one vhost, including the ended ones.
	maxRunning, maxPerVhost = 16, 32
	// maxText bounds a trace's name, each text in its filter, and a recorded header value, in bytes.
	maxText = 255
)

// definition describes a trace. The topology holds it as the value of a parameter, so it is a stored format: its fields
// must keep their JSON names.
type definition struct {
	apitypes.Trace
	Stream string `json:"stream"` // the name of the hidden stream that holds the steps
	// Absent lists the brokers that were unreachable when the trace ended. Their last steps may be missing.
	Absent   []string `json:"absent,omitempty"`
	Shortage shortage `json:"shortage,omitzero"` // the latest pause for lack of disk space

	stored parameters.Parameter // the parameter as it was read, for a compare-and-set
}

// definitions returns all traces, newest first.
func definitions(state *topology.State) (list []definition) {
	for _, p := range state.Parameters().Traces() {
		d := definition{stored: p}
		if json.Unmarshal([]byte(p.Value), &d) != nil {
			continue // Not a trace: older releases let users store parameters of any component.
		}
		d.Vhost, d.Name = p.Vhost, p.Name
		d.Paused = d.Running && d.Shortage.lasts()
		if strings.HasPrefix(d.Stream, traces.StreamPrefix) && check(d.Name, d.TraceRequest) == nil {
			list = append(list, d)
		}
	}
	base.Sort(list, func(a, b definition) int {
		return cmp.Or(b.Started.Compare(a.Started), cmp.Compare(a.Stream, b.Stream))
	})
	return list
}

func (d *definition) value() string {
	text, _ := json.Marshal(d) // These types can always be encoded.
	return string(text)
}

// queue returns the declaration of the trace's stream.
func (d *definition) queue() topology.Queue {
	// The stream's limit is one segment below MaxBytes, because retention removes only whole segments.
	segment := d.MaxBytes / segments
	return topology.Queue{Vhost: d.Vhost, Name: d.Stream, Durable: true, Type: "stream", Arguments: amqp.Table{
		"x-queue-type": "stream", "x-max-age": fmt.Sprint(d.KeepSeconds, "s"),
		"x-max-length-bytes": d.MaxBytes - segment, "x-stream-max-segment-size-bytes": segment,
	}}
}

func seconds(n int64) time.Duration { return time.Duration(n) * time.Second }

func check(name string, r apitypes.TraceRequest) error {
	switch {
	case len(name) > maxText || !utf8.ValidString(name):
		return apitypes.Invalid("the name of a trace is a text of up to %d bytes", maxText)
	case min(r.ForSeconds, r.KeepSeconds) < 1 || max(r.ForSeconds, r.KeepSeconds) > maxSeconds:
		return apitypes.Invalid("a trace records for 1 second to %d days, and keeps its steps within the same bounds", maxSeconds/day)
	case r.MaxBytes < minBytes || r.MaxBytes > maxBytes:
		return apitypes.Invalid("the size of a trace is %d MiB to %d GiB", minBytes>>20, int64(maxBytes>>30))
	}
	return checkFilter(r.TraceFilter)
}

func checkFilter(f apitypes.TraceFilter) error {
	switch {
	case max(len(f.MessageID), len(f.Header), len(f.Value), len(f.RoutingKey)) > maxText:
		return apitypes.Invalid("an id, a header, its value and a routing key have up to %d bytes each", maxText)
	case f.Value != "" && f.Header == "":
		return apitypes.Invalid("a value needs the name of its header")
	}
	return nil
}

func (s *Service) all() (list []definition) {
	s.Metadata.View(func(state *topology.State) { list = definitions(state) })
	return list
}

// List returns all traces, newest first.
func (s *Service) List() (list []apitypes.Trace) {
	for _, d := range s.all() {
		list = append(list, d.Trace)
	}
	return list
}

func (s *Service) find(vhost, name string) (definition, error) {
	for _, d := range s.all() {
		if d.Vhost == vhost && d.Name == name {
			return d, nil
		}
	}
	return definition{}, apitypes.NotFound("there is no trace '%s' in vhost '%s'", name, vhost)
}

// Get returns a trace, or apitypes.ErrNotFound.
func (s *Service) Get(vhost, name string) (apitypes.Trace, error) {
	d, err := s.find(vhost, name)
	return d.Trace, err
}

// Start starts a trace. When it returns, all brokers that answer are recording. A repeated request starts no second one.
func (s *Service) Start(ctx context.Context, vhost, name, user string, r apitypes.TraceRequest) error {
	r.ForSeconds = cmp.Or(r.ForSeconds, defaultFor)
	r.KeepSeconds = cmp.Or(r.KeepSeconds, defaultKeep)
	r.MaxBytes = cmp.Or(r.MaxBytes, defaultBytes)
	if err := check(name, r); err != nil {
		return err
	}
	if err := s.Metadata.CatchUp(ctx); err != nil {
		return err
	}
	// AnyID lets MessageID match other ids too, such as a correlation id. It means nothing without a MessageID.
	r.AnyID = r.AnyID && r.MessageID != ""
	if r.Spans && s.Collector == nil {
		return apitypes.Refused("this broker has no collector for spans: start all brokers with --otlp-endpoint")
	}
	d, err := s.find(vhost, name)
	if err != nil { // No trace has this name yet.
		d, err = s.define(ctx, apitypes.Trace{Vhost: vhost, Name: name, User: user, TraceRequest: r})
	}
	if err != nil {
		return err
	}
	if !d.Running || d.User != user || d.TraceRequest != r {
		return apitypes.Refused("another trace has the name '%s': delete it, or choose another name", name)
	}
	if _, _, err := s.Metadata.Declarer.DeclareQueue(ctx, d.queue()); err != nil {
		return fmt.Errorf("the trace has no stream yet, and may start later: %w", err)
	}
	// The topology's leader declares missing streams too. If it was first, the call above has returned without
	// waiting until the other brokers know the stream. Change waits for them, even without ops.
	_, err = s.Metadata.Change(ctx, nil)
	return err
}

// define stores a new trace, and then looks its name up. After a concurrent request with the same name, the result
// may be that request's trace.
func (s *Service) define(ctx context.Context, t apitypes.Trace) (definition, error) {
	if err := s.checkRoom(t.Vhost); err != nil {
		return definition{}, err
	}
	t.Running, t.Started = true, s.Clock.Date().UTC()
	t.Ends = t.Started.Add(seconds(t.ForSeconds))
	d := definition{Trace: t, Stream: fmt.Sprintf("%s%016x", traces.StreamPrefix, base.RandomID())}
	p := parameters.Parameter{Vhost: t.Vhost, Component: traces.Component, Name: t.Name, Value: d.value()}
	if err := s.Metadata.Record(ctx, topology.AppendPutParameter(nil, p)); err != nil {
		return definition{}, fmt.Errorf("no majority of the brokers has stored the trace yet, and it may start later: %w", err)
	}
	return s.find(t.Vhost, t.Name)
}

func (s *Service) checkRoom(vhost string) error {
	running, inVhost := 0, 0
	for _, d := range s.all() {
		if d.Running {
			running++
		}
		if d.Vhost == vhost {
			inVhost++
		}
	}
	switch {
	case running >= maxRunning:
		return apitypes.Refused("%d traces run already: stop one", running)
	case inVhost >= maxPerVhost:
		return apitypes.Refused("vhost '%s' has %d traces already: delete one", vhost, inVhost)
	}
	return nil
}

// Extend lets a running trace record for the given time from now on.
func (s *Service) Extend(ctx context.Context, vhost, name string, forSeconds int64) error {
	return s.update(ctx, vhost, name, func(d *definition) (string, error) {
		if !d.Running {
			return "", apitypes.Refused("the trace '%s' has ended: start another one", name)
		}
		d.ForSeconds = cmp.Or(forSeconds, d.ForSeconds)
		d.Ends = s.Clock.Date().UTC().Add(seconds(d.ForSeconds))
		return d.value(), check(name, d.TraceRequest)
	})
}

// Stop ends the recording. The steps stay for the trace's keep time.
func (s *Service) Stop(ctx context.Context, vhost, name string) error {
	return s.update(ctx, vhost, name, func(d *definition) (string, error) { return s.ended(*d), nil })
}

// ended returns the parameter's value after the trace has stopped.
func (s *Service) ended(d definition) string {
	if d.Running {
		d.Running, d.Ends = false, s.Clock.Date().UTC()
		d.Absent = s.absent()
	}
	return d.value()
}

func (s *Service) absent() []string { return slices.Sorted(maps.Keys(s.Metadata.Unreachable())) }

// Delete deletes a trace. The topology's leader then deletes the stream.
func (s *Service) Delete(ctx context.Context, vhost, name string) error {
	return s.update(ctx, vhost, name, func(*definition) (string, error) { return "", nil })
}

// update replaces the value of a trace's parameter by compare-and-set. The function next returns the new value, or
// "" to delete the trace. update tries again if the parameter has changed meanwhile.
func (s *Service) update(ctx context.Context, vhost, name string, next func(*definition) (string, error)) error {
	for {
		d, err := s.find(vhost, name)
		if err != nil {
			return err
		}
		value, err := next(&d)
		if err != nil {
			return err
		}
		results, err := s.Metadata.Change(ctx, topology.AppendSwapRecord(nil, d.stored, value))
		if err != nil {
			return err
		}
		if results[0].Code == topology.OK {
			return nil
		}
	}
}
