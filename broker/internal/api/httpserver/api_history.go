package httpserver

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/api/sampling"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// maxHistoryAge is the largest value of the parameters "age" and "incr", in seconds.
const maxHistoryAge = 24 * 60 * 60

// history responds with the cluster's backlog and rates, in one vhost or in all that the user may see.
func (s *summaryHandlers) history(w http.ResponseWriter, r *http.Request, args []string) {
	if !s.checkPath(w, r, args) {
		return
	}
	wanted, err := historyWindow(r)
	if err != nil {
		badRequest(w, err.Error())
		return
	}
	viewer, vhosts := viewerOf(r), args
	all := len(args) == 0 && viewer.has(monitoring) // The overview's totals follow the same rule.
	if len(args) == 0 && !all {
		for _, v := range read(s.topology, (*topology.State).Vhosts) {
			if viewer.mayAccess(v.Name) {
				vhosts = append(vhosts, v.Name)
			}
		}
	}
	v := s.sampler.History(wanted, all, vhosts)
	// The history is in memory. After a restart, the other brokers know the earlier part.
	if len(v.Timestamps) == 0 || time.Since(time.UnixMilli(v.Timestamps[0])) < wanted.Age-wanted.Step-time.Minute {
		query := url.Values{"age": {r.URL.Query().Get("age")}, "incr": {r.URL.Query().Get("incr")}} // The merge needs all columns.
		for _, a := range s.peers.askOthers(w, r, pathOf(r)+"?"+query.Encode()) {
			var other apitypes.History
			if a.decode(&other) {
				prependHistory(&v, &other)
			}
		}
	}
	writeObject(w, r, v)
}

// historyWindow reads the parameters "age" and "incr". The default is 120 points in ten minutes.
func historyWindow(r *http.Request) (sampling.Window, error) {
	read := func(name string, otherwise int) (time.Duration, error) {
		text := r.URL.Query().Get(name)
		n, err := positive(text, otherwise)
		if err != nil || n > maxHistoryAge {
			return 0, fmt.Errorf("%s must be a number of seconds from 1 to %d, not %q", name, maxHistoryAge, text)
		}
		return time.Duration(n) * time.Second, nil
	}
	age, err := read("age", 600)
	if err != nil {
		return sampling.Window{}, err
	}
	incr, err := read("incr", int(age.Seconds())/120)
	return sampling.Window{Age: age, Step: incr}, err
}

// prependHistory adds those points of another broker's history that are older than all points of h.
func prependHistory(h, other *apitypes.History) {
	n := len(other.Timestamps)
	if len(h.Timestamps) > 0 {
		n, _ = slices.BinarySearch(other.Timestamps, h.Timestamps[0])
	}
	prepend(&h.Timestamps, other.Timestamps, n)
	prepend(&h.Ready, other.Ready, n)
	prepend(&h.Unacked, other.Unacked, n)
	prepend(&h.Delayed, other.Delayed, n)
	prepend(&h.Publish, other.Publish, n)
	prepend(&h.Deliver, other.Deliver, n)
	prepend(&h.Ack, other.Ack, n)
	prepend(&h.Redeliver, other.Redeliver, n)
	prepend(&h.Unroutable, other.Unroutable, n)
}

// prepend inserts the first n of the older values. Missing values are zero.
func prepend[T any](to *[]T, older []T, n int) {
	joined := make([]T, n, n+len(*to))
	copy(joined, older)
	*to = append(joined, *to...)
}

// reportPath is the route of a broker's report on its clients. Only other brokers can request it.
const reportPath = "client-report"

func (s *summaryHandlers) clientReport(w http.ResponseWriter, _ *http.Request, _ []string) {
	writeJSON(w, s.sampler.ClientReport())
}

// askReports implements sampling.Config.AskReports. It waits up to othersTime for a silent broker.
func (s *summaryHandlers) askReports(ctx context.Context) map[string]*sampling.ClientReport {
	source := s.source
	reports := make(map[string]*sampling.ClientReport)
	for _, a := range s.reporters.askAll(ctx, source, question{Method: http.MethodGet}, inquiry{path: reportPath, to: source.Others()}) {
		report := new(sampling.ClientReport)
		if !a.decode(report) {
			report = nil
		}
		reports[a.broker] = report
	}
	return reports
}
