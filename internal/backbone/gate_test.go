package backbone

import (
	"errors"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func onNATS(s *server.Server, secret string) func(*Config) {
	return func(c *Config) { c.NATS, c.Secret = s.ClientURL(), secret }
}

func TestClustersWithOtherSecretsDoNotMeetOnExternalNATS(t *testing.T) {
	s := newNATS(t, server.Options{})
	var clusters [2]*cluster
	var answered [2]atomic.Int64
	for i, secret := range []string{"ours", "theirs"} {
		clusters[i] = newCluster(t, 2, func(c *Config) {
			onNATS(s, secret)(c)
			answering(&answered[i])(c)
		})
		clusters[i].startAll()
	}
	for i, c := range clusters {
		c.live["b1"].deliver(t, []byte{byte(i)}, c.live["b2"])
	}
	// This client answers every request, as a third cluster of an old release would.
	old, err := nats.Connect(s.ClientURL())
	testsupport.Must(t, err)
	defer old.Close()
	_, err = old.QueueSubscribe(askSubject("mirrormq"), "brokers", func(m *nats.Msg) { _ = m.Respond([]byte{answerFollows}) })
	testsupport.Must(t, errors.Join(err, old.Flush()))
	const requests = 50
	for range requests {
		_, err := AskOnce(t.Context(), Config{NATS: s.ClientURL(), Secret: "ours"}, nil, nil)
		testsupport.Must(t, err)
	}
	if ours, theirs := answered[0].Load(), answered[1].Load(); ours != requests || theirs != 0 {
		t.Errorf("the clusters have answered %d and %d requests, want %d and 0", ours, theirs, requests)
	}
	_, err = clusters[0].ask(Config{NATS: s.ClientURL(), Secret: "a third"}, nil)
	if !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "another secret") {
		t.Errorf("with a third secret: got %v, want ErrRefused because of the secret", err)
	}

	testsupport.Must(t, clusters[1].live["b1"].b.Leave(t.Context()))
	ours := clusters[0].live
	ours["b1"].deliver(t, []byte("later"), ours["b2"])
	if downs, foreign := ours["b2"].count("down", "b1"), ours["b2"].copies("b1", []byte{1}); downs != 0 || foreign != 0 {
		t.Errorf("b2 has lost b1 %d times, and has got %d messages of the other cluster, want neither", downs, foreign)
	}
}

// oldReleases admits brokers without a proof while it is set.
type oldReleases struct {
	noExceptions
	atomic.Bool
}

func (o *oldReleases) AdmitsOldReleases() bool { return o.Load() }

func TestAHelloWithoutAProofCountsOnlyWhileOldReleasesAreAdmitted(t *testing.T) {
	t.Parallel()
	s := newNATS(t, server.Options{})
	admits, refused := &oldReleases{}, &lines{wake: make(chan struct{}, 1), want: "too old to prove"}
	c := newCluster(t, 2, func(c *Config) {
		onNATS(s, "ours")(c)
		c.Exceptions, c.Silence, c.Logger = admits, 50*time.Millisecond, slog.New(slog.NewTextHandler(refused, nil))
	})
	b1 := c.start("b1")
	// This client answers b1's hellos, as b2 of an old release would.
	nc, err := nats.Connect(s.ClientURL())
	testsupport.Must(t, err)
	defer nc.Close()
	hello := appendControl(nil, head{kind: kindHello, sender: 1, epoch: 7}, control{incarnation: 1, heard: b1.b.epoch})
	_, err = nc.Subscribe(b1.b.subject(Beats, 1<<1), func(*nats.Msg) { _ = nc.Publish(b1.b.subject(Beats, 1<<0), hello) })
	testsupport.Must(t, err)

	refused.await(t)
	if n := b1.count("up", "b2"); n != 0 {
		t.Fatalf("b2 has come up %d times without a proof", n)
	}
	admits.Store(true)
	wait.For(t, "b2 to come up", func() bool { return b1.count("up", "b2") > 0 })
}

// keptLog holds all lines of a log.
type keptLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *keptLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(line)
}

func (l *keptLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

func TestNATSMustAllowOnlyTheDocumentedSubjects(t *testing.T) {
	t.Parallel()
	user := func(name, subject string) *server.User {
		only := &server.SubjectPermission{Allow: []string{subject}}
		return &server.User{Username: name, Password: name, Permissions: &server.Permissions{Publish: only, Subscribe: only}}
	}
	s := newNATS(t, server.Options{Users: []*server.User{user("allowed", "mirrormq.>"), user("denied", "other.>")}})
	var answered atomic.Int64
	allowed := newCluster(t, 2, func(c *Config) {
		answering(&answered)(c)
		c.NATS = "nats://allowed:allowed@" + s.Addr().String()
	})
	allowed.startAll()
	_, err := allowed.ask(allowed.configs["b1"], nil)
	testsupport.Must(t, err)

	var log keptLog
	denied := newCluster(t, 2, func(c *Config) {
		c.NATS, c.Logger = "nats://denied:denied@"+s.Addr().String(), slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	})
	b1 := denied.start("b1")
	wait.For(t, "many denied frames", func() bool {
		link := b1.b.uplink.remotes[Beats].link.Load()
		return link != nil && link.Stats().OutMsgs > 10 && log.String() != ""
	})
	if got := log.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, "level=ERROR") || !strings.Contains(got, "mirrormq.>") {
		t.Errorf("got the log\n%s\nwant one error that names the subjects", got)
	}
	_, err = denied.ask(denied.configs["b2"], nil)
	if !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "mirrormq.>") {
		t.Errorf("Ask: got %v, want ErrRefused with the subjects", err)
	}
}
