package httpserver

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/api/sampling"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// sampledCluster is three brokers that know each other, and sample at injected times. The user "admin"
// has the tag "management", and may access only the vhost "other".
type sampledCluster struct {
	t       *testing.T
	now     time.Time
	servers map[string]*Server
	fakes   map[string]*fakeSource
}

// newSampledCluster returns a cluster whose clock is the given time behind the real one.
func newSampledCluster(t *testing.T, behind time.Duration) *sampledCluster {
	c := &sampledCluster{t, time.Now().Add(-behind).Truncate(time.Minute), map[string]*Server{}, map[string]*fakeSource{}}
	for _, name := range []string{"b1", "b2", "b3"} {
		c.start(name)
	}
	return c
}

// start starts or restarts a broker.
func (c *sampledCluster) start(name string) {
	f := newFake()
	f.node.Name, f.others, f.vhostCounters = name, map[string]*Server{}, map[string]figures.Counters{}
	f.queueList = []apitypes.Queue{{Vhost: "/", Name: "q", Ready: 5, Unacked: 2, Consumers: 1}, {Vhost: "other", Name: "q", Ready: 30, Consumers: 1}}
	f.addUser("admin", "management", "other")
	c.stop(name)
	s := newServer(f)
	for other, server := range c.servers {
		f.others[other], c.fakes[other].others[name] = server, s
	}
	c.servers[name], c.fakes[name] = s, f
}

func (c *sampledCluster) stop(name string) {
	delete(c.servers, name)
	delete(c.fakes, name)
	for _, f := range c.fakes {
		delete(f.others, name)
	}
}

// run lets time pass. Each broker's clients publish 2 messages per second in "/". In "other" they
// publish 1 message per second, which is unroutable.
func (c *sampledCluster) run(d time.Duration) {
	for range d / sampling.DefaultInterval {
		c.now = c.now.Add(sampling.DefaultInterval)
		for _, f := range c.fakes {
			n := f.vhostCounters["other"].Publish + 5
			f.vhostCounters["/"], f.vhostCounters["other"] = figures.Counters{Publish: 2 * n, Redeliver: n}, figures.Counters{Publish: n, DropUnroutable: n}
		}
		for _, s := range c.servers {
			s.sampler.Sample(c.t.Context(), c.now)
		}
	}
}

func getAsAdmin[T any](t *testing.T, s *Server, path string) T {
	t.Helper()
	r := request("GET", path)
	r.SetBasicAuth("admin", "secret")
	return decoded[T](t, serve(s, r))
}

// changesOf prints a history's values without their repetitions.
func changesOf(h apitypes.History) string {
	return fmt.Sprint("ready ", slices.Compact(h.Ready), " published ", slices.Compact(h.Publish),
		" redelivered ", slices.Compact(h.Redeliver), " unroutable ", slices.Compact(h.Unroutable))
}

func TestEveryBrokerHasTheHistoryOfTheWholeCluster(t *testing.T) {
	c := newSampledCluster(t, 2*time.Hour)
	c.run(2 * time.Hour)
	for name, s := range c.servers {
		for query, points := range map[string]int{"": 120, "?age=3600&incr=60": 60, "?age=86400&incr=600": 12} {
			h := get[apitypes.History](t, s, "/api/history"+query)
			if n := len(h.Timestamps); n < points || n > points+1 || h.Timestamps[n-1] != c.now.UnixMilli() || h.Current.Publish != 9 {
				t.Errorf("%s%s: the history is %+v, want about %d points until now, and 9 publishes per second", name, query, h, points)
			}
			if got, want := changesOf(h), "ready [35] published [9] redelivered [3] unroutable [3]"; got != want {
				t.Errorf("%s%s: %s, want %s", name, query, got, want)
			}
		}
	}
}

func TestHistoryShowsOnlyPermittedVhosts(t *testing.T) {
	c := newSampledCluster(t, time.Hour)
	c.run(3 * time.Minute)
	s := c.servers["b2"]
	for _, h := range []apitypes.History{getAsAdmin[apitypes.History](t, s, "/api/history"), get[apitypes.History](t, s, "/api/history/other")} {
		if got, want := changesOf(h), "ready [30] published [3] redelivered [0] unroutable [3]"; got != want || h.Current.Publish != 3 {
			t.Errorf("%s and now %+v, want %s", got, h.Current, want)
		}
	}
	for path, want := range map[string]string{
		"history/%2f": "401", "attention/%2f": "401", "history/none": "404", "attention/none": "404", reportPath: "404",
		"history?age=1h": "400 age must be", "history?age=86401": "400 age must be", "history?incr=0": "400 incr must be",
	} {
		r := request("GET", "/api/"+path)
		r.SetBasicAuth("admin", "secret")
		code, text, _ := strings.Cut(want, " ")
		if w := serve(s, r); fmt.Sprint(w.Code) != code || !strings.Contains(w.Body.String(), text) {
			t.Errorf("%s: %d %s, want %s", path, w.Code, w.Body, want)
		}
	}
}

func TestHistorySurvivesARestart(t *testing.T) {
	c := newSampledCluster(t, 6*time.Minute)
	c.run(3 * time.Minute)
	c.stop("b3")
	c.run(10 * time.Second)
	c.start("b3")
	c.run(2 * time.Minute)
	for name, s := range c.servers {
		h := get[apitypes.History](t, s, "/api/history?columns=publish_rate")
		if got := slices.Compact(h.Publish); len(h.Publish) != 61 || !slices.Equal(got, []float64{9, 6, 9}) {
			t.Errorf("%s has %d points with the publish rates %v, want 61 points with 9, 6 and 9", name, len(h.Publish), got)
		}
	}
}

func TestASilentBrokerIsNamedAndCausesNoSpike(t *testing.T) {
	c := newSampledCluster(t, time.Hour)
	c.run(time.Minute)
	c.fakes["b1"].others["b2"] = nil
	c.run(15 * time.Second)
	s := c.servers["b1"]
	if got := get[apitypes.History](t, s, "/api/history?own=true").Uncounted; !slices.Equal(got, []string{"b2"}) {
		t.Errorf("the uncounted brokers are %v, want b2", got)
	}
	c.fakes["b1"].others["b2"], s.summaryAPI.reporters.silent = c.servers["b2"], nil
	c.run(time.Minute)
	if h := get[apitypes.History](t, s, "/api/history"); !slices.Equal(slices.Compact(h.Publish), []float64{9, 6, 9}) || h.Uncounted != nil {
		t.Errorf("%s without %v, want the publish rates 9, 6 and 9 of all brokers", changesOf(h), h.Uncounted)
	}
}

func TestCasesOfClientsShowOnEveryBrokerUntilTheyEnd(t *testing.T) {
	c := newSampledCluster(t, time.Hour)
	exchange := "events"
	lost := []apitypes.Case{{Vhost: "/", Exchange: &exchange, Messages: 4}}
	c.fakes["b2"].clientCases = apitypes.ClientCases{
		apitypes.ReasonUnroutable:     lost,
		apitypes.ReasonStuckConsumers: {{Vhost: "/", Queue: "q", ConsumerTag: "worker", Messages: 2}, {Vhost: "other", Queue: "q", ConsumerTag: "has acked since"}},
	}
	c.fakes["b3"].clientCases = apitypes.ClientCases{apitypes.ReasonUnroutable: lost, apitypes.ReasonRedeliveryLoop: {{Vhost: "other", Queue: "q", Returns: 9}}}
	c.run(10 * time.Second)
	check := func(what string, found []apitypes.Attention, want string) {
		t.Helper()
		var got []string
		for _, a := range found {
			got = append(got, fmt.Sprintf("%s %d %q %d", a.Reason, a.Count, a.Cases[0].ConsumerTag, a.Cases[0].Messages))
		}
		if strings.Join(got, ", ") != want {
			t.Errorf("%s: the findings are %q, want %s", what, got, want)
		}
	}
	s := c.servers["b1"]
	check("all", get[[]apitypes.Attention](t, s, "/api/attention"), `unroutable 1 "" 8, stuck_consumers 1 "worker" 2, redelivery_loop 1 "" 0`)
	check("a user of one vhost", getAsAdmin[[]apitypes.Attention](t, s, "/api/attention"), `redelivery_loop 1 "" 0`)
	q := get[apitypes.Queue](t, s, "/api/queues/%2f/q")
	check(fmt.Sprint("a queue with ", q.Attention), *q.AttentionDetails, `stuck_consumers 1 "worker" 2`)
	c.fakes["b2"].clientCases = nil
	c.stop("b3")
	c.run(10 * time.Second)
	check("afterwards", get[[]apitypes.Attention](t, s, "/api/attention"), "")
}

func TestOnlyMonitorsSeeAnotherUsersClients(t *testing.T) {
	c, exchange := newSampledCluster(t, time.Hour), ""
	s := c.servers["b1"]
	for user, want := range map[string]bool{"shop": false, "admin": true} {
		channel := &apitypes.ChannelDetails{User: user}
		c.fakes["b1"].clientCases = apitypes.ClientCases{
			apitypes.ReasonUnroutable:     {{Vhost: "other", Exchange: &exchange, Channel: channel}},
			apitypes.ReasonRedeliveryLoop: {{Vhost: "other", Queue: "q", Returns: 9, Channel: channel}},
		}
		c.run(5 * time.Second)
		found := getAsAdmin[[]apitypes.Attention](t, s, "/api/attention")
		found = append(found, *getAsAdmin[apitypes.Queue](t, s, "/api/queues/other/q").AttentionDetails...)
		for _, a := range found {
			if got := a.Cases[0].Channel != nil; got != want || len(found) != 3 {
				t.Errorf("%s, one of %d findings: a plain user sees the client of %s: %t, want %t in 3", a.Reason, len(found), user, got, want)
			}
		}
		if get[[]apitypes.Attention](t, s, "/api/attention")[0].Cases[0].Channel == nil {
			t.Errorf("an administrator doesn't see the client of %s, want it shown", user)
		}
	}
}
