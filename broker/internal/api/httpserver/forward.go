package httpserver

import (
	"cmp"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/backlog"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// peers queries the other brokers. A broker knows only its own clients, so it needs them to answer for the whole cluster.
type peers struct {
	*local
	source peerSource
	others others
}

type peerSource interface {
	Others
	Queue(vhost, name string) (apitypes.Queue, []apitypes.Consumer, error)
}

// names returns the brokers that can be queried.
func (s *peers) names() []string { return s.source.Others() }

// askOthers sends a GET request for path to all other brokers.
func (s *peers) askOthers(w http.ResponseWriter, r *http.Request, path string) []reply {
	return s.ask(w, r, inquiry{path: path, to: s.names()})
}

// askForLists sends the request for a list to all other brokers. A broker that refuses counts as missing too:
// its release may lack the route.
func (s *peers) askForLists(w http.ResponseWriter, r *http.Request) []reply {
	s.noteUnreachable(w, r)
	replies := s.askOthers(w, r, pathOf(r))
	var missing []string
	for _, a := range replies {
		if a.status != http.StatusOK {
			missing = append(missing, a.broker)
		}
	}
	if missing != nil {
		w.Header().Set(missingHeader, strings.Join(missing, ", "))
	}
	return replies
}

// noteUnreachable sets unreachableHeader. Such a broker may be paused or partitioned, and still have clients.
func (s *peers) noteUnreachable(w http.ResponseWriter, r *http.Request) {
	if ownOnly(r) {
		return
	}
	asked := s.names()
	var names []string
	for _, b := range s.brokers() {
		hasClients := b.State != "removed" && b.State != "standby"
		if hasClients && b.Name != s.self() && !slices.Contains(asked, b.Name) {
			names = append(names, b.Name)
		}
	}
	if names != nil {
		w.Header().Set(unreachableHeader, strings.Join(names, ", "))
	}
}

// pathOf returns the request's path without the /api/ prefix.
func pathOf(r *http.Request) string { return strings.TrimPrefix(r.URL.EscapedPath(), apiPrefix) }

func pathAndQueryOf(r *http.Request) string { return strings.TrimPrefix(r.URL.RequestURI(), apiPrefix) }

// forwardToOwner answers a request for an object that this broker lacks. It first locates the
// object with a GET, so that a request that changes the object goes to only one broker.
func (s *peers) forwardToOwner(w http.ResponseWriter, r *http.Request) {
	path := pathAndQueryOf(r)
	changes := r.Method != http.MethodGet && r.Method != http.MethodHead
	replies := s.ask(w, r, inquiry{path: path, to: s.names(), all: changes})
	i := slices.IndexFunc(replies, func(a reply) bool { return a.status != 0 && a.status != http.StatusNotFound })
	if i < 0 {
		if silent := silentOf(replies); silent != nil {
			noAnswer(w, silent)
		} else {
			s.noteUnreachable(w, r)
			notFound(w)
		}
		return
	}
	a := replies[i]
	if changes {
		a = s.ask(w, r, inquiry{method: r.Method, path: path, to: []string{a.broker}, all: true})[0]
	}
	if a.status == 0 {
		noAnswer(w, []string{a.broker})
	} else {
		writeRaw(w, a.status, a.body)
	}
}

func noAnswer(w http.ResponseWriter, brokers []string) {
	writeError(w, http.StatusServiceUnavailable, "no_answer", "no answer in time from "+strings.Join(brokers, ", "))
}

func writeRaw(w http.ResponseWriter, status int, body []byte) {
	if len(body) > 0 {
		w.Header().Set("Content-Type", "application/json")
	}
	w.WriteHeader(status)
	_, _ = w.Write(body)
}

// clientNames is a boolean query parameter. If it is true, the name filter also matches the names
// that clients gave to their connections.
const clientNames = "client_names"

// givenNames lists the JSON paths at which the API's objects hold client-provided names.
var givenNames = []string{"user_provided_name", "container_id", "connection_details.user_provided_name", "channel_details.user_provided_name"}

// writeAll is like writeList, but merges the items of all brokers. The argument "by" lists the JSON
// fields to sort on. The last of these fields must hold the item's name.
func writeAll[T, V any](s *peers, w http.ResponseWriter, r *http.Request, items []T, name func(*T) string, view func(*T) V, by ...string) {
	others := s.askForLists(w, r)
	if len(others) == 0 && !isSet(r, clientNames) {
		writeList(w, r, items, name, view)
		return
	}
	type item struct {
		raw  json.RawMessage
		keys []gjson.Result
	}
	var all []item
	add := func(raw []byte) { all = append(all, item{raw, gjson.GetManyBytes(raw, by...)}) }
	for i := range items {
		add(marshal(view(&items[i])))
	}
	for _, a := range others {
		if a.status == http.StatusOK {
			gjson.ParseBytes(a.body).ForEach(func(_, one gjson.Result) bool {
				add([]byte(one.Raw))
				return true
			})
		}
	}
	base.SortStable(all, func(a, b item) int { return slices.CompareFunc(a.keys, b.keys, compareJSON) })
	clients := isSet(r, clientNames)
	writeList(w, r, all, func(i *item) string {
		if !clients {
			return i.keys[len(by)-1].Str
		}
		var names []string
		for _, found := range append(gjson.GetManyBytes(i.raw, givenNames...), i.keys[len(by)-1]) {
			names = append(names, found.Str)
		}
		return strings.Join(names, "\n")
	}, func(i *item) json.RawMessage { return i.raw })
}

const (
	// leaderTime is how long a queue's leader may take to move messages.
	leaderTime = 30 * time.Second
)

// forwardedToLeader forwards a request about a queue's messages to the queue's leader, and reports
// whether it wrote a response. It returns false if this broker must handle the request itself.
func (s *peers) forwardedToLeader(w http.ResponseWriter, r *http.Request, args []string, body json.RawMessage) bool {
	q, _, err := s.source.Queue(args[0], args[1])
	if err != nil {
		writeFailure(w, backlog.NoQueue(args[0], args[1]))
		return true
	}
	if q.Node == s.self() || ownOnly(r) {
		return false
	}
	path := pathAndQueryOf(r)
	replies := s.ask(w, r, inquiry{method: r.Method, path: path, to: []string{q.Node}, all: true, body: body, time: leaderTime})
	if len(replies) == 0 || replies[0].status == 0 {
		reason := "no answer from " + q.Node + ", the queue's last known leader: try again"
		if q.Node == "" {
			reason = "this broker knows no leader of the queue yet: try again"
		}
		writeErrorOfKind(w, http.StatusServiceUnavailable, "no_answer", reason, apitypes.KindOf(s.outage()))
		return true
	}
	writeRaw(w, replies[0].status, replies[0].body)
	return true
}

// forwardedTo forwards the request to a broker, and reports whether it relayed a response.
func (s *peers) forwardedTo(w http.ResponseWriter, r *http.Request, broker string) bool {
	path := pathOf(r) + "?" + r.URL.RawQuery
	for _, a := range s.ask(w, r, inquiry{path: path, to: []string{broker}}) {
		if a.status != 0 {
			writeRaw(w, a.status, a.body)
			return true
		}
	}
	return false
}

// ask queries brokers concurrently. If some do not respond, it lists them in the response header
// missingHeader.
func (s *peers) ask(w http.ResponseWriter, r *http.Request, i inquiry) []reply {
	if len(i.to) == 0 || ownOnly(r) {
		return nil
	}
	begun := time.Now()
	i.method = cmp.Or(i.method, http.MethodGet)
	replies := s.others.askAll(r.Context(), s.source, question{Method: i.method, Reason: r.Header.Get("X-Reason"), Body: i.body}.by(viewerOf(r)), i)
	if a, is := w.(*answer); is {
		a.waited += time.Since(begun)
	}
	if silent := silentOf(replies); silent != nil {
		w.Header().Set(missingHeader, strings.Join(silent, ", "))
	}
	return replies
}
