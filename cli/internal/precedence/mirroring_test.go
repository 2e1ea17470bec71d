package precedence

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestTheWaitForMirroringLastsWhileQueuesArrive(t *testing.T) {
	for stuck, want := range map[int]time.Duration{0: 30 * time.Second, 10: 20*time.Second + mirroringPatience, 30: mirroringPatience} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			awaitNone(t.Context(), func() int { return max(30-int(time.Since(began).Seconds()), stuck) })
			if took := time.Since(began); took != want {
				t.Errorf("with %d of 30 queues stuck, the wait took %v, want %v", stuck, took, want)
			}
		})
	}
}

func TestTheWaitForMirroringLeavesTimeForTheReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		began := time.Now()
		awaitNone(ctx, func() int { return 1 })
		if took := time.Since(began); took != 5*time.Second {
			t.Errorf("the wait took %v of the command's 10 s, want half of them", took)
		}
	})
}

func TestAWarningNamesThePolicysQueuesThatAreStillInMemory(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, `[{"name":"jobs.a","not_mirrored":true},{"name":"jobs.b"},{"name":"other","not_mirrored":true}]`)
	}))
	defer server.Close()
	a, err := api.New(server.URL)
	testsupport.Must(t, err)
	defer a.Close()
	got, err := Warnings(t.Context(), a, Policy{Vhost: "/", Name: "ha", Pattern: "^jobs", Definition: json.RawMessage(`{"ha-mode":"all"}`)})
	testsupport.Must(t, err)
	if want := []string{"ha-mode has no effect yet on 1 queue (jobs.a)", apitypes.NotMirroredAdvice}; !slices.Equal(got, want) {
		t.Errorf("the warnings are %q, want %q", got, want)
	}
}
