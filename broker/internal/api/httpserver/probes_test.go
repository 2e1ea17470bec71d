package httpserver

import (
	"errors"
	"net/http/httptest"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

type startingSource struct{ Source }

func (startingSource) Serving() error { return errors.New("catching up") }

func TestTheStartupProbeNeedsNoLoginAndIgnoresAbsentMembers(t *testing.T) {
	s := newServer(newFake()) // b3 is down.
	s.config.Started = func() error { return s.config.Source.Serving() }
	probe := httptest.NewRequest("GET", apitypes.StartupProbePath, nil)
	if w := serve(s, probe); w.Code != 200 || w.Body.String() != `{"status":"ok"}` {
		t.Errorf("the probe got %d %s, want 200 and the status ok", w.Code, w.Body)
	}
	expectStatus(t, "the check with a login", serve(s, request("GET", apitypes.StartupProbePath)), 503)
	expectStatus(t, "another check", serve(s, httptest.NewRequest("GET", "/api/health/checks/alarms", nil)), 401)
	s.config.Source = startingSource{s.config.Source}
	expectStatus(t, "the probe of a starting broker", serve(s, probe), 503)
}

func TestALoadBalancersCookieDoesNotCloseAnOpenProbe(t *testing.T) {
	s := newServer(newFake())
	for _, path := range []string{"health/checks/is-in-service", "health/checks/ready-to-serve-clients", "health/checks/below-node-connection-limit", "version"} {
		probe := httptest.NewRequest("GET", apiPrefix+path, nil)
		probe.Header.Set("Cookie", "SERVERID=b1")
		expectStatus(t, path, serve(s, probe), 200)
	}
}
