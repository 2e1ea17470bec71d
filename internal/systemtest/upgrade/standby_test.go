package upgrade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/freeport"
	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// This file writes and checks a data set with two sites of one broker each.

const (
	activeName, standbyName = "s1", "s2"
	// The data set stores the backbone addresses, and dials them when it is opened. So the brokers always listen
	// there. The ports lie between those of the remote brokers and the ephemeral range.
	activeBackbone, standbyBackbone, lostBackbone = "127.0.0.1:32761", "127.0.0.1:32762", "127.0.0.1:32763"
	// afterTheCut is the body of the messages that are published while the standby is away.
	afterTheCut = "after the cut"
)

// sites describes a standby that was killed during a catch-up. The active broker is a promoted standby itself.
type sites struct {
	// AtCut is the state of the queues at the standby's cut. The manifest's queues have one later message each.
	AtCut     []queueState        `json:"at_cut"`
	Takeovers []apitypes.Takeover `json:"takeovers"`
}

func awaitBackbones(t *testing.T) {
	t.Helper()
	wait.Within(t, 5*time.Minute, "the recorded ports of the sites", func() error {
		return cmp.Or(isFree(activeBackbone), isFree(standbyBackbone), isFree(lostBackbone))
	})
}

// awaitComplete waits until a standby has all that was confirmed before the given time.
func awaitComplete(t *testing.T, api string, upTo time.Time) {
	t.Helper()
	wait.Until(t, "the standby", func() error {
		var status apitypes.Cluster
		if err := ask(t.Context(), "GET", api, "/api/cluster", nil, &status); err != nil {
			return err
		}
		if len(status.Standbys) != 1 || !status.Standbys[0].CompleteUpTo.After(upTo) {
			return fmt.Errorf("the standbys are %+v, want one that is complete up to %v", status.Standbys, upTo)
		}
		return nil
	})
}

// promote promotes a standby. It is refused until the standby has looked for the active site in vain.
func promote(t *testing.T, api string) {
	t.Helper()
	wait.Until(t, "the promotion", func() error {
		return ask(t.Context(), "POST", api, "/api/cluster/promote", apitypes.PromoteRequest{}, nil)
	})
}

// switchSites returns once a standby serves clients in place of the active broker.
func switchSites(t *testing.T, active, standby string) {
	t.Helper()
	awaitComplete(t, standby, time.Now())
	wait.Until(t, "the switch", func() error { return ask(t.Context(), "POST", active, "/api/cluster/switch", nil, nil) })
	awaitServing(t, standby)
}

func awaitServing(t *testing.T, api string) {
	t.Helper()
	wait.Until(t, "the broker to serve clients", func() error { return ask(t.Context(), "GET", api, "/readyz", nil, nil) })
}

func sitesAt(t *testing.T, api string) apitypes.Sites {
	t.Helper()
	var status apitypes.Cluster
	call(t, "GET", api, "/api/cluster", nil, &status)
	return status.Sites
}

func clusterOf(b *launch.Broker) cluster {
	c := b.Config
	return cluster{
		amqp: []string{fmt.Sprint("127.0.0.1:", c.AMQPPort)}, http: []string{fmt.Sprint("127.0.0.1:", c.HTTPPort)},
		mqtt: []string{c.MQTTAddress()}, stream: []string{c.StreamAddress()},
	}
}

// standbyProcess is a standby that runs the writer's binary.
type standbyProcess struct {
	config launch.Config
	api    string
	// awaitActive returns the broker once it serves clients.
	awaitActive func() *launch.Broker
	kill        func()
}

func (w *writer) standbyConfig(name, own, active string) launch.Config {
	config := launch.Config{Dir: w.t.TempDir(), MQTT: true, Stream: true, Args: []string{
		"--name", name, "--standby", "--join", active, "--backbone", own, "--cluster-secret", secret,
		"--protocols", "{" + sessionLimit + ": infinity}",
	}}
	_, err := fmt.Sscanf(w.freeAddress(), "127.0.0.1:%d", &config.HTTPPort)
	must(w.t, err)
	return config
}

func (w *writer) startStandby(config launch.Config) standbyProcess {
	ctx, cancel := context.WithCancel(w.t.Context())
	program, done := launch.MirrorMQ{Binary: w.binary}, make(chan struct{})
	var b *launch.Broker
	var err error
	go func() {
		defer close(done)
		b, err = launch.Start(ctx, program, config)
	}()
	s := standbyProcess{config: config, api: fmt.Sprint("127.0.0.1:", config.HTTPPort)}
	s.awaitActive = func() *launch.Broker {
		next(w.t, done)
		must(w.t, err)
		return b
	}
	s.kill = func() {
		cancel()
		<-done
		if b != nil {
			b.Kill()
		}
	}
	w.t.Cleanup(s.kill)
	return s
}

// failOver replaces the first broker by a promoted standby. It returns a queue with inherited messages.
func (w *writer) failOver() *queue {
	w.command("cluster", "open", "--backbone", lostBackbone, "--cluster-secret-file", writeFile(w.t, secret))
	s := w.startStandby(w.standbyConfig(activeName, activeBackbone, lostBackbone))
	q := w.declare("/", "inherited", arguments{}, w.declare("/", "inherited.letters", arguments{}, nil))
	w.publishSome(q, 3)
	awaitComplete(w.t, s.api, time.Now())
	w.kill()
	promote(w.t, s.api)
	w.brokers.Brokers[0], w.running, w.manifest.Brokers = s.awaitActive(), []int{0}, []string{activeName}
	for _, m := range q.messages {
		m.redelivered = true
	}
	return q
}

// switchAndReturn gives the active broker a standby, and lets the two change their roles twice.
func (w *writer) switchAndReturn() standbyProcess {
	s := w.startStandby(w.standbyConfig(standbyName, standbyBackbone, activeBackbone))
	switchSites(w.t, w.http(0), s.api)
	switchSites(w.t, s.api, w.http(0))
	awaitComplete(w.t, s.api, time.Now())
	clear(w.channels)
	return s
}

// fillSites writes the data set, and kills its brokers.
func (w *writer) fillSites() {
	awaitBackbones(w.t)
	inherited := w.failOver()
	s := w.switchAndReturn()
	w.manifest.Devices.SwappedDots, w.manifest.Definitions = false, ""
	w.reject(inherited, "rejected", 1) // The dead letter has the mark of an inherited message.
	inherited.letters.messages[0].redelivered = true

	const life = "sites"
	w.properties(life + ".properties")
	w.deadLetters(life)
	w.routes(life)
	w.users(life)
	w.producers(life)
	w.streams(life)
	w.retained(life)
	w.lookalikes(life)
	w.storedQueues(life)
	w.delays(life, longTTL)
	w.moved(life + ".moved")
	w.halfMoved("half.moved")
	w.agree()
	awaitComplete(w.t, s.api, time.Now())
	s.kill()
	w.manifest.Sites = &sites{Takeovers: sitesAt(w.t, w.http(0)).Takeovers}
	for _, q := range w.queues {
		w.manifest.Sites.AtCut = append(w.manifest.Sites.AtCut, q.state(true))
	}

	w.outrun()
	w.command("standby", "limit", fmt.Sprint(apitypes.LeastStandbyRate))
	s = w.startStandby(s.config)
	wait.For(w.t, "the standby's catch-up", func() bool {
		return hasFile(s.config, "standby/*.state", "") && hasFile(s.config, "log/wal/0*", afterTheCut)
	})
	s.kill()
	w.kill()
	if !hasFile(w.brokers.Brokers[0].Config, "log/index/0*", "") {
		w.t.Error("the active broker has no sealed segment, want one with its side index")
	}
	w.standby = s.config
}

// outrun changes the queues while the standby is away, and then writes so much that it needs a checkpoint.
// A large message makes that transfer slow.
func (w *writer) outrun() {
	for _, q := range w.queues {
		if q.name == "sites.properties" {
			w.ack(q, 1)
		}
		if !q.expiring {
			w.publish("", q.name, amqp091.Publishing{Body: []byte(afterTheCut)}, q)
		}
	}
	w.pass("much", 110)
	much := w.queues[len(w.queues)-1]
	w.publish("", much.name, amqp091.Publishing{Body: make([]byte, 2<<20)}, much)
	w.agree()
}

// checkStandby promotes the data set's standby with the released binary. REQUIRES: the active broker is down.
func (w *writer) checkStandby() {
	s := w.startStandby(w.standby)
	promote(w.t, s.api)
	r := newReader(w.t, &w.manifest, clusterOf(s.awaitActive()))
	r.expectCutAndTails()
	r.comparePromoted()
	s.kill()
}

// expectCutAndTails expects the state at the cut, and the later message of each queue where it has crossed. The kill
// decided where that is. The ack after the cut must not count.
func (r *reader) expectCutAndTails() {
	r.t.Helper()
	crossed := 0
	var queues []queueState
	for _, q := range r.manifest.Sites.AtCut {
		found, err := r.channel(0, q.Vhost).QueueDeclarePassive(q.Name, true, false, false, false, nil)
		must(r.t, err)
		final := r.queue(q.Vhost, q.Name).Messages
		later := slices.IndexFunc(final, func(m message) bool { return m.Body == afterTheCut })
		if later >= 0 && found.Messages > len(q.Messages) {
			q.Messages = append(slices.Clone(q.Messages), final[later])
			crossed++
		}
		queues = append(queues, q)
	}
	r.queues = queues
	if crossed == 0 {
		r.t.Error("the promoted standby has no message from after its cut, want those that are on its disk")
	}
}

// comparePromoted compares the data of a promoted standby, whose messages are all redelivered.
func (r *reader) comparePromoted() {
	r.t.Helper()
	var inherited []queueState
	for _, q := range r.queues {
		q.Messages = append([]message(nil), q.Messages...)
		for i := range q.Messages {
			q.Messages[i].Redelivered = "yes"
		}
		inherited = append(inherited, q)
	}
	r.queues = inherited
	r.compare()
	r.declareAgain()
	r.logIn()
	r.compareStored()
	r.compareProtocols()
	r.retry()
	r.follow()
	r.compare()
	r.purgeDelayed()
}

// siteBroker is a broker of the current version at one of the two sites.
type siteBroker struct {
	t      *testing.T
	config broker.Config
	// ready is closed once Start has returned.
	ready   chan struct{}
	running *broker.Broker
	err     error
	cancel  func()
}

// startSite starts a broker in the background, and again when its role changes.
func startSite(t *testing.T, config broker.Config, own string) *siteBroker {
	addresses, err := freeport.Addresses(1)
	must(t, err)
	config.Join, config.Backbone, config.ClusterSecret = []string{activeBackbone}, own, secret
	config.HTTP, config.Fsync = addresses[0], "always"
	config.MQTT, config.Stream, config.Protocols = "127.0.0.1:0", "127.0.0.1:0", map[string]string{sessionLimit: "infinity"}
	ctx, cancel := context.WithCancel(t.Context())
	b := &siteBroker{t: t, config: config, ready: make(chan struct{}), cancel: cancel}
	go func() {
		defer close(b.ready)
		b.running, b.err = broker.Start(ctx, config)
		if errors.As(b.err, new(broker.NewRole)) {
			b.running, b.err = broker.Start(ctx, config)
		}
	}()
	t.Cleanup(b.stop)
	return b
}

// serving waits until the broker serves clients.
func (b *siteBroker) serving() cluster {
	b.t.Helper()
	wait.For(b.t, b.config.Name+" to serve clients", func() bool { return base.IsClosed(b.ready) })
	must(b.t, b.err)
	return cluster{
		amqp: []string{b.running.AMQPAddr().String()}, http: []string{b.config.HTTP},
		mqtt: []string{b.running.Addr("mqtt").String()}, stream: []string{b.running.Addr("stream").String()},
	}
}

func (b *siteBroker) stop() {
	b.cancel()
	<-b.ready
	if b.running != nil {
		must(b.t, b.running.Stop(context.Background()))
	}
}

// promoteAsRecorded promotes the standby without its active site. It must have all that has crossed.
func promoteAsRecorded(t *testing.T, dir string, m *manifest) {
	awaitBackbones(t)
	standby := startSite(t, configOf(dir, standbyName, m.Ended.Add(soon)), standbyBackbone)
	defer standby.stop()
	promote(t, standby.config.HTTP)
	r := newReader(t, m, standby.serving())
	r.expectCutAndTails()
	r.comparePromoted()
}

// followAndPromote lets the standby finish its catch-up, and follow new messages. It then promotes the standby.
func followAndPromote(t *testing.T, dir string, m *manifest) {
	awaitBackbones(t)
	first, second := configOf(dir, activeName, m.Ended.Add(soon)), configOf(dir, standbyName, m.Ended.Add(soon))
	second.Clock = first.Clock
	active := startSite(t, first, activeBackbone)
	r := newReader(t, m, active.serving())
	got := sitesAt(t, r.http[0])
	if got.StandbyRate != apitypes.LeastStandbyRate || !got.LinksStopped || !reflect.DeepEqual(got.Takeovers, m.Sites.Takeovers) {
		t.Errorf(systemtest.BrokenPromise+"the sites are %+v, want the lowest rate, stopped links and the takeovers %+v", got, m.Sites.Takeovers)
	}
	call(t, "POST", r.http[0], "/api/cluster/standby-limit", object{"rate": 0}, nil)
	standby := startSite(t, second, standbyBackbone)
	defer standby.stop()
	r.awaitNewestLevel()
	r.compare()
	r.follow()
	awaitComplete(t, standby.config.HTTP, first.Clock())
	active.stop()

	promote(t, standby.config.HTTP)
	r.connect(standby.serving())
	r.expectJumps()
	r.comparePromoted()
}
