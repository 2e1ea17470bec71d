package httpserver

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

const (
	// maxMigrationSource limits the body that starts a migration. It may hold a definitions file, which
	// the topology then stores.
	maxMigrationSource = 8 << 20
	// oldBrokerTime limits a request that reads the old broker. It is below the server's write timeout.
	oldBrokerTime = 50 * time.Second
)

func (s *Server) migrationRoutes() []route {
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
func (s *Server) migration(w http.ResponseWriter, r *http.Request, _ []string) {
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
		for _, a := range s.ask(w, r, inquiry{path: "migration", to: []string{status.Node}}) {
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

func (s *Server) lookAtOldBroker(w http.ResponseWriter, r *http.Request, _ []string) {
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
	s.topology.AwaitLinkLevel(ctx) // A new broker would otherwise report what only its first moments lack.
	report, err := jobs.Migrations.Look(ctx, viewerOf(r).owner(), source)
	writeResult(w, err, report)
}

func (s *Server) startMigration(w http.ResponseWriter, r *http.Request, _ []string) {
	var source apitypes.MigrationSource
	if decodeUpTo(w, r, maxMigrationSource, &source) {
		s.steerMigration(w, r, "start", func(ctx context.Context, m Migrations, user string) error {
			if s.topology.AwaitLinkLevel(ctx) < topology.LinkLevel {
				return apitypes.Refused("%w", links.ErrOldBrokers)
			}
			return m.Start(ctx, user, source)
		})
	}
}

func (s *Server) changeMigration(request string) handler {
	return func(w http.ResponseWriter, r *http.Request, _ []string) {
		s.steerMigration(w, r, request, func(ctx context.Context, m Migrations, user string) error {
			return m.Request(ctx, user, request, isSet(r, "force"))
		})
	}
}

// steerMigration carries out a request, and answers with the new status.
func (s *Server) steerMigration(w http.ResponseWriter, r *http.Request, request string,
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

func (s *Server) cancelMigration(w http.ResponseWriter, r *http.Request, _ []string) {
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

// Call handles a request as if user had sent it to this broker. The path follows "/api/". The body is
// encoded as JSON, and the answer is decoded into result; both may be nil. Call also returns the HTTP
// status that stands for its error.
func (s *Server) Call(ctx context.Context, user, method, path string, body, result any) (status int, err error) {
	var content io.Reader = http.NoBody
	if body != nil {
		content = bytes.NewReader(marshal(body))
	}
	r, err := http.NewRequestWithContext(ctx, method, apiPrefix+path, content)
	if err != nil {
		return http.StatusBadRequest, err
	}
	id := s.internalUser(user)
	if user == topology.Operator && s.findUser(user) == nil { // An older release allowed a real user to have that name.
		id = nil
	} else if topology.IsOutsideOwner(user) {
		if id, err = s.asker(&question{User: user, Identity: []byte(user)}); err != nil {
			return http.StatusServiceUnavailable, err
		}
	}
	r = s.withViewer(r, id)
	a := &answer{header: make(http.Header)}
	s.asked.ServeHTTP(a, r)
	a.WriteHeader(http.StatusOK)
	if a.status >= http.StatusMultipleChoices {
		failure := struct{ Reason string }{http.StatusText(a.status)}
		_ = json.Unmarshal(a.body.Bytes(), &failure) // If the body has no reason, the status text is used.
		return a.status, errors.New(failure.Reason)
	}
	if result != nil {
		err = json.Unmarshal(a.body.Bytes(), result)
	}
	return a.status, err
}
