package httpserver

import (
	"context"
	"net/http"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// migrationHandlers serves the migration from another broker.
type migrationHandlers struct {
	*local
	peers *peers
}

const (
	// maxMigrationSource limits the body that starts a migration. It may hold a definitions file, which
	// the topology then stores.
	maxMigrationSource = 8 << 20
	// oldBrokerTime limits a request that reads the old broker. It is below the server's write timeout.
	oldBrokerTime = 50 * time.Second
)

func (s *migrationHandlers) migrationRoutes() []route {
	routes := []route{
		{"migration", administrating, managed(s.migration, s.startMigration, s.cancelMigration)},
		{"migration/look", administrating, onPost(s.lookAtOldBroker)},
	}
	for _, request := range []string{"drain", "finish", "back", "forward"} {
		routes = append(routes, route{"migration/" + request, administrating, onPost(s.changeMigration(request))})
	}
	return routes
}

// migration answers with the status. It prefers the status of the broker that runs the migration.
func (s *migrationHandlers) migration(w http.ResponseWriter, r *http.Request, _ []string) {
	jobs, err := s.openJobs()
	if err != nil {
		writeFailure(w, err)
		return
	}
	status, err := jobs.Migrations.Status(r.Context())
	if err != nil {
		writeFailure(w, err)
		return
	}
	if status.Node != "" && status.Node != s.self() {
		for _, a := range s.peers.ask(w, r, inquiry{path: "migration", to: []string{status.Node}}) {
			var live apitypes.Migration
			if a.decode(&live) {
				status = live
			} else if a.status != http.StatusNotFound {
				status.Problem = "the migration's broker " + status.Node + " does not answer: another broker takes over if that lasts"
			}
		}
	}
	writeJSON(w, status)
}

func (s *migrationHandlers) lookAtOldBroker(w http.ResponseWriter, r *http.Request, _ []string) {
	var source apitypes.MigrationSource
	if !decodeUpTo(w, r, maxMigrationSource, &source) {
		return
	}
	jobs, err := s.servingJobs()
	if err != nil {
		writeFailure(w, err)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), oldBrokerTime)
	defer cancel()
	report, err := jobs.Migrations.Look(ctx, viewerOf(r).owner(), source)
	writeResult(w, err, report)
}

func (s *migrationHandlers) startMigration(w http.ResponseWriter, r *http.Request, _ []string) {
	var source apitypes.MigrationSource
	if decodeUpTo(w, r, maxMigrationSource, &source) {
		s.steerMigration(w, r, "start", func(ctx context.Context, m Migrations, user string) error {
			return m.Start(ctx, user, source)
		})
	}
}

func (s *migrationHandlers) changeMigration(request string) handler {
	return func(w http.ResponseWriter, r *http.Request, _ []string) {
		s.steerMigration(w, r, request, func(ctx context.Context, m Migrations, user string) error {
			return m.Request(ctx, user, request, isSet(r, "force"))
		})
	}
}

// steerMigration carries out a request, and answers with the new status.
func (s *migrationHandlers) steerMigration(w http.ResponseWriter, r *http.Request, request string,
	do func(ctx context.Context, m Migrations, user string) error,
) {
	jobs, err := s.servingJobs()
	if err != nil {
		writeFailure(w, err)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), oldBrokerTime)
	defer cancel()
	if err := do(ctx, jobs.Migrations, viewerOf(r).owner()); err != nil {
		writeFailure(w, err)
		return
	}
	s.logChange(r, "migration changed over http", "request", request)
	s.migration(w, r, nil)
}

func (s *migrationHandlers) cancelMigration(w http.ResponseWriter, r *http.Request, _ []string) {
	jobs, err := s.servingJobs()
	if err != nil {
		writeFailure(w, err)
		return
	}
	gone, err := jobs.Migrations.Cancel(r.Context(), viewerOf(r).owner())
	if err != nil {
		writeFailure(w, err)
		return
	}
	s.logChange(r, "migration changed over http", "request", "cancel")
	if gone {
		w.WriteHeader(http.StatusNoContent)
	} else {
		w.WriteHeader(http.StatusAccepted)
	}
}
