package httpserver

import (
	"context"
	"net/http"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/balance"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// controlHandlers serves the requests that act on this broker alone.
type controlHandlers struct {
	*local
	source  controlSource
	peers   *peers
	control Control
	load    func(context.Context) balance.Report
	// stopRefused is when checkStop last found an obstacle, or nil.
	stopRefused atomic.Pointer[time.Time]
}

type controlSource interface {
	ClusterWithShares() apitypes.Cluster
}

// Control provides the operations that RabbitMQ offers only through rabbitmqctl.
type Control interface {
	// Clients returns which AMQP clients the broker serves.
	Clients() apitypes.Clients
	// CheckNewReplicas returns an error while the broker starts, or has a replica of a group that can't vote yet.
	CheckNewReplicas() error
	// Adjust changes the settings of the running broker. Stop begins a clean shutdown of the broker, and
	// returns at once. Both methods return ErrRefused if the broker can't carry out the request.
	Adjust(context.Context, apitypes.Settings) error
	Stop() error
	// ApplyPlugins reads the enabled plugins again, and opens and closes their ports. It returns ErrRefused if a port
	// can't be opened.
	ApplyPlugins(context.Context) (apitypes.PluginChange, error)
	// PurgeQueue and DeleteQueue check no permissions. They serve the local operator, who has no user
	// account with which to log in over AMQP. DeleteQueue returns ErrInvalid if ifUnused or ifEmpty is
	// set and that condition does not hold.
	PurgeQueue(ctx context.Context, vhost, name string) error
	DeleteQueue(ctx context.Context, vhost, name string, ifUnused, ifEmpty bool) error
}

// controlRoutes returns the routes that act on the responding broker alone.
func (s *controlHandlers) controlRoutes() []route {
	return []route{
		{"broker/settings", administrating, map[string]handler{http.MethodPut: s.putSettings}},
		{"broker/clients", monitoring, onGet(s.clients)},
		{"broker/plugins", administrating, onPost(s.applyPlugins)},
		{"broker/stop", administrating, onPost(s.stopBroker)},
		{"broker/stop-check", administrating, onPost(s.checkStop)},
		{"broker/stopping", monitoring, onGet(s.tellStopping)},
		{"broker/load", administrating, onGet(s.tellLoad)},
		{"broker/collect-garbage", administrating, onPost(collectGarbage)},
	}
}

// tellLoad answers only other brokers: see Server.Loads.
func (s *controlHandlers) tellLoad(w http.ResponseWriter, r *http.Request, _ []string) {
	if checkFound(w, s.load != nil && r.Context().Value(askedKey{}) != nil) {
		writeJSON(w, s.load(r.Context()))
	}
}

// Loads returns the reports of the other brokers that answer. Each measures for the given time.
func (s *Server) Loads(ctx context.Context, window time.Duration) (reports []balance.Report) {
	source := s.config.Source
	asked := inquiry{path: "broker/load", to: source.Others(), all: true, time: window + othersTime}
	for _, a := range s.peers.others.askAll(ctx, source, question{Method: http.MethodGet}, asked) {
		var report balance.Report
		if a.decode(&report) {
			reports = append(reports, report)
		}
	}
	return reports
}

func (s *controlHandlers) clients(w http.ResponseWriter, _ *http.Request, _ []string) {
	writeJSON(w, s.control.Clients())
}

func (s *controlHandlers) putSettings(w http.ResponseWriter, r *http.Request, _ []string) {
	var to apitypes.Settings
	if !decode(w, r, &to) || !checkValid(w, settingsProblem(&to)) {
		return
	}
	s.change(w, r, "broker settings changed over http", string(marshal(to)), func(r *http.Request) (bool, error) {
		return false, s.control.Adjust(r.Context(), to)
	})
}

// settingsProblem returns why the settings are invalid, or "".
func settingsProblem(to *apitypes.Settings) string {
	if *to == (apitypes.Settings{}) {
		return "want memory_limit, disk_free_limit, log_level or clients"
	}
	for _, size := range []*apitypes.Size{to.MemoryLimit, to.DiskFreeLimit} {
		if size != nil && (size.Bytes < 0 || size.OfMemory < 0) {
			return "a limit can't be negative"
		}
	}
	switch to.Clients {
	case "", apitypes.ClientsServed, apitypes.ClientsSuspended, apitypes.ClientsStopped:
		return ""
	}
	return "clients: want served, suspended or stopped"
}

func (s *controlHandlers) applyPlugins(w http.ResponseWriter, r *http.Request, _ []string) {
	ctx, cancel := context.WithTimeout(r.Context(), changeTime)
	defer cancel()
	change, err := s.control.ApplyPlugins(ctx)
	if err != nil {
		writeFailure(w, err)
		return
	}
	s.logChange(r, "plugins applied over http", "name", s.self())
	writeJSON(w, change)
}

func (s *controlHandlers) stopBroker(w http.ResponseWriter, r *http.Request, _ []string) {
	s.change(w, r, "stop requested over http", s.self(), func(*http.Request) (bool, error) { return false, s.control.Stop() })
}

func collectGarbage(w http.ResponseWriter, _ *http.Request, _ []string) {
	debug.FreeOSMemory()
	w.WriteHeader(http.StatusNoContent)
}
