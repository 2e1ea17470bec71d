package httpserver

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// A preview names its targets with their versions: the holder of a session, or the digest of a retained message. The
// caller sends them back, to any broker, and the topology's log compares each version as it deletes. So a deletion
// takes nothing that has changed or appeared since, and no broker keeps a preview. One digest of the whole selection
// would be shorter, but would never fit while a client goes on flooding.

const (
	// A preview has at most maxPreviewed targets, whose names have about maxPreviewedBytes at most.
	maxPreviewed, maxPreviewedBytes = 100_000, 4 << 20
	// previewedValues is the number of retained messages that a preview shows.
	previewedValues = 10
	// deletionTime is the timeout for deleting one batch of targets.
	deletionTime = 20 * time.Second
	// maxDigested is the size of the retained messages at which a commit is full. The topology's lock is held
	// for their digests.
	maxDigested = 1 << 20
)

type preview struct {
	apitypes.MQTTPreview
	bytes int // of the targets' names
}

// newPreview refuses unknown parameters, because a misspelt one would select too much. On failure it writes the
// error response, and returns nil.
func newPreview(w http.ResponseWriter, r *http.Request, known ...string) *preview {
	query, err := url.ParseQuery(r.URL.RawQuery)
	for name := range query {
		if !slices.Contains(known, name) {
			err = fmt.Errorf("unknown parameter %q: want %s", name, strings.Join(known, ", "))
		}
	}
	if err != nil {
		badRequest(w, err.Error())
		return nil
	}
	return &preview{MQTTPreview: apitypes.MQTTPreview{Targets: []apitypes.MQTTTarget{}}}
}

func (p *preview) isFull() bool {
	return len(p.Targets) == maxPreviewed || p.bytes >= maxPreviewedBytes
}

func (p *preview) add(name string, version uint64) {
	p.Targets = append(p.Targets, apitypes.MQTTTarget{Name: name, Version: version})
	p.bytes += len(name)
}

// deletedTargets is the result of a deletion.
type deletedTargets struct {
	names    []string
	messages uint64
}

// deleteTargets passes a request's targets to remove, whose result holds even after an error. It logs what was done.
func (s *mqttHandlers) deleteTargets(w http.ResponseWriter, r *http.Request, mqtt MQTTSessions, did, vhost string,
	remove func(context.Context, []apitypes.MQTTTarget) (deletedTargets, error),
) {
	var body apitypes.MQTTDeletion
	if !decodeUpTo(w, r, maxPublication, &body) {
		return
	}
	if len(body.Targets) == 0 || len(body.Targets) > apitypes.MaxMQTTTargets {
		badRequest(w, fmt.Sprintf("targets: want 1 to %d targets of a preview", apitypes.MaxMQTTTargets))
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), deletionTime)
	defer cancel()
	var done deletedTargets
	err := mqtt.CatchUpOnMQTT(ctx) // The preview may be another broker's.
	if err == nil {
		done, err = remove(ctx, body.Targets)
	}
	if len(done.names) > 0 {
		s.logChange(r, did, "vhost", vhost, "first", done.names[0], "deleted", len(done.names), "messages", done.messages,
			"others", strings.Join(done.names[1:], ", "))
	}
	if err != nil {
		s.answerFailure(ctx, w, err)
		return
	}
	writeJSON(w, apitypes.MQTTDeleted{Deleted: len(done.names), Changed: len(body.Targets) - len(done.names), Messages: done.messages})
}

func (s *mqttHandlers) previewSessions(w http.ResponseWriter, r *http.Request, args []string, _ MQTTSessions) {
	p := newPreview(w, r, "client_id", "name", "use_regex", "user", "address", "stem", "away_seconds")
	if p == nil {
		return
	}
	list, _, ok := s.selectSessions(w, r, args)
	if !ok {
		return
	}
	base.Sort(list, byClient)
	var sessions []*mqttstate.Session
	for _, v := range list {
		switch {
		case v.Broker != "":
			p.Spared++
		case p.isFull():
			p.More++
		default:
			p.add(v.Client, v.ID)
			sessions = append(sessions, v.Session)
			if len(v.Will) > 0 {
				p.Wills++
			}
		}
	}
	lengths, incomplete := s.queueLengths(args[0], s.queuesEndingWith(args[0], sessions))
	p.Incomplete = incomplete
	for _, messages := range lengths {
		p.Messages += messages
	}
	writeJSON(w, p.MQTTPreview)
}

// queuesEndingWith returns the sessions' own queues, and the shared ones that have no other member.
func (s *mqttHandlers) queuesEndingWith(vhost string, sessions []*mqttstate.Session) (names []string) {
	leaving := map[string]int{}
	for _, session := range sessions {
		names = append(names, s.ownQueues(vhost, session)...)
		for _, name := range session.SharedQueues() {
			leaving[name]++
		}
	}
	for name, n := range leaving {
		members := read(s.topology, func(state *topology.State) int { return state.MQTT().Of(vhost).Members(name) })
		if n >= members {
			names = append(names, name)
		}
	}
	return names
}

func (s *mqttHandlers) deleteSessions(w http.ResponseWriter, r *http.Request, args []string, mqtt MQTTSessions) {
	vhost := args[0]
	remove := func(ctx context.Context, targets []apitypes.MQTTTarget) (deletedTargets, error) {
		var unchanged []*mqttstate.Session
		for _, target := range targets {
			if session := s.findSession(vhost, target.Name); session != nil && session.ID == target.Version {
				unchanged = append(unchanged, session)
			}
		}
		lengths, _ := s.queueLengths(vhost, s.queuesEndingWith(vhost, unchanged))
		ids := map[string]uint64{}
		for name := range lengths {
			ids[name] = s.idOfQueue(vhost, name)
		}
		ended, err := mqtt.EndMQTTSessions(ctx, vhost, unchanged)
		var done deletedTargets
		for _, session := range ended {
			done.names = append(done.names, session.Client)
		}
		for name, messages := range lengths {
			if s.idOfQueue(vhost, name) != ids[name] {
				done.messages += messages
			}
		}
		return done, err
	}
	s.deleteTargets(w, r, mqtt, "MQTT sessions deleted over http", vhost, remove)
}

// idOfQueue returns 0 if there is no such queue.
func (s *mqttHandlers) idOfQueue(vhost, name string) uint64 {
	if q := read(s.topology, func(state *topology.State) *topology.Queue { return state.Queue(vhost, name) }); q != nil {
		return uint64(q.ID)
	}
	return 0
}

// deleteMQTTSession deletes a session without a preview.
func (s *mqttHandlers) deleteMQTTSession(w http.ResponseWriter, r *http.Request, args []string, mqtt MQTTSessions) {
	s.change(w, r, "MQTT session deleted over http", args[0]+" "+args[1], func(r *http.Request) (bool, error) {
		return false, mqtt.EndMQTTSession(r.Context(), args[0], args[1])
	})
}

func (s *mqttHandlers) previewRetained(w http.ResponseWriter, r *http.Request, args []string, mqtt MQTTSessions) {
	p := newPreview(w, r, "filter", "search")
	if p == nil {
		return
	}
	filter := r.URL.Query().Get("filter")
	found := s.searchRetained(r, mqtt, args[0], filter)
	writable := s.topicRights(r, mqtt, args[0], users.Write, filter)
	for m := range found.all {
		switch {
		case !writable.allowsTopic(m.Topic()):
			p.Spared++
		case p.isFull():
			p.More++
		default:
			p.add(m.Topic(), m.Version())
			p.Messages++
			if len(p.Values) < previewedValues {
				p.Values = append(p.Values, s.retainedExcerpt(m))
			}
		}
	}
	writeResult(w, cmp.Or(found.failure(), writable.err), p.MQTTPreview)
}

func (s *mqttHandlers) deleteRetained(w http.ResponseWriter, r *http.Request, args []string, mqtt MQTTSessions) {
	vhost := args[0]
	remove := func(ctx context.Context, targets []apitypes.MQTTTarget) (done deletedTargets, err error) {
		// The result tells whether a version was right, so a user who can't read could guess values.
		readable := s.topicRights(r, mqtt, vhost, users.Read, "#")
		writable := s.topicRights(r, mqtt, vhost, users.Write, "#")
		for _, t := range targets {
			if !readable.allowsTopic(t.Name) || !writable.allowsTopic(t.Name) {
				return done, cmp.Or(readable.err, writable.err, apitypes.Forbidden("deleting the topic %q needs the rights to read and write it", t.Name))
			}
		}
		for len(targets) > 0 && err == nil {
			var ops []byte
			var results []topology.OpResult
			asked := targets
			s.topology.View(func(state *topology.State) { ops, targets = retainedDeletions(state, vhost, targets) })
			results, err = s.topology.Change(ctx, ops)
			for i, result := range results {
				if result.Code == topology.OK {
					done.names = append(done.names, asked[i].Name)
					done.messages++
				}
			}
		}
		return done, err
	}
	s.deleteTargets(w, r, mqtt, "retained messages deleted over http", vhost, remove)
}

// retainedDeletions returns the ops of one commit, and the targets that remain.
func retainedDeletions(state *topology.State, vhost string, targets []apitypes.MQTTTarget) (ops []byte, rest []apitypes.MQTTTarget) {
	var size int64
	for i, t := range targets {
		if size >= maxDigested {
			return ops, targets[i:]
		}
		key := state.MQTT().RetainedForm().Key(t.Name)
		ops = topology.AppendDeleteRetained(ops, vhost, key, t.Version)
		size += state.MQTT().Of(vhost).RetainedAt(key).Size()
	}
	return ops, nil
}
