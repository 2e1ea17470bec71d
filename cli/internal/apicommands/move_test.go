package apicommands

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// copyingBroker fakes a broker that answers the first requests for a move with "copying".
type copyingBroker struct {
	copying  int32 // how many requests get that answer
	failure  string
	holds    bool // later requests get no answer
	stops    bool // later requests find the broker stopping
	requests atomic.Int32
}

func (b *copyingBroker) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodPost {
		_ = json.NewEncoder(w).Encode(viewOf(0))
		return
	}
	var move apitypes.Relocation
	_ = json.NewDecoder(r.Body).Decode(&move)
	switch {
	case move != apitypes.Relocation{Vhost: "/", Queue: "orders", Group: 3}:
		w.WriteHeader(http.StatusBadRequest)
	case b.requests.Add(1) <= b.copying:
		<-time.After(10 * time.Millisecond) // A broker takes seconds.
		move.IsCopying = true
		w.WriteHeader(http.StatusAccepted)
	case b.holds:
		<-r.Context().Done()
	case b.stops:
		w.WriteHeader(http.StatusServiceUnavailable)
		_ = json.NewEncoder(w).Encode(apitypes.ErrorAnswer{Error: "not_done", Reason: "the broker stops", Kind: amqp.KindShutdown})
		return
	case b.failure != "":
		w.WriteHeader(http.StatusConflict)
		_ = json.NewEncoder(w).Encode(apitypes.ErrorAnswer{Error: "refused", Reason: b.failure})
		return
	}
	_ = json.NewEncoder(w).Encode(move)
}

// serve returns the command line that asks the broker for a move.
func (b *copyingBroker) serve(t *testing.T, flags ...string) []string {
	s := httptest.NewServer(b)
	t.Cleanup(s.Close)
	return append([]string{"move", "queue", "orders", "3", "--api", s.URL}, flags...)
}

func TestMoveQueueAsksAgainWhileTheCopyingGoesOn(t *testing.T) {
	t.Parallel()
	b := &copyingBroker{copying: 2}
	r := clitest.Run(t, "", b.serve(t)...).Want(t, exit.OK, "queue orders is in group 3")
	if notes := strings.Count(r.Stderr, "still copying"); b.requests.Load() != 3 || notes != 2 {
		t.Errorf("the command has sent %d requests and printed %d notes, want 3 and 2", b.requests.Load(), notes)
	}
}

func TestMoveQueuePrintsOnlyJSONWhileTheCopyingGoesOn(t *testing.T) {
	t.Parallel()
	b := &copyingBroker{copying: 1}
	r := clitest.Run(t, "", b.serve(t, "--json")...).Want(t, exit.OK)
	if strings.Contains(r.Stdout, "copying") || r.Stderr != "" {
		t.Errorf("stdout %q, stderr %q; want the ended move and no stderr", r.Stdout, r.Stderr)
	}
}

func TestMoveQueueStopsWaitingAtItsTimeout(t *testing.T) {
	t.Parallel()
	b := &copyingBroker{copying: 1000}
	clitest.Run(t, "", b.serve(t, "--timeout", "1s")...).Want(t, exit.Timeout, "are still being copied after 1s", "run the command again")
}

func TestMoveQueueDoesNotWaitForAnAnswerBeyondItsTimeout(t *testing.T) {
	t.Parallel()
	b := &copyingBroker{holds: true}
	clitest.Run(t, "", b.serve(t, "--timeout", "200ms")...).Want(t, exit.Timeout, "has not ended after 200ms", "run the command again")
}

func TestMoveQueueSaysWhyTheMoveWasGivenUp(t *testing.T) {
	t.Parallel()
	b := &copyingBroker{copying: 1, failure: "its messages arrive faster than they can be copied"}
	clitest.Run(t, "", b.serve(t)...).Want(t, exit.Refused, b.failure)
}

func TestMoveQueueTakesAStoppingBrokerForALostConnection(t *testing.T) {
	t.Parallel()
	b := &copyingBroker{copying: 1, stops: true}
	clitest.Run(t, "", b.serve(t)...).Want(t, exit.Connect, "the broker stops", "run the command again")
}
