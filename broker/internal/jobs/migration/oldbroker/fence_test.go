package oldbroker

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// countingAPI plays an old broker that has no parameter.
type countingAPI struct {
	*httptest.Server
	connections, changes atomic.Int32
}

func startCountingAPI(t *testing.T) *countingAPI {
	api := new(countingAPI)
	api.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			http.NotFound(w, r)
		} else {
			api.changes.Add(1)
		}
	}))
	api.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			api.connections.Add(1)
		}
	}
	api.Start()
	t.Cleanup(api.Close)
	return api
}

func TestAPausedBrokerChangesNothingAfterATakeover(t *testing.T) {
	link := parameters.Parameter{Vhost: "v", Component: parameters.UpstreamComponent, Name: "far", Value: "{}"}
	for name, change := range map[string]func(*Client) error{
		"delete a link":  func(c *Client) error { return c.DeleteParameter(t.Context(), link) },
		"restore a link": func(c *Client) error { return c.RestoreParameter(t.Context(), link) },
		"lock":           func(c *Client) error { return c.SetConnectionLimit(t.Context(), "user", "u", 0) },
		"unlock":         func(c *Client) error { return c.SetConnectionLimit(t.Context(), "user", "u", NoLimit) },
	} {
		t.Run(name, func(t *testing.T) {
			api := startCountingAPI(t)
			c, err := New(apitypes.MigrationSource{API: "http://me:" + secret + "@" + api.Listener.Addr().String()})
			testsupport.Must(t, err)
			defer c.Close()
			var check func() error
			c.SetFence(func(context.Context) error { return check() }, slog.New(slog.DiscardHandler))
			expect := func(when string, wantsError bool) {
				t.Helper()
				if err := change(c); (err != nil) != wantsError || api.changes.Load() != 1 {
					t.Errorf("%s: the error is %v, after %d changes; want only the first change", when, err, api.changes.Load())
				}
			}
			check = func() error { return nil }
			expect("without a pause", false)

			check = func() error { return topology.ErrFenced }
			expect("paused before the check", true)

			// The first change and the refused one have made a connection each. The reads keep theirs.
			_, _ = c.HasParameter(t.Context(), link)
			wait.For(t, "three connections", func() bool { return api.connections.Load() == 3 })
			check = func() error {
				check = func() error { return topology.ErrFenced }
				wait.For(t, "the change's connection", func() bool { return api.connections.Load() == 4 })
				api.CloseClientConnections()
				return nil
			}
			expect("paused after the check", true)
		})
	}
}

// A proxy may keep the connection open, so the request can arrive after the takeover.
func TestARequestThatMayBeLateIsLogged(t *testing.T) {
	api := startCountingAPI(t)
	c, err := New(apitypes.MigrationSource{API: "http://me:" + secret + "@" + api.Listener.Addr().String()})
	testsupport.Must(t, err)
	defer c.Close()
	var logged strings.Builder
	c.SetFence(func(context.Context) error {
		if api.changes.Load() > 1 {
			return topology.ErrFenced
		}
		return nil
	}, slog.New(slog.NewTextHandler(&logged, nil)))
	for _, name := range []string{"timely", "late"} {
		testsupport.Must(t, c.DeleteParameter(t.Context(), parameters.Parameter{Vhost: "v", Component: parameters.UpstreamComponent, Name: name}))
	}
	if text := logged.String(); !strings.Contains(text, "/v/late") || strings.Contains(text, "timely") || strings.Contains(text, secret) {
		t.Errorf("the log has %q, want only a warning for the late request, without the password", text)
	}
}
