package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// link maintains one of a client's connections, and reconnects to another broker when it breaks.
//
// One goroutine, link.run, opens and watches connections. Callers get the current connection from
// link.session. The Go channel session.done is closed when that connection is gone.
type link struct {
	role      Role
	config    *Config
	logger    *slog.Logger
	endpoints *endpoints
	// prepare repeats the client's declarations on a new connection, which is then ready for use.
	prepare func(context.Context, *session) error
	// mayLeave reports whether a silent connection may be replaced by the given one.
	mayLeave func(context.Context, *session) bool
	// refused gets the error of brokers that keep refusing the login, if the link makes its first connection itself.
	refused func(error)
	notify  func(Status)
	counts  *counters

	stop    context.CancelFunc
	stopped chan struct{}

	mu struct {
		sync.Mutex
		current *session
		closed  bool
		changed chan struct{} // closed when one of the two fields above changes
		outage  error         // why the last connection ended, or why the last attempt to replace it failed
	}
}

// open makes the first connection, trying each broker once. The link then reconnects as needed
// until it is closed.
func (l *link) open(ctx context.Context) error {
	first, err := l.round(ctx, "")
	if err == nil {
		l.start(first)
	}
	return err
}

// start makes the link keep a connection until it is closed. If the first connection is nil, the link makes it.
func (l *link) start(first *session) {
	l.mu.current, l.mu.changed = first, make(chan struct{})
	if first == nil {
		l.noteOutage("", nil)
	}
	running, cancel := context.WithCancel(context.Background())
	l.stop, l.stopped = cancel, make(chan struct{})
	go l.run(running, first)
}

// close ends the connection and the link, and waits for both.
func (l *link) close() {
	l.stop()
	<-l.stopped
}

// session waits for a connection and returns it.
func (l *link) session(ctx context.Context) (*session, error) {
	for {
		l.mu.Lock()
		current, changed, closed := l.mu.current, l.mu.changed, l.mu.closed
		l.mu.Unlock()
		if closed {
			return nil, ErrClosed
		}
		if current != nil && !current.gone() {
			return current, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, l.explain(causeOf(ctx))
		}
	}
}

// explain adds to the cause of a timeout what holds the link up, if anything does. It does not wrap a broker's error,
// because that would claim that the caller's request was refused.
func (l *link) explain(cause error) error {
	l.mu.Lock()
	current, outage := l.mu.current, l.mu.outage
	l.mu.Unlock()
	if current == nil && outage != nil {
		return fmt.Errorf("no connection (%s): %w", outage.Error(), cause)
	}
	if current != nil {
		if reason := current.blockedFor(); reason != "" {
			return fmt.Errorf("the broker blocks publishers: %s: %w", reason, cause)
		}
		return current.withMissingQuorum(cause)
	}
	return cause
}

// noteOutage records why the link has no connection, and tells the watchers.
func (l *link) noteOutage(broker string, reason error) {
	l.mu.Lock()
	l.mu.outage = reason
	l.mu.Unlock()
	l.notify(newStatus(l.role, Connecting, broker, reason))
}

// now returns the current connection, or nil if there is none.
func (l *link) now() *session {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.current
}

func (l *link) set(s *session) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.current = s
	close(l.mu.changed)
	l.mu.changed = make(chan struct{})
}

// stableAfter is how long a connection must last to reset the reconnect backoff.
const stableAfter = 5 * time.Second

// run watches the current connection and replaces it until ctx ends. The given connection may be nil.
func (l *link) run(ctx context.Context, s *session) {
	defer close(l.stopped)
	defer l.end()
	pauses := backoff{least: l.config.MinBackoff, most: l.config.MaxBackoff}
	lost := ""
	for shortLived := 0; ; {
		if s == nil {
			var err error
			if s, err = l.reconnect(ctx, lost); err != nil {
				return
			}
			l.set(s)
		}
		begun := time.Now()
		next, left := l.stay(ctx, s)
		if next == nil && ctx.Err() != nil {
			s.close()
			return
		}
		reason := cmp.Or(left, s.err)
		lost, s = s.from.address, next
		l.set(nil)
		l.counts.reconnects.Add(1)
		l.logger.Warn("connection lost", "role", l.role, "broker", lost, "reason", reason)
		l.noteOutage(lost, reason)
		switch {
		case next != nil:
			l.noteConnected(next)
			l.set(next)
		case time.Since(begun) > stableAfter:
			shortLived = 0
			pauses.reset()
		default: // Back off from a broker that accepts connections and then drops them.
			shortLived++
			if shortLived > 1 && sleep(ctx, pauses.pause()) != nil {
				return
			}
		}
	}
}

// stay returns when the connection is gone, or ctx has ended. It ends the connection itself, and says why, if the broker
// is partitioned (partition.go) or frozen (silence.go). In the latter case it also returns the next connection.
func (l *link) stay(ctx context.Context, s *session) (next *session, why error) {
	pauses := backoff{least: l.config.MinBackoff, most: l.config.MaxBackoff}
	maybeSilent := time.NewTimer(silentAfter)
	defer maybeSilent.Stop()
	if s.text(brokerProperty) == "" {
		maybeSilent.Stop() // Only the heartbeat decides.
	}
	for {
		select {
		case <-ctx.Done():
			return nil, nil
		case <-s.done:
			return nil, nil
		case <-maybeSilent.C:
			if next := l.findSuccessor(ctx, s); next != nil {
				l.endpoints.avoid(s.from.address)
				s.drop()
				return next, errGivenUp
			}
			maybeSilent.Reset(silentAfter - s.pipe.silence())
		case <-s.warned:
			if s.isPartitioned() && l.findsReady(ctx, s) && s.isPartitioned() { // The search may take long.
				s.drop() // An orderly close would wait for the other brokers.
				return nil, errPartitioned
			}
			_ = s.pause(ctx, pauses.pause()) // The loop checks ctx.
		}
	}
}

// end marks the link as closed and wakes the callers that wait in link.session.
func (l *link) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.current, l.mu.closed = nil, true
	close(l.mu.changed)
	l.mu.changed = make(chan struct{})
}

// finalRefusals is the number of rounds in a row after which a refused login counts as final. A single refusal may
// come from a dying broker.
const finalRefusals = 3

// reconnect tries the brokers in rounds until one accepts the connection. It returns an error only
// when ctx has ended. The lost broker's address is "" before the first connection.
func (l *link) reconnect(ctx context.Context, lost string) (*session, error) {
	pauses := backoff{least: l.config.MinBackoff, most: l.config.MaxBackoff}
	for refusals := 0; ; {
		s, err := l.round(ctx, lost)
		if err == nil {
			return s, nil
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		refusals++
		if !isRefusedLogin(err) {
			refusals = 0
		}
		if refusals == finalRefusals && lost == "" {
			l.refused(err)
		}
		pause := pauses.pause()
		l.logger.Warn("no broker accepts the connection", "role", l.role, "pause", pause, "reason", err)
		l.noteOutage(lost, err)
		if err := sleep(ctx, pause); err != nil {
			return nil, err
		}
	}
}

// isRefusedLogin reports whether an attempt to connect would need other credentials, or another vhost.
func isRefusedLogin(err error) bool {
	isClosed := errors.Is(err, amqp091.ErrCredentials) || errors.Is(err, amqp091.ErrVhost) || errors.Is(err, amqp091.ErrSASL)
	return isClosed || (isRefusal(err) && KindOf(err) != KindLimitReached)
}

// round tries each broker once. It stops if a broker refuses the login or the vhost, since all other
// brokers would do the same. A broker may refuse a login by just closing the socket. But a dying
// broker also closes the socket, so this counts as a refusal only after two brokers have done it.
// A broker that is partitioned from its cluster gets a second attempt, after all others have failed.
func (l *link) round(ctx context.Context, lost string) (*session, error) {
	var errs []error
	closed := 0
	brokers := l.endpoints.round(lost)
	firstAttempts := len(brokers)
	for i := 0; i < len(brokers); i++ {
		s, err := l.attempt(ctx, brokers[i], i < firstAttempts)
		if err == nil {
			return s, nil
		}
		if errors.Is(err, errPartitioned) {
			brokers = append(brokers, brokers[i])
			continue
		}
		errs = append(errs, err)
		if errors.Is(err, amqp091.ErrVhost) || errors.Is(err, amqp091.ErrCredentials) {
			closed++
		}
		if ctx.Err() != nil || isRefusal(err) || closed == 2 {
			break
		}
	}
	return nil, errors.Join(errs...)
}

// attempt connects to one broker. If needsMajority is set, it returns errPartitioned for a broker without one.
func (l *link) attempt(ctx context.Context, to endpoint, needsMajority bool) (*session, error) {
	s, err := l.connect(ctx, to)
	if err != nil {
		return nil, err
	}
	if needsMajority && s.beganPartitioned() {
		s.close()
		return nil, errPartitioned
	}
	if err := l.prepare(ctx, s); err != nil {
		s.close()
		return nil, fmt.Errorf("client: prepare the connection to %s: %w", to.address, err)
	}
	l.noteConnected(s)
	return s, nil
}

// connect opens a connection, which has yet to be prepared.
func (l *link) connect(ctx context.Context, to endpoint) (*session, error) {
	s, err := openSession(ctx, l.config, to, l.role, func(state State, reason error) {
		if state == Blocked {
			l.logger.Warn("the broker blocks publishers", "role", l.role, "broker", to.address, "reason", reason)
		} else {
			l.logger.Info("the broker takes messages again", "role", l.role, "broker", to.address)
		}
		l.notify(newStatus(l.role, state, to.address, reason))
	})
	if err == nil {
		l.endpoints.learn(to, clusterNodes(s.conn.Properties))
	}
	return s, err
}

func (l *link) noteConnected(s *session) {
	l.logger.Info("connected", "role", l.role, "broker", s.from.address)
	l.notify(newStatus(l.role, Connected, s.from.address, nil))
}

// clusterNodes returns the client URLs of a cluster's brokers, which MirrorMQ advertises in its
// server properties. RabbitMQ advertises none.
func clusterNodes(properties amqp091.Table) []string {
	list, _ := properties["cluster_nodes"].([]any)
	var nodes []string
	for _, node := range list {
		if u, ok := node.(string); ok {
			nodes = append(nodes, u)
		}
	}
	return nodes
}
