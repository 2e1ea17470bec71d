package httpserver

import (
	"testing"
	"time"

	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/broker/internal/api/sampling"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

func TestUnknownQueueRatesAreOmitted(t *testing.T) {
	f := newFake()
	f.queueList = f.queueList[:1]
	s, q := newServer(f), &f.queueList[0]
	q.Members = []string{"b1", "b2", "b3"}
	for i, step := range []struct {
		name                 string
		published, acked     uint64
		stale                bool
		epoch                uint64
		publishRate, ackRate string
	}{
		{"the broker has just started", 50, 50, false, 1, "", ""},
		{"a second sample", 100, 100, false, 1, "10.0", "10.0"},
		{"the leader does not answer", 100, 100, true, 1, "", ""},
		{"the leader answers again", 200, 200, false, 1, "", ""},
		{"the leader's next sample", 250, 250, false, 1, "10.0", "10.0"},
		{"a new leader", 300, 260, false, 2, "10.0", ""},
		{"the new leader's second sample", 350, 310, false, 2, "10.0", "10.0"},
	} {
		q.Publish, q.Ack, q.Stale, q.Epoch = step.published, step.acked, step.stale, step.epoch
		s.sampler.Sample(t.Context(), time.Unix(1000+5*int64(i), 0))
		for _, path := range []string{"/api/queues/%2f/q2", "/api/vhosts/%2f"} {
			stats := gjson.Get(body(serve(s, request("GET", path))), "message_stats")
			publish, ack := stats.Get("publish_details.rate").Raw, stats.Get("ack_details.rate").Raw
			if !stats.Exists() || publish != step.publishRate || ack != step.ackRate {
				t.Errorf("%s, %s: publish rate %q and ack rate %q, want %q and %q", step.name, path, publish, ack, step.publishRate, step.ackRate)
			}
		}
		if rate := get[apitypes.Queue](t, s, "/api/queues/%2f/q2").MessageStats.Ack.Rate; rate.Known() != (step.ackRate != "") {
			t.Errorf("%s: a client reads the rate %v, want %q", step.name, rate, step.ackRate)
		}
	}
	past := body(serve(s, request("GET", "/api/queues/%2f/q2?msg_rates_age=60&msg_rates_incr=5")))
	if got, want := gjson.Get(past, "message_stats.publish_details.samples.#.sample").Raw, "[350,300,250,200,100,50]"; got != want {
		t.Errorf("the samples are %s, want %s, which omits the stale sample", got, want)
	}
}

func TestOverviewTotalsSurvivePeerRestart(t *testing.T) {
	s, fakes := brokersOf()
	check := func(when, query string, want uint64) {
		t.Helper()
		if got := get[apitypes.Overview](t, s, "/api/overview"+query).MessageStats.Publish.Total; got != want {
			t.Errorf("%s: the overview counts %d publishes, want %d", when, got, want)
		}
	}
	check("with all brokers", "", 30)
	s.sampler.Peers().Take(sampling.WholeBroker, "b2", time.Now().Add(-time.Hour), new(apitypes.Overview).Totals())
	check("after an outdated reply from b2", "", 30)
	b2 := fakes[0].others["b2"]
	delete(fakes[0].others, "b2")
	check("with b2 down", "", 30)
	fakes[0].others["b2"], fakes[1].totals.Publish = b2, 3
	check("after b2's restart", "", 33)
	check("for b1 alone", "?own=true", 10)
}

func TestTheOverviewHasNoRatesWhileABrokerIsSilent(t *testing.T) {
	s, fakes := brokersOf()
	fakes[0].others["b2"] = nil
	if rate := get[apitypes.Overview](t, s, "/api/overview").MessageStats.Ack.Rate; rate.Known() {
		t.Errorf("the ack rate is %v, want an unknown rate", rate)
	}
}

func TestExchangeTotalsSurvivePeerRestart(t *testing.T) {
	s, fakes := brokersOf()
	check := func(when, query string, want uint64, wantRate string) {
		t.Helper()
		stats := gjson.Get(body(serve(s, request("GET", "/api/exchanges/%2f/x"+query))), "message_stats")
		if got, rate := stats.Get("publish_in").Uint(), stats.Get("publish_in_details.rate").Raw; got != want || rate != wantRate {
			t.Errorf("%s: the exchange counts %d publishes at the rate %q, want %d at %q", when, got, rate, want, wantRate)
		}
	}
	check("with all brokers", "", 15, "0")
	b2 := fakes[0].others["b2"]
	delete(fakes[0].others, "b2")
	s.sampler.Sample(t.Context(), time.Unix(1000, 0))
	check("with b2 down", "", 15, "0")
	fakes[0].others["b2"], fakes[1].exchangeList[0].MessageStats.PublishIn = b2, 2
	check("after b2's restart", "", 17, "0")
	fakes[0].others["b2"] = nil
	check("with b2 silent", "", 17, "")
	check("for b1 alone", "?own=true", 5, "0")
	fakes[0].exchangeList = nil
	s.sampler.Sample(t.Context(), time.Unix(1005, 0))
	var left apitypes.ExchangeStats
	s.sampler.Peers().AddTo(apitypes.QueueName{Vhost: "/", Name: "x"}, left.Totals())
	if left.PublishIn != 0 {
		t.Errorf("the deleted exchange still counts %d publishes of other brokers, want 0", left.PublishIn)
	}
}
