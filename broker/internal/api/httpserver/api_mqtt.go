package httpserver

import (
	"cmp"
	"context"
	"math"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/devices"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// unusedTime is the timeout for deleting one batch of unused sessions.
const unusedTime = 20 * time.Second

func (s *Server) mqttRoutes() []route {
	return []route{
		{"mqtt/sessions", monitoring, onGet(s.mqttSessions)},
		{"mqtt/sessions/*", monitoring, map[string]handler{
			http.MethodGet:    s.mqttSessions,
			http.MethodDelete: s.only(administrating, s.deleteUnusedMQTTSessions),
		}},
		{"mqtt/sessions/*/*", monitoring, map[string]handler{
			http.MethodGet:    s.mqttSession,
			http.MethodDelete: s.only(administrating, s.deleteMQTTSession),
		}},
	}
}

// vhostSession is a session with its vhost. The topology never modifies the session.
type vhostSession struct {
	vhost string
	*devices.Session
}

func (v *vhostSession) name() string { return v.Client }

func (v *vhostSession) view(now time.Time) apitypes.MQTTSession {
	view := apitypes.MQTTSession{Vhost: v.vhost, ClientID: v.Client, Subscriptions: v.CountSubscriptions(), HasWill: len(v.Will) > 0}
	if v.Left == 0 {
		view.Node = apitypes.OrNull(v.Broker)
	} else {
		view.AwaySeconds = new(max(0, now.UnixMilli()-v.Left) / 1000) // Another broker's clock may be ahead.
	}
	if v.Expiry != math.MaxUint32 {
		view.ExpirySeconds = new(v.Expiry)
	}
	return view
}

// awayOf parses the parameter away_seconds. On failure it writes the error response.
func awayOf(w http.ResponseWriter, r *http.Request) (away time.Duration, ok bool) {
	seconds, err := strconv.ParseUint(r.URL.Query().Get("away_seconds"), 10, 32)
	if err != nil {
		badRequest(w, "away_seconds: want the number of seconds for which a session's client must have been away")
	}
	return time.Duration(seconds) * time.Second, err == nil
}

func (s *Server) mqttSessions(w http.ResponseWriter, r *http.Request, args []string) {
	if !s.checkPath(w, r, args) {
		return
	}
	var list []vhostSession
	s.topology.View(func(state *topology.State) {
		for vhost, d := range state.AllDevices() {
			for session := range d.Sessions() {
				list = append(list, vhostSession{vhost, session})
			}
		}
	})
	now, isShown := time.Now(), shownVhosts(r, args)
	list = filter(list, func(v *vhostSession) bool { return isShown(v.vhost) })
	if r.URL.Query().Has("away_seconds") {
		away, ok := awayOf(w, r)
		if !ok {
			return
		}
		list = slices.DeleteFunc(list, func(v vhostSession) bool { return !v.IsAwaySince(now.Add(-away).UnixMilli()) })
	}
	byName := func(a, b vhostSession) int {
		return cmp.Or(cmp.Compare(a.vhost, b.vhost), cmp.Compare(a.Client, b.Client))
	}
	writeUnsorted(w, r, list, byName, (*vhostSession).name, func(v *vhostSession) apitypes.MQTTSession { return v.view(now) })
}

func (s *Server) mqttSession(w http.ResponseWriter, r *http.Request, args []string) {
	if !s.checkPath(w, r, args) {
		return
	}
	session := read(s.topology, func(state *topology.State) *devices.Session { return state.Devices(args[0]).Session(args[1]) })
	if checkFound(w, session != nil) {
		writeObject(w, r, (&vhostSession{args[0], session}).view(time.Now()))
	}
}

func (s *Server) deleteMQTTSession(w http.ResponseWriter, r *http.Request, args []string) {
	s.change(w, r, "MQTT session deleted over http", args[0]+" "+args[1], func(r *http.Request) (bool, error) {
		jobs, err := s.servingJobs()
		if err != nil {
			return false, err
		}
		return false, jobs.MQTTSessions.EndMQTTSession(r.Context(), args[0], args[1])
	})
}

func (s *Server) deleteUnusedMQTTSessions(w http.ResponseWriter, r *http.Request, args []string) {
	away, ok := awayOf(w, r)
	if !ok || !s.checkPath(w, r, args) {
		return
	}
	jobs, err := s.servingJobs()
	if err != nil {
		writeFailure(w, err)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), unusedTime)
	defer cancel()
	done, err := jobs.MQTTSessions.EndUnusedMQTTSessions(ctx, args[0], away)
	if done.Deleted > 0 {
		s.logChange(r, "unused MQTT sessions deleted over http", "vhost", args[0], "away", away, "sessions", done.Deleted)
	}
	if err != nil {
		writeFailure(w, err)
		return
	}
	writeJSON(w, done)
}
