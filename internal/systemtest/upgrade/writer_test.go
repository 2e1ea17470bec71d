package upgrade

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

var release = flag.String("release", "", "write data sets with $MIRRORMQ, and name them by this version or commit")

// maxArchive bounds the size of an archive in the repository.
const maxArchive = 520 << 10

func TestWriteDataSetsOfARelease(t *testing.T) {
	if *release == "" {
		t.Skip("skipped: run it for a release with make released MIRRORMQ=path RELEASE=name")
	}
	if os.Getenv("MIRRORMQ") == "" {
		t.Fatal("MIRRORMQ is empty, want the path of the release's binary")
	}
	if !filepath.IsLocal(*release) {
		t.Fatalf("-release %q is not a valid directory name", *release)
	}
	damaged := gapped{Name: "gap.damaged"}
	t.Run("alone", func(t *testing.T) {
		w := newWriter(t, 1)
		w.fillGapped(damaged)
		w.fill("first")
		w.pass("much", 60)
		w.stop(0) // Stopping writes a checkpoint. Only entries that a checkpoint covers are compacted.
		w.loseSegment(damaged)
		w.configure()
		w.start()
		w.awaitGaps(damaged)
		w.pass("more", 10)
		w.awaitThinEntry()
		w.stop(0)
		w.mustHaveCheckpoints()
		w.keep("stopped", false)
		w.start()
		w.goOn()
		w.fill("second")
		w.halfMoved("half.moved")
		w.agree()
		w.kill()
		w.mustHaveCheckpoints()
		w.keep("killed", true)
	})
	t.Run("cluster", func(t *testing.T) {
		w := newWriter(t, 3)
		w.fillGapped(damaged)
		w.fill("first")
		w.stop(2) // This broker's clients hold unacked messages. The other two brokers form a majority and requeue those messages.
		w.stop(0, 1)
		w.loseSegment(damaged)
		w.configure()
		w.start()
		w.replace(2) // This broker gets checkpoints, because the other brokers have deleted their oldest log entries.
		w.awaitGaps(damaged)
		w.pass("much", 10)
		w.awaitThinEntry()
		w.stop(0, 1, 2)
		w.start()
		w.goOn()
		w.fill("second")
		w.halfMoved("half.moved")
		w.stop(2)
		w.goOn() // The third broker misses these changes, and will have to catch up.
		w.agree()
		w.kill()
		w.mustHaveCheckpoints()
		w.keep("cluster", true)
	})
	t.Run("grown", func(t *testing.T) {
		w := newWriter(t, 1)
		w.users("alone")
		w.producers("alone")
		w.grow()
		w.moved("grown.moved")
		w.goOn()
		w.killWithDeadLetters()
		w.keep("grown", true)
	})
	t.Run("moving-stopped", func(t *testing.T) {
		w := newWriter(t, 1)
		w.exitDuringMoves(func() { w.stop(0) })
		w.keep("moving-stopped", false)
	})
	t.Run("moving-killed", func(t *testing.T) {
		w := newWriter(t, 1)
		w.exitDuringMoves(w.kill)
		w.keep("moving-killed", true)
	})
	t.Run("standby", func(t *testing.T) {
		w := newWriter(t, 1)
		w.fillSites()
		w.keep("standby", true)
	})
	t.Run("backup", func(t *testing.T) {
		w := newWriter(t, 1)
		w.manifest.Backup = true
		w.fill("first")
		w.agree()
		w.commandWithCode(withGaps, "backup", filepath.Join(w.dir, backupName))
		w.kill()
		m := &w.manifest // A backup has none of the following.
		m.Producers, m.Migration, m.Migrated, m.SessionKey, m.Definitions = nil, nil, route{}, "", ""
		m.Devices.SwappedDots = false
		w.keep("backup", true) // Like a killed broker, a backup does not know which messages the consumers hold.
	})
}

// writer runs clients against the brokers and records the expected state.
type writer struct {
	t        *testing.T
	binary   string
	dir      string
	brokers  *launch.Cluster
	remote   *launch.Broker
	standby  launch.Config // if manifest.Sites is set
	running  []int
	turn     int
	channels map[string]*amqp091.Channel // by broker and vhost, in confirm mode

	manifest manifest
	queues   []*queue
	// outlived is the earliest expiry time among the messages that must not expire while the brokers run.
	outlived time.Time
	ended    time.Time
}

func newWriter(t *testing.T, brokers int) *writer {
	w := &writer{t: t, binary: systemtest.Binary(t), dir: t.TempDir(), channels: make(map[string]*amqp091.Channel)}
	w.manifest.Definitions, w.manifest.Devices.SwappedDots = definitions, true
	config := launch.Config{Dir: w.dir, MQTT: true, Stream: true, Args: []string{
		"--groups", fmt.Sprint(max(brokers, 2)), "--load-definitions", writeFile(t, definitions),
		"--protocols", "{" + sessionLimit + ": infinity, " + swappedDots + "}",
	}}
	w.startRemote()
	w.brokers = systemtest.StartCluster(t, launch.MirrorMQ{Binary: w.binary}, config, brokers)
	for i := range brokers {
		w.running = append(w.running, i)
		w.manifest.Brokers = append(w.manifest.Brokers, fmt.Sprintf("b%d", i+1))
	}
	w.deleteDefined()
	w.manifest.SessionKey = signIn(t, w.http(0))
	return w
}

// start restarts the brokers that are down.
func (w *writer) start() {
	w.t.Helper()
	must(w.t, w.startAgain())
}

func (w *writer) startAgain() error {
	ctx, cancel := context.WithTimeout(w.t.Context(), wait.Patience)
	defer cancel()
	errs := make([]error, len(w.brokers.Brokers))
	var starting sync.WaitGroup
	for i, b := range w.brokers.Brokers {
		if slices.Contains(w.running, i) {
			continue
		}
		starting.Go(func() {
			started, err := launch.Start(ctx, b.Program, b.Config)
			if err != nil {
				errs[i] = err
				return
			}
			w.brokers.Brokers[i] = started
		})
	}
	starting.Wait()
	w.running = nil
	for i := range w.brokers.Brokers {
		w.running = append(w.running, i)
	}
	return errors.Join(errs...)
}

// stop stops brokers cleanly and concurrently. Their consumers' messages are requeued.
func (w *writer) stop(brokers ...int) {
	w.t.Helper()
	w.agree()
	ctx, cancel := context.WithTimeout(w.t.Context(), wait.Patience)
	defer cancel()
	var stopping sync.WaitGroup
	for _, i := range brokers {
		stopping.Go(func() {
			if err := w.brokers.Brokers[i].Stop(ctx); err != nil {
				w.t.Error(err)
			}
		})
		w.running = slices.DeleteFunc(w.running, func(r int) bool { return r == i })
		for _, q := range w.queues {
			for _, m := range q.messages {
				if m.held && m.holder == i {
					m.held, m.redelivered = false, true
					if q.arguments["x-queue-type"] == "quorum" {
						m.returns++
					}
				}
			}
		}
	}
	stopping.Wait()
	w.ended = time.Now()
	clear(w.channels)
}

// kill kills all running brokers.
func (w *writer) kill() {
	w.brokers.Kill()
	w.ended, w.running = time.Now(), nil
	clear(w.channels)
}

// replace deletes a broker's data and readmits the broker as a new member.
func (w *writer) replace(i int) {
	w.t.Helper()
	b := w.brokers.Brokers[i]
	w.stop(i)
	must(w.t, os.RemoveAll(b.Config.DataDir()))
	started := make(chan error, 1)
	go func() { started <- w.startAgain() }()
	wait.Until(w.t, "the replacement", func() error { // The request fails until the other brokers have noticed the loss of data.
		return ask(w.t.Context(), "POST", w.http(0), "/api/cluster/replace", map[string]string{"broker": w.manifest.Brokers[i]}, nil)
	})
	must(w.t, <-started)
}

func (w *writer) http(i int) string {
	return fmt.Sprintf("127.0.0.1:%d", w.brokers.Brokers[i].Config.HTTPPort)
}

// on returns the channel for a vhost on a broker.
func (w *writer) on(broker int, vhost string) *amqp091.Channel {
	w.t.Helper()
	name := fmt.Sprint(broker, vhost)
	if w.channels[name] == nil {
		ch := connect(w.t, fmt.Sprintf("127.0.0.1:%d", w.brokers.Brokers[broker].Config.AMQPPort), vhost)
		must(w.t, ch.Confirm(false))
		w.channels[name] = ch
	}
	return w.channels[name]
}

// channel returns the channel for a vhost. Successive calls rotate through the running brokers.
func (w *writer) channel(vhost string) *amqp091.Channel {
	w.t.Helper()
	w.turn++
	return w.on(w.running[w.turn%len(w.running)], vhost)
}

// agree waits until the broker's message counts match the model. Before they match, a dead letter
// may still be in its old queue.
func (w *writer) agree() {
	w.t.Helper()
	wait.Until(w.t, "the model's counts", func() error {
		var counted []struct {
			Vhost    string `json:"vhost"`
			Name     string `json:"name"`
			Messages int    `json:"messages"`
		}
		call(w.t, "GET", w.http(w.running[0]), "/api/queues", nil, &counted)
		for _, c := range counted {
			for _, q := range w.queues {
				if q.vhost == c.Vhost && q.name == c.Name && !q.expiring && len(q.messages) != c.Messages {
					return fmt.Errorf("queue %s has %d messages, want %d", q.name, c.Messages, len(q.messages))
				}
			}
		}
		return nil
	})
}

// keep saves the data set. It first checks, with the released binary, that the data set matches
// the manifest.
func (w *writer) keep(name string, killed bool) {
	w.t.Helper()
	if !w.outlived.IsZero() && !w.ended.Before(w.outlived) {
		w.t.Fatalf("messages expired %v before the brokers exited: this machine is too busy", w.ended.Sub(w.outlived))
	}
	w.manifest.Ended = w.ended.UTC()
	w.manifest.Queues, w.manifest.Later = w.expected(killed)

	data := w.t.TempDir()
	must(w.t, w.remote.Stop(w.t.Context()))
	must(w.t, os.CopyFS(filepath.Join(data, remoteName), os.DirFS(w.remote.Config.DataDir())))
	w.startRemote()
	if w.manifest.Backup {
		must(w.t, os.Rename(filepath.Join(w.dir, backupName), filepath.Join(data, backupName)))
	} else {
		for i, b := range w.brokers.Brokers {
			must(w.t, os.CopyFS(filepath.Join(data, w.manifest.Brokers[i]), os.DirFS(b.Config.DataDir())))
		}
	}
	if w.manifest.Sites != nil {
		must(w.t, os.CopyFS(filepath.Join(data, standbyName), os.DirFS(w.standby.DataDir())))
	}
	packed := filepath.Join(w.t.TempDir(), name+".tar.gz")
	must(w.t, pack(packed, data))
	info, err := os.Stat(packed)
	must(w.t, err)
	w.t.Logf("%s: %d bytes", name, info.Size())
	if info.Size() > maxArchive {
		w.t.Errorf("%s has %d bytes, want at most %d for the repository", name, info.Size(), maxArchive)
	}
	w.check(data)
	if w.manifest.Sites != nil {
		w.checkStandby()
	}
	if w.t.Failed() {
		w.t.FailNow()
	}
	kept := filepath.Join("testdata", *release)
	must(w.t, os.MkdirAll(kept, 0o755))
	archive, err := os.ReadFile(packed)
	if err == nil {
		err = os.WriteFile(filepath.Join(kept, name+".tar.gz"), archive, 0o644)
	}
	if err == nil {
		err = w.manifest.write(filepath.Join(kept, name+".json"))
	}
	must(w.t, err)
}

// expected returns the state of all queues at the time w.ended.Add(soon). Its second result holds
// the state at the time w.ended.Add(later), but only for the queues that change in between.
func (w *writer) expected(killed bool) (atFirst, changed []queueState) {
	queues := copied(w.queues)
	for _, q := range queues {
		q.expire(w.ended.Add(soon))
	}
	for _, q := range queues {
		atFirst = append(atFirst, q.state(killed))
	}
	before := make([]int, len(queues))
	for i, q := range queues {
		before[i] = len(q.messages)
	}
	for _, q := range queues {
		q.expire(w.ended.Add(later))
	}
	for i, q := range queues {
		if len(q.messages) != before[i] {
			changed = append(changed, q.state(killed))
		}
	}
	return atFirst, changed
}

// mustHaveCheckpoints checks that a data set has the files that a restart reads.
func (w *writer) mustHaveCheckpoints() {
	w.t.Helper()
	for _, pattern := range []string{
		"log/incarnation", "log/wal/*", "log/synced", "members", "shadow/trusted",
		"log/checkpoints/0000000000-*", "log/checkpoints/0000000001-*", // of the topology and of queues
	} {
		for i, b := range w.manifest.Brokers {
			if found, err := filepath.Glob(filepath.Join(w.brokers.Brokers[i].Config.DataDir(), pattern)); err != nil || len(found) == 0 {
				w.t.Errorf("broker %s has no file that matches %s (error: %v), want at least one", b, pattern, err)
			}
		}
	}
	w.mustKnowMovedQueues()
	w.manifest.Shadowed = true
}

// check runs the released binary on the data set and compares the brokers' content with the
// manifest. It then restores the data directories from the copy in the given directory.
func (w *writer) check(data string) {
	w.t.Helper()
	if w.manifest.Backup {
		must(w.t, os.RemoveAll(w.brokers.Brokers[0].Config.DataDir()))
	}
	movesBefore := w.loggedMoves()
	w.start()
	w.awaitResumedMoves(movesBefore)
	var c cluster
	for i, b := range w.brokers.Brokers {
		c.amqp, c.http = append(c.amqp, fmt.Sprintf("127.0.0.1:%d", b.Config.AMQPPort)), append(c.http, w.http(i))
		c.mqtt, c.stream = append(c.mqtt, b.Config.MQTTAddress()), append(c.stream, b.Config.StreamAddress())
	}
	if w.manifest.Backup {
		restore(w.t, c, data)
	}
	r := newReader(w.t, &w.manifest, c)
	if w.manifest.Backup {
		r.expectJumps()
	}
	r.compare()
	r.compareRecords()
	r.compareKept(w.manifest.Backup)
	r.compareStored()
	r.retryChecksums()
	r.compareProtocols()
	r.usePositions()
	r.awaitExpiries()
	r.endSessions()
	r.endOrphans()
	w.brokers.Kill()
	w.running = nil
	for i, b := range w.brokers.Brokers {
		if !w.manifest.Backup {
			must(w.t, os.RemoveAll(b.Config.DataDir()))
			must(w.t, os.CopyFS(b.Config.DataDir(), os.DirFS(filepath.Join(data, w.manifest.Brokers[i]))))
		}
	}
}
