package stomp

import (
	"fmt"
	"testing"
	"time"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

func TestASubscriberChoosesItsPlaceAndItsFilterInAStream(t *testing.T) {
	b := start(t)
	const stream = " destination:/queue/s x-queue-type:stream x-max-age:7D x-stream-max-segment-size-bytes:5000"
	c := b.login()
	for offset, header := range []string{" x-stream-filter-value:a", "", " x-stream-filter-value:b", " x-stream-filter-value:c"} {
		c.Do("SEND"+stream+header, fmt.Sprint(offset))
	}
	if got := fmt.Sprint(bt.Queue(t, b.Broker, "s").Arguments); got != "map[x-max-age:7D x-queue-type:stream x-stream-max-segment-size-bytes:5000]" {
		t.Errorf("the stream has the arguments %s, want those of the headers", got)
	}
	const subscribe = "SUBSCRIBE id:1 ack:client prefetch-count:9" + stream + " x-stream-offset:"
	var checks []func()
	for headers, offsets := range map[string]string{
		"first": "01234", "last": "34", "next": "4", "offset=2": "234", "timestamp=1": "01234",
		fmt.Sprint("timestamp=", time.Now().Unix()+3600):         "4",
		"first x-stream-filter:a,c":                              "034",
		"first x-stream-filter:c x-stream-match-unfiltered:true": "134",
	} {
		reader := b.login()
		reader.Do(subscribe + headers)
		checks = append(checks, func() {
			for _, offset := range offsets {
				if got := reader.Expect("MESSAGE", string(offset)).Get("x-stream-offset"); got != string(offset) {
					t.Errorf("%s: got the offset %q, want %c", headers, got, offset)
				}
			}
		})
	}
	c.Do("SEND"+stream+" x-stream-filter-value:c", "4")
	for _, check := range checks {
		check()
	}
	c.Send(subscribe + "7")
	c.ExpectError("want first, last, next, offset=N or timestamp=N")
}
