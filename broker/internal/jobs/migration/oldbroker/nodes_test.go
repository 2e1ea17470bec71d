package oldbroker

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestReportNamesTheNodesThatAreDownOrPartitioned(t *testing.T) {
	nodes := answers{"nodes": `[{"name":"a","running":true,"partitions":["b"]},{"name":"b","running":true},{"name":"c","running":false},{"name":"d"}]`}
	expectFindings(t, surveyOf(t, played("4.2.5", nodes)).report(), "warning nodes-down: b, c", "note version")
}

func TestEachNodeIsAskedForItsDelayedMessages(t *testing.T) {
	node := func(name string, delayed int) string {
		server := httptest.NewServer(played("", answers{
			"overview": `{"node":"` + name + `"}`, "nodes": `[{"name":"a"},{"name":"b"},{"name":"c"}]`,
			"exchanges": fmt.Sprintf(`[{"name":"later","type":"x-delayed-message","messages_delayed":%d}]`, delayed),
		}))
		t.Cleanup(server.Close)
		return "http://me:" + secret + "@" + server.Listener.Addr().String()
	}
	a, b, c := node("a", 0), node("b", 2), node("c", 3)
	for want, apis := range map[string][]string{"5 []": {a, b, c}, "0 [b c]": {a}, "2 [c]": {a, b, b}} {
		client, err := New(apitypes.MigrationSource{API: strings.Join(apis, ",")})
		testsupport.Must(t, err)
		exchanges, unasked, err := client.DelayedOnAllNodes(t.Context())
		client.Close()
		testsupport.Must(t, err)
		if fmt.Sprint(exchanges[0].Delayed, unasked) != want {
			t.Errorf("got %d messages and the unasked nodes %v, want %s", exchanges[0].Delayed, unasked, want)
		}
	}
	if got := SplitAPIs("http://me:a,b@one,https://two"); fmt.Sprint(got) != "[http://me:a,b@one https://two]" {
		t.Errorf("the URLs are %q, want two, and the password whole", got)
	}
}

func TestMessagesThatAMQPDoesNotShowAreHeld(t *testing.T) {
	for _, counts := range []string{`"messages":10`, `"messages":3,"messages_dlx":7`, `"messages_delayed":7`} {
		if q := queueOf(gjson.Parse(`{"messages_ready":1,"messages_unacknowledged":2,` + counts + `}`)); q.Held != 7 {
			t.Errorf("with %s, the queue holds %d messages, want 7", counts, q.Held)
		}
	}
}

func TestABrokerWithoutStatistics(t *testing.T) {
	c := clientOf(t, played("4.2.5", answers{
		"definitions": `{"queues":[],"bindings":[]}`, "queues": `[{"vhost":"/","name":"q","type":"quorum"}]`,
		"exchanges":   `[{"vhost":"/","name":"amq.topic"}]`,
		"bindings":    `[{"vhost":"/","source":"amq.topic","destination":"q","destination_type":"queue"}]`,
		"connections": `[{"name":"[::1]:39690 -> [::1]:5672","vhost":"/","user":"me"},{"name":"<rabbit@a.17.702.0>","vhost":"/","user":"none"}]`,
	}), apitypes.MigrationSource{})
	text, err := c.Definitions(t.Context())
	const want = `[["q"],["quorum"],["amq.topic"]]`
	if got := gjson.GetBytes(text, "[queues.#.name,queues.#.arguments.x-queue-type,bindings.#.source]").Raw; got != want {
		t.Errorf("the definitions have %s (%v), want %s", got, err, want)
	}
	clients, err := c.Connections(t.Context())
	testsupport.Must(t, err)
	if !clients[0].Bare || clients[0].Address.String() != "[::1]:39690" || clients[0].Internal || !clients[1].Internal {
		t.Errorf("the clients are %#v, want one at [::1]:39690 and an internal one", clients)
	}
}
