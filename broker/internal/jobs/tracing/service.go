package tracing

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/emit"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/spans"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata"
	"github.com/mirrormq/mirrormq/broker/internal/storage/bodies"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/clustertime"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/traces"
)

const (
	// tickTime is the interval of the service's periodic work. A trace may end that much too late, and dropped steps
	// or a full disk may stay unnoticed for that long.
	tickTime = 250 * time.Millisecond
	tidyTime = 5 * time.Second // bounds one call of tidy or of guardDisk
)

// Config holds the parts of the broker that traces need.
type Config struct {
	base.Runtime
	Broker   string // this broker's name
	Metadata *metadata.Store
	Bodies   *bodies.Source
	Clock    *clustertime.Clock // may be nil
	Tap      *traces.Tap        // passes the steps that this broker observes to the recorders
	// Publishing configures the publisher of each trace.
	Publishing emit.Config
	// DiskRoom returns the bytes until this broker's disk alarm. FreeLog makes the log drop what it no longer needs.
	DiskRoom func() int64
	FreeLog  func()
	// Collector is nil unless the broker may send spans.
	Collector *spans.Collector
}

// Service is one broker's part in all traces. It has a goroutine only while traces or their streams exist.
type Service struct {
	Config
	mu struct {
		sync.Mutex
		traces    []definition
		streams   []*topology.Queue    // the streams of all traces, including deleted traces until tidy has run
		recorders map[string]*recorder // by stream; those of ended traces may still have a gap to report
		watches   []traces.Watch       // as last given to the tap: each running trace's filter and recorder
		absent    []string             // the unreachable brokers at the last call of markAbsent
		exports   map[string]bool      // by stream: a goroutine sends the trace's spans
		ticking   bool                 // the goroutine of Service.run exists
	}
}

// New returns a service that records nothing yet.
func New(c Config) *Service { return &Service{Config: c} }

// Begin makes this broker record for all traces from now on. REQUIRES: the topology has caught up.
func (s *Service) Begin() {
	s.Metadata.WatchTraces(s.follow)
	s.follow()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.mu.recorders {
		r.mark(brokerStarted) // The broker's former process may have lost steps.
	}
}

// follow reads the definitions again, gives each running trace a recorder once its stream exists, and tells the tap
// which steps each recorder wants. Begin calls it once. Later, the goroutine that applies the topology's changes
// calls it.
func (s *Service) follow() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.Metadata.View(func(state *topology.State) {
		s.mu.traces, s.mu.streams = definitions(state), state.Registry().TraceStreams()
	})
	var watches []traces.Watch
	recorders := map[string]*recorder{}
	for _, d := range s.mu.traces {
		r := s.mu.recorders[d.Stream]
		if r == nil && d.Running && slices.ContainsFunc(s.mu.streams, d.owns) {
			r = newRecorder(s.Broker, &d, s.Publishing)
		}
		if r == nil {
			continue
		}
		recorders[d.Stream] = r
		r.paused.Store(d.Shortage.lasts()) // A disk is short of space: see space.go.
		if d.Running {
			watches = append(watches, traces.Watch{Sink: r, Filter: traces.Filter{
				Vhost: d.Vhost, MessageID: d.MessageID, AnyID: d.AnyID, Header: d.Header, Value: d.Value, RoutingKey: d.RoutingKey, Bodies: d.Bodies,
			}})
		}
	}
	s.mu.recorders = recorders
	if !slices.Equal(watches, s.mu.watches) {
		s.mu.watches = watches
		s.Tap.Replace(watches)
	}
	if !s.mu.ticking && len(s.mu.traces)+len(s.mu.streams) > 0 {
		s.mu.ticking = s.Spawn(s.run)
	}
}

func (d *definition) owns(q *topology.Queue) bool { return q.Name == d.Stream && q.Vhost == d.Vhost }

// run does the periodic work, until no trace and no stream is left. It logs only the first of consecutive failures.
func (s *Service) run() {
	failing := false
	disk := diskWatch{room: s.DiskRoom()}
	for base.Sleep(s.Context, tickTime) == nil {
		all, streams := s.tick()
		if len(all)+len(streams) == 0 {
			return
		}
		err := s.guardDisk(&disk, all)
		if s.Metadata.LeadingTerm() != 0 { // This broker leads the topology.
			s.markAbsent(s.absent())
			s.beginExports(all)
			err = errors.Join(err, s.tidy(all, streams))
		}
		if err != nil && !failing && s.Context.Err() == nil {
			s.Logger.Warn("can't start, shrink, end or delete a trace yet", "err", err)
		}
		failing = err != nil
	}
}

// tick lets each recorder write a mark if it has dropped steps. It returns the traces and streams. If there are
// none, the goroutine must end.
func (s *Service) tick() ([]definition, []*topology.Queue) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.mu.recorders {
		r.reportGap()
	}
	s.mu.ticking = len(s.mu.traces)+len(s.mu.streams) > 0
	return s.mu.traces, s.mu.streams
}

// markAbsent records a gap in each running trace, for each broker that has become unreachable since the last call.
func (s *Service) markAbsent(absent []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, broker := range absent {
		for _, d := range s.mu.traces {
			r := s.mu.recorders[d.Stream]
			isRecording := r != nil && d.Running
			if isRecording && !slices.Contains(s.mu.absent, broker) {
				r.markAbsent(broker)
			}
		}
	}
	s.mu.absent = absent
}

// tidy ends and deletes the traces that are due, deletes streams without a trace, and declares missing streams.
//
// A deposed leader may still run it, with an outdated topology, and that does no harm. It can't overwrite a newer
// definition, because definitions change by compare-and-set. Nor can it delete the stream of a trace that is just
// starting: a definition is stored before its stream is declared, so a broker that knows the stream knows the
// definition too.
func (s *Service) tidy(all []definition, streams []*topology.Queue) error {
	ctx, cancel := context.WithTimeout(s.Context, tidyTime)
	defer cancel()
	var errs []error
	now := s.Clock.Date()
	for _, d := range all {
		switch {
		case d.Running && now.After(d.Ends):
			errs = append(errs, s.Metadata.Record(ctx, topology.AppendSwapRecord(nil, d.stored, s.ended(d))))
		case now.After(d.Ends.Add(seconds(d.KeepSeconds))):
			// The empty value deletes the trace.
			errs = append(errs, s.Metadata.Record(ctx, topology.AppendSwapRecord(nil, d.stored, "")))
		}
	}
	for _, q := range streams {
		if !slices.ContainsFunc(all, func(d definition) bool { return d.owns(q) }) {
			_, err := s.Metadata.Deleter.DeleteQueue(ctx, q, false, false)
			errs = append(errs, err)
		}
	}
	for _, d := range all {
		if d.Running && !slices.ContainsFunc(streams, d.owns) { // Its start was interrupted.
			_, _, err := s.Metadata.Declarer.DeclareQueue(ctx, d.queue())
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
