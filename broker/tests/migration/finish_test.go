package migration

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// finishWith runs a migration up to its lock-out, and calls lastMoment just before the old broker locks
// the user guest or a vhost.
func (s *sides) finishWith(lastMoment func()) {
	s.t.Helper()
	reached, released := make(chan struct{}), make(chan struct{})
	reach := sync.OnceFunc(func() { close(reached) })
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s.old.HTTPAddr().String()})
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut && (strings.Contains(r.URL.Path, "/guest/") || strings.Contains(r.URL.Path, "vhost-limits")) {
			reach()
			<-released
		}
		proxy.ServeHTTP(w, r)
	}))
	s.t.Cleanup(server.Close)
	defer close(released)
	s.source.API = strings.Replace(server.URL, "//", "//guest:guest@", 1)
	s.start()
	s.request("drain")
	s.request("finish")
	s.await("the lock-out", func(apitypes.Migration) bool { return base.IsClosed(reached) })
	lastMoment()
}

func (s *sides) oldRefuses(login string) bool {
	c, err := amqp091.Dial("amqp://" + login + "@" + s.old.AMQPAddr().String())
	if err == nil {
		c.Close()
	}
	return err != nil
}

func TestAMessageFromJustBeforeTheLockOutComesAlong(t *testing.T) {
	t.Parallel()
	for name, vhosts := range map[string][]string{"users": nil, "a vhost": {"/"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startSides(t)
			s.source.Vhosts = vhosts
			s.finishWith(func() { bt.Must(t, fillOrders(t, s.old, 3).Close()) }) // Even the queue is new.
			s.awaitStep(apitypes.StepDone)
			expectOrders(t, s.here, 3)
		})
	}
}

func TestBridgesConnectAgainAfterTheLockOut(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	var client *amqp091.Connection
	s.finishWith(func() { client = bt.Dial(t, s.old.AMQPAddr().String()) })
	s.await("a wait for the client", func(m apitypes.Migration) bool { return strings.Contains(m.Waiting, "1 client") })
	for _, c := range bt.Get[[]apitypes.Connection](t, s.old, "connections") {
		if c.UserName != "" {
			bt.Request(t, s.old, bt.Guest, "DELETE", "connections/"+url.PathEscape(c.Name), "", 204, 404)
		}
	}
	fillOrdersOver(t, client, 3)
	bt.Must(t, client.Close())
	s.awaitStep(apitypes.StepDone)
	expectOrders(t, s.here, 3)
	if !s.oldRefuses(bt.Guest) {
		t.Error("guest can connect to the old broker, want a refusal")
	}
}

func TestACancelUndoesTheLockOut(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	for user, most := range map[string]string{"banned": "0", "limited": "7"} {
		addOldUser(s, user, "p", "")
		bt.Request(t, s.old, bt.Guest, "PUT", "user-limits/"+user+"/max-connections", `{"value":`+most+`}`, 204)
	}
	before := bt.Request(t, s.old, bt.Guest, "GET", "user-limits", "", 200)
	s.finishWith(func() { bt.Dial(t, s.old.AMQPAddr().String()) })
	s.await("a wait for the client", func(m apitypes.Migration) bool { return strings.Contains(m.Waiting, "1 client") })
	if !s.oldRefuses("limited:p") {
		t.Error("a user can connect during the finish, want a refusal")
	}
	bt.Request(t, s.here, bt.Guest, "DELETE", "migration", "", 204)
	if after := bt.Request(t, s.old, bt.Guest, "GET", "user-limits", "", 200); after != before {
		t.Errorf("the limits are %s, want %s", after, before)
	}
}

func TestAMigrationFollowsNewAndDeletedVhosts(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	s.start()
	bt.Request(t, s.old, bt.Guest, "PUT", "vhosts/brief", "", 201)
	s.await("the new vhost", func(m apitypes.Migration) bool { return slices.Contains(m.Vhosts, "brief") })
	bt.Request(t, s.old, bt.Guest, "DELETE", "vhosts/brief", "", 204)
	s.request("drain")
	s.request("finish")
	if done := s.awaitStep(apitypes.StepDone); !strings.Contains(strings.Join(done.Warnings, "\n"), "'brief' left") {
		t.Errorf("the warnings are %q, want one about the deleted vhost", done.Warnings)
	}
}

func TestASecondMigrationDoesNotCopyTheLockOut(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	addOldUser(s, "shop", "p", "")
	s.start()
	s.request("drain")
	s.request("finish")
	s.awaitStep(apitypes.StepDone)
	bt.Request(t, s.old, bt.Guest, "DELETE", "user-limits/guest/max-connections", "", 204)
	s.start()
	if limits := bt.Request(t, s.here, bt.Guest, "GET", "user-limits", "", 200); strings.Contains(limits, "shop") {
		t.Errorf("this cluster has the limits %s, want none", limits)
	}
}

func TestOneEmptyListOfClientsDoesNotAllowTheFinish(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	s.source.QuietMillis = 600_000
	s.start()
	bt.Request(t, s.here, bt.Guest, "POST", "migration/finish", "", 409)
}
