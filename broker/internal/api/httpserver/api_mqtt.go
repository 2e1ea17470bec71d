package httpserver

import (
	"net/http"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
)

// mqttHandlers serves MQTT's sessions and retained messages.
type mqttHandlers struct {
	*local
	source mqttSource
	peers  *peers
}

type mqttSource interface {
	Describe([]apitypes.QueueName) []apitypes.Queue
}

// Every broker has all sessions and retained messages, and they are immutable. So a handler only copies pointers
// under the topology's lock, and searches without it.

func (s *mqttHandlers) mqttRoutes() []route {
	return []route{
		{"mqtt", monitoring, onGet(s.mqttSummary)},
		{connectedPath, monitoring, onGet(s.withMQTTState(s.mqttConnected))},
		{"mqtt/sessions/*/*", monitoring, map[string]handler{
			http.MethodGet:    s.withMQTTState(s.mqttSession),
			http.MethodDelete: only(administrating, s.withMQTTState(s.deleteMQTTSession)),
		}},
	}
}

// mqttSearchRoutes returns the routes whose work grows with the number of sessions. They leave the slots for reads
// to the other views. No broker asks another for them.
func (s *mqttHandlers) mqttSearchRoutes() []route {
	search := func(h mqttStateHandler) handler {
		return s.limiters.browses.limitAPI(unlessUnchecked(s.withMQTTState(h)))
	}
	deletion := func(preview, remove mqttStateHandler) map[string]handler {
		return map[string]handler{http.MethodGet: search(preview), http.MethodPost: s.limiters.moves.limitAPI(s.withMQTTState(remove))}
	}
	return []route{
		{"mqtt/sessions", monitoring, onGet(search(s.mqttSessions))},
		{"mqtt/sessions/*", monitoring, onGet(search(s.mqttSessions))},
		{"mqtt/origins", monitoring, onGet(search(s.mqttOrigins))},
		{"mqtt/origins/*", monitoring, onGet(search(s.mqttOrigins))},
		{"mqtt/retained/*", managing, onGet(search(s.retainedList))},
		{"mqtt/retained/*/tree", managing, onGet(search(s.retainedTree))},
		{"mqtt/retained/*/message", managing, onGet(search(s.retainedMessage))},
		{"mqtt/deletion/sessions/*", administrating, deletion(s.previewSessions, s.deleteSessions)},
		{"mqtt/deletion/retained/*", managing, deletion(s.previewRetained, s.deleteRetained)},
	}
}

// mqttStateHandler is a handler that runs only while the broker serves, and if the viewer may access the path's vhost.
type mqttStateHandler func(w http.ResponseWriter, r *http.Request, args []string, mqtt MQTTSessions)

func (s *mqttHandlers) withMQTTState(h mqttStateHandler) handler {
	return func(w http.ResponseWriter, r *http.Request, args []string) {
		jobs, err := s.servingJobs()
		if err != nil {
			writeFailure(w, err)
		} else if s.checkPath(w, r, args) {
			h(w, r, args, jobs.MQTTSessions)
		}
	}
}

func (s *mqttHandlers) mqttSummary(w http.ResponseWriter, _ *http.Request, _ []string) {
	usage, err := s.mqttUsage()
	writeResult(w, err, usage)
}

func (s *mqttHandlers) mqttUsage() (apitypes.MQTTUsage, error) {
	used := read(s.topology, mqttUsage)
	queues := read(s.topology, sessionQueuesSize)
	usage := apitypes.MQTTUsage{Sessions: used.Sessions, Retained: used.Retained, Limits: []apitypes.MQTTLimit{}}
	if used == (mqttstate.Usage{}) && queues == 0 {
		return usage, nil
	}
	jobs, err := s.servingJobs()
	if err != nil {
		return usage, err
	}
	limits := jobs.MQTTSessions.MQTTLimits()
	usage.Limits = []apitypes.MQTTLimit{
		{Name: "lasting_sessions", Used: used.BytesOf(true), Limit: limits.Sessions},
		{Name: "clean_sessions", Used: used.BytesOf(false), Limit: limits.Sessions},
		{Name: "session_queues", Used: queues, Limit: limits.Queues},
		{Name: "retained_messages", Used: used.RetainedBytes, Limit: limits.Retained},
	}
	return usage, nil
}

// mqttAttention returns the finding for the limits that are nearly reached, or nil if none is.
func (s *mqttHandlers) mqttAttention() []apitypes.Attention {
	a := apitypes.Attention{
		Reason: apitypes.ReasonMQTTLimit,
		Advice: "At the limit, the brokers refuse new ones. Find the client that leaves them, and delete those that nobody needs.",
	}
	usage, _ := s.mqttUsage() // A broker that starts or stops reports no limits.
	for _, limit := range usage.Limits {
		if limit.IsNear() {
			a.Cases = append(a.Cases, apitypes.Case{MQTTLimit: &limit})
			a.Count++
		}
	}
	if a.Count == 0 {
		return nil
	}
	return []apitypes.Attention{a}
}
