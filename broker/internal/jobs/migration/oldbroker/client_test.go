package oldbroker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

const secret = "s3cret-word"

// answers holds a played broker's answers, by the escaped path below /api/.
type answers map[string]string

// ServeHTTP refuses every path that has no answer, as RabbitMQ does for a user without the needed tag.
func (a answers) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	text, ok := a[strings.TrimPrefix(r.URL.EscapedPath(), "/api/")]
	if _, password, _ := r.BasicAuth(); !ok || password != secret {
		http.Error(w, `{"error":"not_authorised","reason":"Not authorised"}`, http.StatusUnauthorized)
		return
	}
	fmt.Fprint(w, text)
}

const administrator = `{"name":"me","tags":["administrator"]}`

// clientOf returns a client that has the handler as its management API, and no AMQP URI.
func clientOf(t *testing.T, handler http.Handler, config apitypes.MigrationSource) *Client {
	t.Helper()
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	config.API = "http://me:" + secret + "@" + server.Listener.Addr().String() + config.API
	c, err := New(config)
	testsupport.Must(t, err)
	t.Cleanup(c.Close)
	c.SetFence(func(context.Context) error { return nil }, slog.Default())
	return c
}

func expectError(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), secret) {
		t.Errorf("the error is %v, want one with %q and without the password", err, want)
	}
}

func TestTheAPIIsDerivedOnlyForUsualAddresses(t *testing.T) {
	for _, c := range []struct {
		host, port string
		secure     bool
		want       string
	}{
		{"old", "5672", false, "http://old:15672"},
		{"::1", "5671", true, "https://[::1]:15671"},
		{"b-1.mq.eu-west-1.amazonaws.com", "5671", true, "https://b-1.mq.eu-west-1.amazonaws.com"},
		{"b-1.mq.eu-west-1.on.aws", "5671", true, "https://b-1.mq.eu-west-1.on.aws"},
		{"ec2-1.compute.amazonaws.com", "5672", false, "http://ec2-1.compute.amazonaws.com:15672"},
		{"owl.rmq.cloudamqp.com", "5672", false, "https://owl.rmq.cloudamqp.com"},
		{"old", "5673", false, ""},
		{"old", "5672", true, ""},
	} {
		if got, err := deriveAPI(c.host, c.port, c.secure); got != c.want || (err != nil) != (c.want == "") {
			t.Errorf("the API of %+v is %q (%v)", c, got, err)
		}
	}
}

// New makes no connection, so these addresses are never used.
func TestABadConfigIsRefusedWithoutItsPassword(t *testing.T) {
	uris := []string{"amqp://me:" + secret + "@127.0.0.1:1"}
	for want, config := range map[string]apitypes.MigrationSource{
		"address is missing":       {},
		"URI 1 of the old broker":  {URIs: []string{"amqp://me:" + secret + "/x@127.0.0.1:1"}},
		"names no host":            {URIs: []string{"amqp://"}},
		"unusual AMQP port 1":      {URIs: uris},
		"must begin with http":     {API: "me:" + secret + "@127.0.0.1:1"},
		"percent-encoded":          {API: "http://me:1/" + secret + "@127.0.0.1:1"},
		"from 1 to 65535":          {API: "http://me:" + secret + "@127.0.0.1:70000"},
		"has no login":             {API: "http://127.0.0.1:1"},
		"the queues are unknown":   {URIs: uris, API: apitypes.NoAPI},
		"not valid JSON":           {URIs: uris, Definitions: []byte(`{"queues":`)},
		"must be a list":           {URIs: uris, Definitions: []byte(`{"queues":1}`)},
		"queues[0]":                {URIs: uris, Definitions: []byte(`{"queues":[1]}`)},
		"nothing for the selected": {URIs: uris, Definitions: []byte(`{}`)},
		"belong to one vhost":      {URIs: uris, Queues: []string{"q"}, Vhosts: []string{"a", "b"}},
		"1 to 255 bytes":           {URIs: uris, Queues: []string{strings.Repeat("q", 256)}},
	} {
		_, err := New(config)
		expectError(t, err, want)
	}
}

func TestAFailedRequestSaysWhatToCheck(t *testing.T) {
	var followed atomic.Bool
	for want, handler := range map[string]http.HandlerFunc{
		"follows no redirect": func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/elsewhere" {
				followed.Store(true)
			}
			http.Redirect(w, r, "/elsewhere", http.StatusFound)
		},
		"check the user and the password": func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, `{"reason":"wrong password `+secret+`"}`, http.StatusUnauthorized)
		},
		"path prefix": http.NotFound,
		"not JSON":    func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<html>") },
		`"bad\x1b[2J"`: func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, `{"reason":"bad\u001b[2J"}`, http.StatusInternalServerError)
		},
	} {
		_, err := clientOf(t, handler, apitypes.MigrationSource{}).Connections(t.Context())
		expectError(t, err, want)
		if errors.Is(err, ErrUnavailable) {
			t.Errorf("%v counts as a missing feature, want a failure", err)
		}
	}
	if followed.Load() {
		t.Error("the client followed a redirect")
	}
	silent := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	c := clientOf(t, silent, apitypes.MigrationSource{})
	c.timeout = 20 * time.Millisecond
	_, err := c.Identify(t.Context())
	expectError(t, err, "did not answer within 20ms")
}

func TestPathsKeepThePrefixAndEscapeNames(t *testing.T) {
	paths := make(chan string, 1)
	c := clientOf(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { paths <- r.RequestURI }), apitypes.MigrationSource{API: "/mq/api/"})
	for name, escaped := range map[string]string{"a/b?c %": "a%2Fb%3Fc%20%25", "..": "%2E%2E"} {
		testsupport.Must(t, c.SetConnectionLimit(t.Context(), "vhost", name, 0))
		if got, want := <-paths, "/mq/api/vhost-limits/"+escaped+"/max-connections"; got != want {
			t.Errorf("the path is %s, want %s", got, want)
		}
	}
}

// playList serves n objects with LavinMQ's pages. Each later page lacks the first lost objects of the list.
func playList(n, lost int) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		page, _ := strconv.Atoi(r.FormValue("page"))
		size, _ := strconv.Atoi(r.FormValue("page_size"))
		items := func(from, to int) string {
			var list []string
			for i := from; i < min(to, n); i++ {
				list = append(list, fmt.Sprintf(`{"vhost":"/","name":"q%d"}`, i))
			}
			return "[" + strings.Join(list, ",") + "]"
		}
		gone := min(page-1, 1) * lost
		switch {
		case r.URL.Path == "/api/whoami":
			fmt.Fprint(w, administrator)
		case page == 0:
			fmt.Fprint(w, items(0, cutLength))
		default:
			fmt.Fprintf(w, `{"filtered_count":%d,"page_count":%d,"items":%s}`, n-gone, (n-gone+size-1)/size, items((page-1)*size+gone, page*size+gone))
		}
	}
}

func TestLongListsAreComplete(t *testing.T) {
	for _, lost := range []int{0, 1} {
		if queues, err := clientOf(t, playList(1200, lost), apitypes.MigrationSource{}).Queues(t.Context()); len(queues) != 1200 {
			t.Errorf("if %d queues vanish between pages, the client lists %d queues (%v), want 1200", lost, len(queues), err)
		}
	}
	if clients, err := clientOf(t, playList(cutLength+1, 0), apitypes.MigrationSource{}).Connections(t.Context()); len(clients) != cutLength+1 {
		t.Errorf("the client lists %d connections (%v), want %d", len(clients), err, cutLength+1)
	}
}

func TestTheMigrationDoesNotListItself(t *testing.T) {
	c := clientOf(t, answers{
		"whoami":   administrator,
		"queues/a": `[{"vhost":"a","name":"mirrormq.migration.x"},{"vhost":"a","name":"q","arguments":[]}]`,
		"connections": `[{"vhost":"a","client_properties":{"connection_name":"MirrorMQ migration"}},{"vhost":"b"},
			{"vhost":"a","peer_host":"10.0.0.7","client_properties":{"connection_name":"billing"}}]`,
	}, apitypes.MigrationSource{Vhosts: []string{"a"}})
	if clients, err := c.Connections(t.Context()); fmt.Sprint(clients) != "[billing (10.0.0.7)]" {
		t.Errorf("the clients are %v (%v), want only billing", clients, err)
	}
	if queues, err := c.Queues(t.Context()); len(queues) != 1 || queues[0].Name != "q" || queues[0].Counted {
		t.Errorf("the queues are %+v (%v), want only q, without counts", queues, err)
	}
}

func TestAFileOfOneVhostGoesToTheVhostOfTheURI(t *testing.T) {
	c, err := New(apitypes.MigrationSource{URIs: []string{"amqp://127.0.0.1:1/shop"}, Queues: []string{"a", "b"},
		Definitions: []byte(`{"queues":[{"name":"a","arguments":{"x-max-length":9007199254740993}}]}`)})
	testsupport.Must(t, err)
	text, err := c.Definitions(t.Context())
	const want = `[["shop"],["shop","shop"],["a","b"],9007199254740993]`
	if got := gjson.GetBytes(text, "[vhosts.#.name,queues.#.vhost,queues.#.name,queues.0.arguments.x-max-length]").Raw; got != want {
		t.Errorf("the definitions have %s (%v), want %s", got, err, want)
	}
}
