package httpserver

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// samplesOf formats the samples of a details object as value@age, with the age in seconds.
func samplesOf(details any, now time.Time) (text string) {
	for _, s := range details.(object)["samples"].([]any) {
		sample := s.(object)
		text += fmt.Sprintf("%v@%v ", sample["sample"], now.Unix()-int64(sample["timestamp"].(float64))/1000)
	}
	return text
}

func TestHistoryIsIncludedOnRequest(t *testing.T) {
	f := newFake()
	f.totals.Publish = 0
	s := newServer(f)
	now := time.Unix(1_000_000_800, 0)
	wait := func(minutes int, publishes uint64) {
		for range minutes * 12 {
			now = now.Add(5 * time.Second)
			f.queueList[0].Publish += publishes
			f.queueList[0].Ready += publishes
			f.totals.Publish += publishes
			s.sampler.Sample(t.Context(), now)
		}
	}
	wait(60, 0)
	wait(30, 1)
	wait(30, 0)
	for _, c := range []struct{ query, want string }{
		{"msg_rates_age=15&msg_rates_incr=5", "360@0 360@5 360@10 "},
		{"msg_rates_age=7200&msg_rates_incr=1800", "360@0 360@1800 0@3600 0@5400 "},
		{"msg_rates_age=3000&msg_rates_incr=600", "360@0 360@600 360@1200 360@1800 240@2400 "},
		{"msg_rates_age=999999&msg_rates_incr=3600", "360@0 0@3600 "},
	} {
		for _, path := range []string{"queues/%2f/q2?", "overview?"} {
			stats := get[object](t, s, "/api/"+path+c.query)["message_stats"].(object)
			if got := samplesOf(stats["publish_details"], now); got != c.want {
				t.Errorf("%s%s: the samples are %s, want %s", path, c.query, got, c.want)
			}
		}
	}
	idle := get[[]object](t, s, "/api/queues?lengths_age=3600&lengths_incr=1200")[0]
	details := get[object](t, s, "/api/queues/%2f/q2?lengths_age=3600&lengths_incr=1200")["messages_ready_details"].(object)
	ready := f.queueList[0].Ready
	if got, want := samplesOf(details, now), fmt.Sprintf("%d@0 %d@1200 %d@2400 ", ready, ready, ready-120); got != want || details["avg"] != float64(ready)-40 || details["avg_rate"] != 0.05 {
		t.Errorf("the samples are %s, want %s with matching avg and avg_rate; the details are %v", got, want, details)
	}
	if idle["name"] == "q2" || samplesOf(idle["messages_details"], now) == "" {
		t.Errorf("the first queue is %v, want an idle queue with samples", idle)
	}
	for _, query := range []string{"lengths_age=10", "lengths_age=x&lengths_incr=5", "lengths_age=999999999&lengths_incr=1", "lengths_age=60&lengths_incr=0"} {
		if d := get[object](t, s, "/api/queues/%2f/q2?"+query)["messages_details"].(object); d["samples"] != nil {
			t.Errorf("%s: the details are %v, want no samples", query, d)
		}
	}
}

// The brokers are out of step: one has already taken the latest sample, while the others lag behind.
func TestHistoryIsSummedAcrossBrokers(t *testing.T) {
	s, fakes := brokersOf()
	for i, f := range fakes {
		server := s
		if i > 0 {
			server = fakes[0].others[f.node.Name]
		}
		for second := int64(0); second < 600-int64(i)*5; second += 5 {
			f.totals.Publish = uint64(second)
			server.sampler.Sample(t.Context(), time.Unix(1_000_000_800+second, 0))
		}
	}
	d := get[apitypes.Overview](t, s, "/api/overview?msg_rates_age=300&msg_rates_incr=60").MessageStats.Publish
	for i, sample := range d.Samples {
		if want := uint64(540-i*60) * 3; sample.Value != want {
			t.Errorf("the summed sample is %d, want %d", sample.Value, want)
		}
	}
	d = get[apitypes.Overview](t, s, "/api/overview?msg_rates_age=50&msg_rates_incr=5").MessageStats.Publish
	if len(d.Samples) != 10 || d.Samples[0].Value != 595+590+585 {
		t.Errorf("the samples are %+v, want 10 samples, of which the first is the sum of each broker's newest sample", d.Samples)
	}
}

func TestOversizedHistoryRequestIsRefused(t *testing.T) {
	f := newFake()
	for i := range 200 {
		f.queueList = append(f.queueList, apitypes.Queue{Vhost: "/", Name: fmt.Sprint("more", i)})
	}
	s := newServer(f)
	const day = "lengths_age=86400&lengths_incr=60&msg_rates_age=86400&msg_rates_incr=60"
	if w := serve(s, request("GET", "/api/queues?"+day)); w.Code != 400 || !strings.Contains(body(w), "page_size") {
		t.Errorf("a request for a day's history of all queues got status %d, want 400 with a hint to use page_size", w.Code)
	}
	for _, path := range []string{"queues?page=1&page_size=20&", "queues?page=1&name=q2&", "queues/%2f/q2?", "overview?"} {
		expectStatus(t, path, serve(s, request("GET", "/api/"+path+day)), 200)
	}
}
