package sampling

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// A broker sees only its own clients. So in each round of sampling, every broker asks the others for a
// report on their clients. Each broker then has the whole cluster's history, which stays complete when
// another broker stops. Summing the brokers' histories on request would lose the stopped broker's part.

// flow counts the messages that were published, delivered, acked, redelivered and unroutable.
type flow [5]uint64

// ClientReport is a broker's report on its clients. It travels as JSON.
type ClientReport struct {
	Flows map[string]flow      `json:"flows"` // by vhost, since the broker's start
	Cases apitypes.ClientCases `json:"cases"` // as of the broker's last round
}

// clientNews is the result of one round of reports.
type clientNews struct {
	flows     map[string]flow // by vhost, since the previous round
	cases     apitypes.ClientCases
	uncounted []string // the running brokers that sent no report
}

// clientReports collects the reports of all brokers.
type clientReports struct {
	source Source
	ask    func(context.Context) map[string]*ClientReport // see Config.AskReports
	// last holds the previous round's reports by broker, with "" for this one. The sampling goroutine owns
	// it. Older reports are dropped, because the messages of several rounds would show as a spike in one.
	last map[string]*ClientReport

	mu struct {
		sync.Mutex
		cases apitypes.ClientCases // of this broker's clients; replaced, never changed
	}
}

// ClientReport returns this broker's report, for the other brokers.
func (s *Sampler) ClientReport() *ClientReport { return s.clients.own() }

func (c *clientReports) own() *ClientReport {
	report := &ClientReport{Flows: make(map[string]flow)}
	for vhost, n := range c.source.VhostCounters() {
		report.Flows[vhost] = flow{n.Publish, n.DeliverGet(), n.Ack, n.Redeliver, n.DropUnroutable + n.ReturnUnroutable}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	report.Cases = c.mu.cases
	return report
}

// collect takes one round of reports. It may wait for a silent broker.
func (c *clientReports) collect(ctx context.Context, now time.Time) clientNews {
	cases := c.source.ClientCases(now)
	c.mu.Lock()
	c.mu.cases = cases
	c.mu.Unlock()
	news := clientNews{flows: make(map[string]flow), cases: make(apitypes.ClientCases)}
	reports := map[string]*ClientReport{"": c.own()}
	for broker, report := range c.ask(ctx) {
		if report != nil {
			reports[broker] = report
		} else {
			news.uncounted = append(news.uncounted, broker)
		}
	}
	slices.Sort(news.uncounted)
	for _, broker := range slices.Sorted(maps.Keys(reports)) { // A fixed order keeps the shown cases steady.
		news.add(c.last[broker], reports[broker])
	}
	c.last = reports
	return news
}

// add adds a broker's cases, and the messages since its last report, which may be nil.
func (news *clientNews) add(last, report *ClientReport) {
	for reason, cases := range report.Cases {
		news.cases[reason] = append(news.cases[reason], cases...)
	}
	if last == nil {
		return
	}
	for vhost, counted := range report.Flows {
		sum, before := news.flows[vhost], last.Flows[vhost]
		for i, n := range counted {
			sum[i] += n - min(before[i], n) // A counter falls if its broker restarts, or if its vhost is created again.
		}
		news.flows[vhost] = sum
	}
}
