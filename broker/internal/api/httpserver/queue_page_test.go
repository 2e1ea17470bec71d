package httpserver

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// With many queues, the pages together equal the unpaged list.
func TestQueuePagesMatchUnpagedList(t *testing.T) {
	f := newFake()
	s := newServer(f)
	f.queueList = nil
	for i := range manyQueues + 234 {
		f.queueList = append(f.queueList, apitypes.Queue{
			Vhost: []string{"/", "other"}[i%2], Name: fmt.Sprintf("q%d", i*7919%2003), Ready: uint64(i % 50), Unacked: uint64(i % 3), Consumers: i % 4,
			Counters: figures.Counters{Publish: uint64(i % 97)},
		})
	}
	s.sampler.Sample(t.Context(), time.Unix(1000, 0))
	for i := range f.queueList {
		f.queueList[i].Publish += uint64(i % 13)
		f.queueList[i].Ready += uint64(i % 11)
	}
	s.sampler.Sample(t.Context(), time.Unix(1005, 0))
	for _, c := range []struct{ sort, filter, part string }{
		{}, {sort: "&sort=name"}, {sort: "&sort=messages&sort_reverse=true"}, {sort: "&sort=messages_ready_details.rate"},
		{"&sort=consumers", "&name=q1", "q1"}, {sort: "&sort=message_stats.publish_details.rate&sort_reverse=true"},
		{sort: "&sort=message_stats.publish"}, {"&sort=state", "&name=q5", "q5"}, {"", "&name=%5Eq9&use_regex=true", "q9"},
	} {
		var shown, want []string
		for page, pages := 1, 1; page <= pages; page++ {
			p := get[object](t, s, fmt.Sprintf("/api/queues?page=%d&page_size=300%s%s", page, c.sort, c.filter))
			pages = int(p["page_count"].(float64))
			for _, q := range p["items"].([]any) {
				shown = append(shown, fmt.Sprint(q.(object)["vhost"], " ", q.(object)["name"]))
			}
		}
		for _, q := range get[[]any](t, s, "/api/queues?"+c.sort) {
			if name := q.(object)["name"].(string); strings.HasPrefix(name, c.part) {
				want = append(want, fmt.Sprint(q.(object)["vhost"], " ", name))
			}
		}
		for i := range max(len(shown), len(want)) {
			if i >= len(shown) || i >= len(want) || shown[i] != want[i] {
				t.Errorf("case %+v: the pages have %d queues and the unpaged list has %d; from index %d on, the pages have %.50v, want %.50v", c, len(shown), len(want), i, shown[min(i, len(shown)):], want[min(i, len(want)):])
				break
			}
		}
	}
	gone, leave := context.WithCancel(context.Background())
	leave()
	expectStatus(t, "a cancelled request", serve(s, request("GET", "/api/queues?page=1&name=q").WithContext(gone)), 503)
	if p := get[object](t, s, "/api/queues/other?page=2&page_size=10&columns=name"); p["total_count"].(float64) != (manyQueues+234)/2 || len(p["items"].([]any)[0].(object)) != 1 {
		t.Errorf("a vhost's page is %.300v, want a total_count of half of all queues, and items with one column", p)
	}
}
