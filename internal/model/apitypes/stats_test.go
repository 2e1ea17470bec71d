package apitypes

import (
	"encoding/json"
	"math"
	"reflect"
	"testing"
)

func TestMessageStatsJSONRoundTrip(t *testing.T) {
	var want MessageStats
	for i, n := range want.named() {
		*n.counter = Counter{Total: math.MaxUint64 - uint64(i), Details: Details{Rate: Rate(i) + 0.5}}
	}
	want.Get.Samples = []Sample{{2, 10_000}, {1, 5_000}}
	text, err := json.Marshal(want)
	if err != nil {
		t.Fatal(err)
	}
	var got MessageStats
	if err := json.Unmarshal(text, &got); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("Unmarshal returned error %v and read %s as %+v, want the original stats", err, text, got)
	}
	var fields map[string]any
	if err := json.Unmarshal(text, &fields); err != nil || len(fields) != 2*reflect.TypeFor[MessageStats]().NumField() {
		t.Errorf("Unmarshal returned error %v and found %d fields in %s, want two per counter", err, len(fields), text)
	}
}

// RabbitMQ sends an empty object before it has counted anything.
func TestMessageStatsMayBeLeftOut(t *testing.T) {
	got := MessageStats{Publish: Counter{Total: 1}}
	if err := json.Unmarshal([]byte(`{"ack":2,"ack_details":{"rate":1.5},"else":"x"}`), &got); err != nil || got.Ack.Total != 2 || got.Ack.Rate != 1.5 {
		t.Errorf("error %v, stats %+v; want 2 acks at the rate 1.5", err, got)
	}
	if err := json.Unmarshal([]byte(`{"ack":"x"}`), &got); err == nil {
		t.Error("a string is accepted as a counter, want an error")
	}
}

func TestSamplesAreSummedByTimestamp(t *testing.T) {
	average, other := 1.5, 10.0
	d := Details{Rate: 1, Samples: []Sample{{2, 10_000}, {1, 5_000}}, Average: &average}
	d.Add(&Details{Rate: 2, Samples: []Sample{{10, 10_000}, {10, 7_000}}, Average: &other})
	if want := []Sample{{12, 10_000}, {1, 5_000}}; d.Rate != 3 || !reflect.DeepEqual(d.Samples, want) || average != 11.5 {
		t.Errorf("the sum is %+v, want rate 3, average 11.5 and samples %v", d, want)
	}
}
