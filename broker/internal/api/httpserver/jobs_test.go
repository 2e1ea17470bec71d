package httpserver

import (
	"context"
	"errors"
	"io"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

func (f *fakeSource) jobs() Jobs {
	return Jobs{Links: f, Migrations: idleMigration{}, Backups: f, Life: f.life}
}

// idleMigration has a status. Its other methods panic.
type idleMigration struct{ Migrations }

func (idleMigration) Status(context.Context) (apitypes.Migration, error) {
	return apitypes.Migration{}, nil
}

// notOpened is the Authenticator of a broker that still applies its log.
type notOpened struct{ guestOnly }

func (notOpened) Opened() error { return apitypes.NotReady("starting") }

// workForJobs lists the requests that give work to a migration or a backup.
var workForJobs = [][2]string{
	{"PUT", "migration"}, {"DELETE", "migration"}, {"POST", "migration/look"}, {"POST", "migration/finish"},
	{"GET", "backup"}, {"POST", "restore"},
}

// expectCall checks a request that needs no login, like those of other brokers and of this broker's links.
func expectCall(t *testing.T, s *Server, method, path string, wantStatus int, wantReason string) {
	t.Helper()
	status, err := s.Call(t.Context(), users.Operator, method, path, nil, nil)
	reason := ""
	if err != nil {
		reason = err.Error()
	}
	if status != wantStatus || reason != wantReason {
		t.Errorf("%s %s: got %d %q, want %d %q", method, path, status, reason, wantStatus, wantReason)
	}
}

func TestAStartingBrokerTouchesNoJob(t *testing.T) {
	f := newFake()
	f.notServing = errors.New("starting")
	s := newServer(f)
	s.authenticator = notOpened{}
	s.jobs = func() Jobs {
		t.Error("a handler took the jobs before the broker had created them")
		return f.jobs()
	}
	for _, r := range workForJobs {
		expectCall(t, s, r[0], r[1], 503, "starting")
	}
	expectCall(t, s, "GET", "migration", 503, notOpened{}.Opened().Error())
	expectCall(t, s, "GET", "links", 200, "")
	expectCall(t, s, "GET", "links?own=true", 200, "")
}

func TestAStoppingBrokerShowsItsJobsButGivesThemNoWork(t *testing.T) {
	f := newFake()
	f.notServing = errors.New("the broker stops")
	f.planned = []apitypes.Link{plannedShovel("a", "b1")}
	s := newServer(f)
	for _, r := range workForJobs {
		expectCall(t, s, r[0], r[1], 503, "the broker stops")
	}
	expectCall(t, s, "POST", "links/%2f/shovel/a/restart", 503, "the broker stops")
	expectCall(t, s, "GET", "migration", 200, "")
	expectCall(t, s, "GET", "shovels/vhost/%2f/a", 200, "")
}

// stoppingBackups stops the broker during a backup, and waits until the backup is cancelled.
type stoppingBackups struct {
	Backups
	stop func()
}

func (b stoppingBackups) Backup(ctx context.Context, _ topology.Selection, _ io.Writer) error {
	b.stop()
	<-ctx.Done()
	return context.Cause(ctx)
}

func TestABackupEndsWhenTheBrokerStops(t *testing.T) {
	f := newFake()
	s := newServer(f)
	s.jobs = func() Jobs { return Jobs{Backups: stoppingBackups{stop: f.life.Cancel}, Life: f.life} }
	expectCall(t, s, "GET", "backup", 503, "the broker stops")
}
