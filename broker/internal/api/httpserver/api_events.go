package httpserver

import (
	"cmp"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/journal"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// Author and Journaled implement journal.Requester.
func (v *viewer) Author() journal.Author {
	return journal.Author{User: cmp.Or(v.name, users.Operator), Address: v.address, Via: journal.ViaHTTP}
}

func (v *viewer) Journaled() { v.isJournaled.Store(true) }

// eventQuery selects a part of the history.
type eventQuery struct {
	after, before uint64 // ids
	seconds       uint64 // the greatest age
	limit         uint64
	vhost, user   string
	name          string   // the whole name
	words         []string // in lower case
}

// eventQueryOf writes the error response on failure.
func eventQueryOf(w http.ResponseWriter, r *http.Request) (q eventQuery, ok bool) {
	given := r.URL.Query()
	q = eventQuery{
		before: math.MaxUint64, seconds: math.MaxUint64, limit: defaultPageSize,
		vhost: given.Get("vhost"), user: given.Get("user"), name: given.Get("name"),
		words: strings.Fields(strings.ToLower(given.Get("search"))),
	}
	if len(given.Get("search")) > maxFilter {
		badRequest(w, fmt.Sprintf("search: want at most %d bytes", maxFilter))
		return q, false
	}
	for name, into := range map[string]*uint64{"after": &q.after, "before": &q.before, "seconds": &q.seconds, "limit": &q.limit} {
		if given.Get(name) == "" {
			continue
		}
		n, err := strconv.ParseUint(given.Get(name), 10, 64)
		if err != nil {
			badRequest(w, name+": want a whole number from 0 on")
			return q, false
		}
		*into = n
	}
	return q, true
}

func (q *eventQuery) matches(e *apitypes.Event) bool {
	if e.ID >= q.before || time.Since(e.Time).Seconds() > float64(q.seconds) {
		return false
	}
	if (q.vhost != "" && e.Vhost != q.vhost) || (q.user != "" && e.User != q.user) || (q.name != "" && e.Name != q.name) {
		return false
	}
	text := strings.ToLower(strings.Join([]string{e.Kind, e.Vhost, e.Name, e.Details, e.User, e.Address, e.Via, e.Node}, " "))
	for _, word := range q.words {
		if !strings.Contains(text, word) {
			return false
		}
	}
	return true
}

// visibleEvents returns a filter for the viewer's rights. It must see all entries, newest first.
func visibleEvents(v *viewer) func(*journal.Entry) bool {
	mayAccess := v.cachedMayAccess()
	deleted := make(map[string]bool) // An earlier vhost of the same name may have belonged to others.
	return func(e *journal.Entry) bool {
		if v.has(administrating) {
			return true
		}
		if e.Kind == topology.VhostDeleted {
			deleted[e.Vhost] = true
		}
		subject, _, _ := strings.Cut(e.Kind, ".")
		switch subject {
		case "queue", "exchange", "binding", "policy", "messages", "move", "delays", "offset", "stream":
			return e.Vhost != "" && !deleted[e.Vhost] && mayAccess(e.Vhost)
		}
		return false
	}
}

// eventView names the author only to a viewer who may see that user's connections.
func eventView(v *viewer, e *journal.Entry) apitypes.Event {
	view := apitypes.Event{
		ID: e.ID, Time: time.Unix(0, e.Time).UTC().Truncate(time.Millisecond), Kind: e.Kind, Vhost: e.Vhost, Name: e.Name,
		Details: e.Details, Via: e.By.Via, Node: e.By.Broker,
	}
	if v.owns(e.By.User) {
		view.User, view.Address = e.By.User, e.By.Address
	}
	return view
}

// events lists the history of changes.
func (s *summaryHandlers) events(w http.ResponseWriter, r *http.Request, _ []string) {
	q, ok := eventQueryOf(w, r)
	if !ok {
		return
	}
	v, changes := viewerOf(r), read(s.topology, (*topology.State).Journal)
	isVisible := visibleEvents(v)
	found := apitypes.Events{Items: []apitypes.Event{}, Last: changes.Last()}
	expected := found.Last
	for e := range changes.After(q.after) {
		found.Missed += expected - e.ID
		expected = e.ID - 1
		view := eventView(v, &e)
		if !isVisible(&e) || !q.matches(&view) {
			continue
		}
		if uint64(len(found.Items)) == q.limit {
			found.More = true
			break
		}
		found.Items = append(found.Items, view)
	}
	if !found.More && expected > q.after {
		found.Missed += expected - q.after
	}
	writeJSON(w, found)
}
