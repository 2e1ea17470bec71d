package migration

import (
	"crypto/tls"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
)

// sidesToLookAt returns two brokers. The old one has the queue "orders" with three messages.
func sidesToLookAt(t *testing.T) *sides {
	s := startSides(t)
	client := bt.NewClient(t, s.old)
	client.Declare("orders", nil)
	client.PublishAll("", "orders", make([]amqp091.Publishing, 3)...)
	return s
}

// expectReport looks at the old broker, and checks the number of messages and the findings above a note.
func (s *sides) expectReport(messages uint64, topics ...string) apitypes.MigrationReport {
	s.t.Helper()
	report := bt.Decode[apitypes.MigrationReport](s.t, bt.Request(s.t, s.here, bt.Guest, "POST", "migration/look", s.body(), 200))
	var got []string
	for _, f := range report.Findings {
		if f.Level != apitypes.FindingNote {
			got = append(got, f.Topic)
		}
	}
	if report.Comes.Messages != messages || !slices.Equal(got, topics) {
		s.t.Errorf("the report is %+v, want %d messages and the findings %v", report, messages, topics)
	}
	return report
}

func (s *sides) expectLookToFail(want string) {
	s.t.Helper()
	bt.ExpectAnswer(s.t, s.here, bt.Guest, "POST", "migration/look", s.body(), 400, want)
}

func TestLookReportsAndChangesNothing(t *testing.T) {
	s := sidesToLookAt(t)
	bt.Request(t, s.old, bt.Guest, "PUT", "policies/%2f/ha", `{"pattern":".*","definition":{"ha-mode":"all"}}`, 201)
	if report := s.expectReport(3); report.Comes.Queues != 1 || report.Comes.Policies != 1 || report.Connections != 1 {
		t.Errorf("the report is %+v, want one queue, one policy and one connection", report)
	}
	if bt.HasQueue(t, s.here, "orders") {
		t.Error("the look has created a queue")
	}
	bt.Request(t, s.here, bt.Guest, "GET", "migration", "", 404)
}

func TestLookWorksWithLessAccess(t *testing.T) {
	s := sidesToLookAt(t)
	full := s.source
	s.source = apitypes.MigrationSource{URIs: full.URIs, Queues: []string{"orders", "typo"}}
	s.expectReport(3, "unknown-queues", "no-api", "definitions")
	bt.ExpectAnswer(t, s.here, bt.Guest, "PUT", "migration", s.body(), 409, "typo")

	bt.AddUser(t, s.old, ".*", ".*", ".*", "monitoring")
	s.source = apitypes.MigrationSource{API: strings.Replace(full.API, "guest:guest", "u:u", 1)}
	s.expectReport(0, "messages", "lists")

	bt.Request(t, s.old, bt.Guest, "PUT", "vhosts/closed", "", 201)
	s.source.URIs = []string{strings.Replace(full.URIs[0], "guest:guest", "u:u", 1)}
	s.expectReport(3, "vhost-access", "vhosts", "lists", "lock-out")
}

func TestLookRefusesTheWrongBroker(t *testing.T) {
	s := startSides(t)
	s.source.Vhosts = []string{"typo"}
	s.expectLookToFail("no vhost")
	s.source = sourceOf(s.here)
	s.expectLookToFail("the old broker is this cluster")
}

func TestLookTrustsTheAuthorityOfTheURI(t *testing.T) {
	s := sidesToLookAt(t)
	authority := testcert.NewAuthority(t)
	proxy := httptest.NewUnstartedServer(httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s.old.HTTPAddr().String()}))
	proxy.TLS = &tls.Config{Certificates: []tls.Certificate{authority.Issue("old").TLS}}
	proxy.Config.ErrorLog = log.New(io.Discard, "", 0)
	proxy.StartTLS()
	defer proxy.Close()
	s.source.API = proxy.URL
	s.expectLookToFail("cacertfile")
	query := "?cacertfile=" + url.QueryEscape(authority.CAFile)
	s.source.API += query
	s.expectReport(3)
	s.source.API, s.source.URIs[0] = proxy.URL, s.source.URIs[0]+query
	s.expectReport(3)
}

func TestLookAcceptsTheSamePasswordWithAnotherSalt(t *testing.T) {
	s := sidesToLookAt(t)
	bt.Request(t, s.old, bt.Guest, "PUT", "users/guest", `{"password":"guest","tags":"administrator"}`, 204)
	s.expectReport(3)
	bt.Request(t, s.old, bt.Guest, "PUT", "users/guest", `{"password":"other","tags":"administrator"}`, 204)
	s.source.URIs[0] = strings.Replace(s.source.URIs[0], ":guest@", ":other@", 1)
	s.source.API = strings.Replace(s.source.API, ":guest@", ":other@", 1)
	s.expectReport(3, "user-definitions")
}

func TestLookTriesADeadNodeOnceAndWarnsOfOtherVhosts(t *testing.T) {
	s := sidesToLookAt(t)
	bt.Request(t, s.old, bt.Guest, "PUT", "vhosts/shop", "", 201)
	dead := httptest.NewUnstartedServer(nil)
	var tries atomic.Int32
	dead.Config.ConnState = func(conn net.Conn, state http.ConnState) {
		if state == http.StateNew {
			tries.Add(1)
			_ = conn.Close()
		}
	}
	dead.Start()
	defer dead.Close()
	s.source.URIs = []string{"amqp://" + dead.Listener.Addr().String() + "/shop", s.source.URIs[0]}
	s.expectReport(3, "all-vhosts")
	if tries.Load() != 1 {
		t.Errorf("the look has tried the dead node %d times, want once", tries.Load())
	}
}

func TestLookNamesTheQueuesWhosePoliciesDiffer(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	old := bt.NewClient(t, s.old)
	old.Declare("same", nil)
	old.Declare("capped", nil)
	// An imported policy with this setting skips classic queues, as it does at the old broker.
	bt.Request(t, s.old, bt.Guest, "PUT", "policies/%2f/memory", `{"pattern":"^same","definition":{"max-in-memory-length":1}}`, 201)
	bt.Request(t, s.here, bt.Guest, "PUT", "policies/%2f/cap", `{"pattern":"^capped","definition":{"max-length":7}}`, 201)
	report := bt.Request(t, s.here, bt.Guest, "POST", "migration/look", s.body(), 200)
	testsupport.ExpectText(t, "the report", report, `["capped: max-length is not set there, and 7 here"]`)
}
