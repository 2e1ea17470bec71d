package migration

import (
	"context"
	"log/slog"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/migration/copier"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/migration/oldbroker"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// maxWarnings limits the warnings in the status.
const maxWarnings = 50

// Call sends a request to this broker's HTTP API with a user's rights, without a socket. The path
// follows "/api/", and may have a query. The request's body is encoded as JSON, and the answer is
// decoded into result; both may be nil. A status of 300 or more comes with an error.
type Call func(ctx context.Context, user, method, path string, body, result any) (status int, err error)

// mode tells the bridges what to do.
type mode struct {
	// back is set if the old broker is the side that stays.
	back bool
	// drain is set if all messages go to the side that stays, without waiting for demand.
	drain bool
	// last is set during the last drain, in which the old broker's links count as clients.
	last bool
}

// session holds what the parts of a migration share during one attempt. Its methods are safe from any
// goroutine.
type session struct {
	// attempt.Owner is the administrator, and attempt.Config.Metadata is this broker's topology.
	attempt *link.Attempt
	source  apitypes.MigrationSource
	// vhosts and oldBroker come from the report at the start of the migration.
	vhosts    []string
	oldBroker apitypes.OldBroker
	old       *oldbroker.Client
	timing    Timing
	logger    *slog.Logger
	call      Call
	counts    *counts
	// copying has the fields Metadata, Definitions and Parse.
	copying copier.Config
	relays  relays
	own     ownConnections
	// hasDeadNode comes from the latest survey.
	hasDeadNode atomic.Bool
	// bridges holds the latest *bridges of each vhost.
	bridges sync.Map

	mu struct {
		sync.Mutex
		mode     mode
		changed  base.Signal // the mode has changed
		warnings map[string]string
	}
}

// dialOld connects to a vhost of the old broker. The caller must close the End.
func (s *session) dialOld(ctx context.Context, vhost string) (*pumps.End, error) {
	end, err := pumps.DialVhost(ctx, s.attempt, s.source.URIs, vhost)
	if err == nil {
		s.noteOwn(end)
	}
	return end, err
}

// dialOldFenced is like dialOld, for requests that unbind or delete. See links.DialFenced.
func (s *session) dialOldFenced(ctx context.Context, vhost string) (*pumps.End, error) {
	end, err := pumps.DialFenced(ctx, s.attempt, s.source.URIs, vhost)
	if err == nil {
		s.noteOwn(end)
	}
	return end, err
}

// noteOwn keeps a connection of the migration from counting as a client of the old broker.
func (s *session) noteOwn(end *pumps.End) {
	address, _ := netip.ParseAddrPort(end.Connection.LocalAddr().String()) // An unknown address matches by its user.
	s.own.add(&ownConnection{address: address, user: end.User, vhost: end.Vhost, isClosed: end.Connection.IsClosed})
}

// dialHere connects to a vhost of this cluster, without a socket. The caller must close the End.
func (s *session) dialHere(ctx context.Context, vhost string) (*pumps.End, error) {
	return pumps.DialVhost(ctx, s.attempt, []string{"amqp://"}, vhost)
}

// getHere reads a path of this broker's HTTP API with the rights of the migration's administrator.
func (s *session) getHere(ctx context.Context, path string, result any) error {
	_, err := s.call(ctx, s.attempt.Owner, http.MethodGet, path, nil, result)
	return err
}

// mode returns the present mode, and a channel that is closed when the mode changes.
func (s *session) mode() (mode, <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.mode, s.mu.changed.Next()
}

func (s *session) setMode(m mode) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.mode != m {
		s.mu.changed.Notify()
	}
	s.mu.mode = m
}

// warn shows a text in the status, in place of the earlier text with the same key. An empty text
// removes the warning. A new text is also logged.
func (s *session) warn(key, text string) {
	if s.setWarning(key, text) {
		s.logger.Warn("the migration has a problem", "problem", text)
	}
}

func (s *session) setWarning(key, text string) (isNew bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old, there := s.mu.warnings[key]
	if text == "" || (!there && len(s.mu.warnings) >= maxWarnings) {
		delete(s.mu.warnings, key)
		return false
	}
	if s.mu.warnings == nil {
		s.mu.warnings = make(map[string]string)
	}
	s.mu.warnings[key] = text
	return old != text
}

func (s *session) warnings() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Compact(slices.Sorted(maps.Values(s.mu.warnings)))
}
