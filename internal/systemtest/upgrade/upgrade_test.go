package upgrade

import (
	"context"
	"io"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/internal/host/freeport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func TestDataOfEarlierReleasesOpensIntact(t *testing.T) {
	manifests, err := filepath.Glob("testdata/*/*.json")
	if err != nil || len(manifests) == 0 {
		t.Fatalf("no data sets: %v", err)
	}
	for _, path := range manifests {
		name := strings.TrimSuffix(path, ".json")
		t.Run(strings.TrimPrefix(name, "testdata/"), func(t *testing.T) {
			t.Parallel()
			m, err := readManifest(path)
			must(t, err)
			unpacked := func() string {
				dir := t.TempDir()
				must(t, unpack(name+".tar.gz", dir))
				recordStop(t, dir, m.Ended)
				return dir
			}
			if m.Sites != nil {
				promoteAsRecorded(t, unpacked(), m)
				followAndPromote(t, unpacked(), m)
				return
			}
			dir := unpacked()
			serveRemote(t, dir, m)
			openTwice(t, dir, m)
			if len(m.Brokers) > 1 {
				openWithoutLast(t, unpacked(), m)
			}
		})
	}
}

// recordStop gives a data set's brokers the file "time" of a broker that has stopped when they did. Releases up to 0.7.0
// have no such file, so no time would pass until the first start.
func recordStop(t *testing.T, dir string, at time.Time) {
	t.Helper()
	config := configOf(t.TempDir(), "b1", at)
	b, err := broker.Start(t.Context(), config)
	must(t, err)
	must(t, b.Stop(t.Context()))
	record, err := os.ReadFile(filepath.Join(config.Data, "time"))
	must(t, err)
	logs, err := filepath.Glob(filepath.Join(dir, "*", "log"))
	must(t, err)
	for _, log := range logs {
		path := filepath.Join(filepath.Dir(log), "time")
		if _, err := os.Stat(path); err != nil {
			must(t, os.WriteFile(path, record, 0o600))
		}
	}
}

// If a wall clock was corrected while release 0.7.0 ran, its last entries seem that much older than they are.
func TestTheFirstStartWithoutARecordOfTheTimeExpiresNothing(t *testing.T) {
	for _, name := range []string{"testdata/41d4bf9c/stopped", "testdata/41d4bf9c/cluster"} {
		m, err := readManifest(name + ".json")
		must(t, err)
		dir := t.TempDir()
		must(t, unpack(name+".tar.gz", dir))
		serveRemote(t, dir, m)
		c, stop := serve(t, dir, m, m.Ended.Add(later))
		r, compared := newReader(t, m, c), 0
		for _, then := range m.Later {
			if q := r.queue(then.Vhost, then.Name); len(then.Messages) < len(q.Messages) {
				var found struct{ Messages int }
				call(t, "GET", c.http[0], "/api/queues/"+url.PathEscape(q.Vhost)+"/"+url.PathEscape(q.Name), nil, &found)
				compared++
				if found.Messages < len(q.Messages) {
					t.Errorf("%s: queue %s has %d messages, want at least %d", name, q.Name, found.Messages, len(q.Messages))
				}
			}
		}
		stop()
		if compared == 0 {
			t.Errorf("%s has no message that expires, want some", name)
		}
	}
}

// openTwice opens a data set with the current version of the broker, uses it, and opens it again. The
// second time, the data set also holds data that the current version wrote.
func openTwice(t *testing.T, dir string, m *manifest) {
	c, stop := serve(t, dir, m, m.Ended.Add(soon))
	r := newReader(t, m, c)
	if m.Backup {
		restore(t, c, dir)
		r.expectJumps()
		r.adoptLinks()
	}
	r.compare()
	r.declareAgain()
	r.logIn()
	r.compareSettings()
	r.subscribe()
	r.compareRecords()
	r.compareKept(m.Backup)
	r.compareStored()
	r.retry()
	r.retryChecksums()
	r.follow()
	r.compareProtocols()
	r.awaitExpiries()
	r.useStreams()
	r.moveQueues()
	r.moveShuttled()
	stop()

	c, stop = serve(t, dir, m, m.Ended.Add(later))
	r.goOn(c)
	r.bindKept()
	for _, q := range m.Later {
		*r.queue(q.Vhost, q.Name) = q
	}
	r.compare()
	r.declareAgain()
	r.logIn()
	r.compareSettings()
	r.compareRecords()
	r.compareStored()
	r.use()
	r.purgeDelayed()
	r.useLinks()
	r.awaitRetention()
	r.useStreams()
	r.compareProtocols()
	r.endSessions()
	r.endOrphans()
	r.awaitKept()
	r.endAutoDelete()
	stop()
}

// backupName is the name of the backup file in an archive.
const backupName = "backup"

func restore(t *testing.T, c cluster, dir string) {
	t.Helper()
	backup, err := os.ReadFile(filepath.Join(dir, backupName))
	must(t, err)
	call(t, "POST", c.http[0], "/api/restore", string(backup), nil)
}

// configOf configures a broker whose clock starts at the given time. With the real time, the test
// could not predict which messages are due, and which messages, keys and producers have expired.
func configOf(dir, name string, at time.Time) broker.Config {
	began, out := time.Now(), io.Discard
	if os.Getenv("MIRRORMQ_TEST_LOG") != "" {
		out = os.Stderr
	}
	return broker.Config{
		Name: name, Data: filepath.Join(dir, name), AMQP: "127.0.0.1:0", HTTP: "127.0.0.1:0", DiskFreeLimit: 1, Fsync: "never",
		QueuePlacement: "even",
		Clock:          func() time.Time { return at.Add(time.Since(began)) },
		Logger:         slog.New(slog.NewTextHandler(out, nil)).With("broker", name),
	}
}

// serve starts a data set's brokers with their clocks set to the given time.
func serve(t *testing.T, dir string, m *manifest, at time.Time) (c cluster, stop func()) {
	t.Helper()
	return serveFirst(t, dir, m, at, len(m.Brokers))
}

// serveFirst is like serve, and starts only the first n brokers.
func serveFirst(t *testing.T, dir string, m *manifest, at time.Time, n int) (c cluster, stop func()) {
	t.Helper()
	addresses, err := freeport.Addresses(len(m.Brokers))
	must(t, err)
	members := make(map[string]string)
	if len(m.Brokers) > 1 {
		for i, name := range m.Brokers {
			members[name] = addresses[i] // The addresses differ from the original ones.
		}
	}
	definitions := writeFile(t, m.Definitions)
	brokers := make([]*broker.Broker, n)
	each := func(f func(ctx context.Context, i int) error) {
		t.Helper()
		ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), wait.Patience)
		defer cancel()
		var all sync.WaitGroup
		for i := range n {
			all.Go(func() {
				if err := f(ctx, i); err != nil {
					t.Errorf("broker %s failed: %v", m.Brokers[i], err)
				}
			})
		}
		all.Wait()
	}
	stop = func() {
		t.Helper()
		each(func(ctx context.Context, i int) error {
			if brokers[i] == nil {
				return nil
			}
			return brokers[i].Stop(ctx)
		})
	}
	t.Cleanup(stop)
	each(func(ctx context.Context, i int) (err error) {
		c := configOf(dir, m.Brokers[i], at)
		c.Cluster, c.ClusterSecret, c.LoadDefinitions = members, secret, definitions
		c.MQTT, c.Stream, c.Protocols = "127.0.0.1:0", "127.0.0.1:0", map[string]string{sessionLimit: "infinity"}
		if m.Backup {
			c.Groups = 2 // A queue can then move.
		}
		if m.Origins != nil {
			c.Fsync = "always" // Otherwise messages have no identities.
		}
		if m.Configured {
			c.Zone = zoneOf(c.Name)
		}
		if m.Configured && i == len(m.Brokers)-1 {
			c.Shovels = map[string]string{staticName: staticShovel}
		}
		brokers[i], err = broker.Start(ctx, c)
		return err
	})
	if t.Failed() {
		t.FailNow()
	}
	for _, b := range brokers {
		c.amqp, c.http = append(c.amqp, b.AMQPAddr().String()), append(c.http, b.HTTPAddr().String())
		c.mqtt, c.stream = append(c.mqtt, b.Addr("mqtt").String()), append(c.stream, b.Addr("stream").String())
	}
	return c, stop
}
