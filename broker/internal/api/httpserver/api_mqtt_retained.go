package httpserver

import (
	"bytes"
	"cmp"
	"errors"
	"iter"
	"net/http"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/protocol/mqttserver"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

var errSlowSearch = errors.New("the search took too long: use a narrower filter")

// retainedSearch finds the retained messages that a request selects, and that its viewer may read.
type retainedSearch struct {
	now         int64 // the cluster's time, in milliseconds
	snapshot    iter.Seq[*mqttstate.Retained]
	rights      *topicRights
	text        []byte // ?search, in lower case
	lowered     []byte // a buffer for contains
	shouldAbort func(int) bool
	form        mqttstate.KeyForm // of the messages' keys

	readable int   // counts the messages with and without the text
	err      error // why all has ended early
}

// searchRetained begins a search among the topics that a filter matches.
func (s *mqttHandlers) searchRetained(r *http.Request, mqtt MQTTSessions, vhost, filter string) *retainedSearch {
	f := &retainedSearch{
		rights:      s.topicRights(r, mqtt, vhost, users.Read, filter),
		text:        appendLower(nil, []byte(r.URL.Query().Get("search"))),
		shouldAbort: abortCheck(r),
		now:         s.clock.Now().UnixMilli(),
	}
	if !mqttstate.IsFilter(filter) {
		f.err = apitypes.Invalid("filter: want a topic, in which + may stand for one level, and a final # for the rest")
		return f
	}
	s.topology.View(func(state *topology.State) {
		f.form = state.MQTT().RetainedForm()
		f.snapshot = state.MQTT().Of(vhost).Matching(f.form, filter)
	})
	return f
}

// failure returns an error if the search has not seen all its messages.
func (f *retainedSearch) failure() error { return cmp.Or(f.err, f.rights.err) }

// all yields the messages in the order of their topics. The caller must then check failure.
func (f *retainedSearch) all(yield func(*mqttstate.Retained) bool) {
	if f.failure() != nil {
		return
	}
	looked := 0
	for m := range f.snapshot {
		looked++
		if f.shouldAbort(looked) {
			f.err = errSlowSearch
			return
		}
		if m.HasExpired(f.now) || !f.rights.allowsTopic(m.Topic()) {
			continue
		}
		f.readable++
		if f.hasText(m) && !yield(m) {
			return
		}
	}
}

func (f *retainedSearch) hasText(m *mqttstate.Retained) bool {
	if len(f.text) == 0 {
		return true
	}
	topic, payload := m.Content()
	return f.contains(topic) || f.contains(payload)
}

func (f *retainedSearch) contains(b []byte) bool {
	f.lowered = appendLower(f.lowered[:0], b)
	return bytes.Contains(f.lowered, f.text)
}

// appendLower appends bytes with the letters A to Z in lower case. bytes.ToLower would allocate for each message.
func appendLower(dst, b []byte) []byte {
	for _, c := range b {
		if 'A' <= c && c <= 'Z' {
			c += 'a' - 'A'
		}
		dst = append(dst, c)
	}
	return dst
}

// writeFound responds with one page of a search's results. It only counts the others.
func writeFound[T, V any](w http.ResponseWriter, r *http.Request, f *retainedSearch, results iter.Seq[T], view func(T) V) {
	wanted, ok := pageOf(w, r)
	if !ok {
		return
	}
	items, found := []V{}, 0
	for result := range results {
		if found/wanted.size == wanted.number-1 {
			items = append(items, view(result))
		}
		found++
	}
	if err := f.failure(); err != nil {
		writeFailure(w, err)
	} else if _, _, ok := wanted.cut(w, found); ok {
		wanted.write(w, items, len(items), found, f.readable)
	}
}

func (s *mqttHandlers) retainedExcerpt(m *mqttstate.Retained) apitypes.MQTTMessage {
	return mqttserver.DescribeRetained(m, false, s.clock)
}

func (s *mqttHandlers) retainedList(w http.ResponseWriter, r *http.Request, args []string, mqtt MQTTSessions) {
	f := s.searchRetained(r, mqtt, args[0], cmp.Or(r.URL.Query().Get("filter"), "#"))
	writeFound(w, r, f, f.all, s.retainedExcerpt)
}

// retainedTree lists one level of the tree of topics. O(messages below it).
func (s *mqttHandlers) retainedTree(w http.ResponseWriter, r *http.Request, args []string, mqtt MQTTSessions) {
	under := r.URL.Query().Get("under")
	if strings.ContainsAny(under, "+#") || (under != "" && !strings.HasSuffix(under, "/")) {
		badRequest(w, "under: want a topic with a final slash, and without wildcards")
		return
	}
	f := s.searchRetained(r, mqtt, args[0], under+"+/#")
	form := f.form
	writeFound(w, r, f, mqttstate.Branches(f.all, form.Key(under)), func(b mqttstate.Branch) apitypes.MQTTBranch {
		topic := form.AppendTopic(nil, []byte(b.Key+".")) // Sparkplug's first level has its dot only before another level.
		view := apitypes.MQTTBranch{Topic: string(topic[:len(topic)-1]), Below: b.Below}
		if b.Own != nil {
			view.Message = new(s.retainedExcerpt(b.Own))
		}
		return view
	})
}

// retainedMessage responds with one whole message. A topic that the viewer may not read looks like one without any.
func (s *mqttHandlers) retainedMessage(w http.ResponseWriter, r *http.Request, args []string, mqtt MQTTSessions) {
	topic := r.URL.Query().Get("topic")
	if topic == "" || strings.ContainsAny(topic, "+#") {
		badRequest(w, "topic: want a topic without wildcards")
		return
	}
	f := s.searchRetained(r, mqtt, args[0], topic)
	var found *mqttstate.Retained
	for m := range f.all {
		found = m
	}
	if found == nil {
		writeFailure(w, cmp.Or(f.failure(), apitypes.ErrNotFound))
		return
	}
	writeJSON(w, mqttserver.DescribeRetained(found, true, s.clock))
}
