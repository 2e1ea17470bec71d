package amqpcommands

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/host/freeport"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// haltingDisk is a file system whose syncs wait while "halted" is locked, and do nothing else.
type haltingDisk struct {
	files.System
	halted sync.RWMutex
}

func (d *haltingDisk) OpenFile(path string, flag int, perm fs.FileMode) (files.File, error) {
	f, err := d.System.OpenFile(path, flag, perm)
	if err != nil {
		return nil, err
	}
	return haltingFile{f, d}, nil
}

type haltingFile struct {
	files.File
	disk *haltingDisk
}

func (f haltingFile) SyncData() error { return f.Sync() }

func (f haltingFile) Sync() error {
	f.disk.halted.RLock()
	defer f.disk.halted.RUnlock()
	return nil
}

// haltingBroker is one of three brokers, which have one group.
type haltingBroker struct {
	clitest.Shell
	name, api string
	disk      haltingDisk
	stop      func()
}

func startHaltingBrokers(t *testing.T) (brokers []*haltingBroker) {
	addresses, err := freeport.Addresses(3)
	testsupport.Must(t, err)
	cluster := map[string]string{"b1": addresses[0], "b2": addresses[1], "b3": addresses[2]}
	var starting sync.WaitGroup
	for _, name := range []string{"b1", "b2", "b3"} {
		h := &haltingBroker{name: name, disk: haltingDisk{System: files.OS}}
		brokers = append(brokers, h)
		config := broker.Config{Name: name, Data: t.TempDir(), AMQP: "127.0.0.1:0", HTTP: "127.0.0.1:0", Cluster: cluster, Groups: 1, DiskFreeLimit: 1}
		config.Machine = broker.Machine{Files: &h.disk, Scale: broker.Scale{FoundingDelay: time.Millisecond}}
		starting.Go(func() {
			b, err := broker.Start(context.Background(), config)
			if err != nil {
				t.Error(err)
				return
			}
			h.URL, h.api = "amqp://guest:guest@"+b.AMQPAddr().String()+"/", "http://guest:guest@"+b.HTTPAddr().String()
			h.stop = sync.OnceFunc(func() { _ = b.Stop(context.Background()) }) // The last brokers can't hand anything over.
		})
	}
	starting.Wait()
	t.Cleanup(func() {
		var stopping sync.WaitGroup
		for _, h := range brokers {
			if h.stop != nil {
				stopping.Go(h.stop)
			}
		}
		stopping.Wait()
	})
	if t.Failed() {
		t.FailNow()
	}
	return brokers
}

// roles returns the leader of the queue q, and its mirrors.
func roles(t *testing.T, brokers []*haltingBroker) (leader *haltingBroker, mirrors []*haltingBroker) {
	a, err := api.New(brokers[0].api)
	testsupport.Must(t, err)
	defer a.Close()
	var q apitypes.Queue
	wait.For(t, "a leader", func() bool { return a.Get(t.Context(), api.QueuePath("/", "q"), &q) == nil && q.State == "running" })
	for _, h := range brokers {
		if h.name == q.Node {
			leader = h
		} else {
			mirrors = append(mirrors, h)
		}
	}
	return leader, mirrors
}

func (h *haltingBroker) selectQuorum(t *testing.T, quorum string) {
	t.Helper()
	wait.Until(t, "the policy", func() error {
		if r := clitest.Run(t, "", "policy", "set", "quorum", "^q$", "--ack-quorum", quorum, "--api", h.api); r.Code != exit.OK {
			return errors.New(r.Stderr)
		}
		return nil
	})
}

func (h *haltingBroker) newProducer(t *testing.T, quorum string) (_ *client.Producer, end func()) {
	c, err := client.Dial(t.Context(), h.URL, client.Config{})
	testsupport.Must(t, err)
	p, err := c.NewProducer(t.Context(), client.ProducerConfig{AckQuorum: quorum})
	testsupport.Must(t, err)
	return p, func() { _ = c.Close(context.Background()) } // Each publish has had its result.
}

// publishInBothWays publishes with the SDK and with the command, and returns how many of the two got a confirm in time.
func (h *haltingBroker) publishInBothWays(t *testing.T, raised string, patience time.Duration) (confirmed int) {
	p, end := h.newProducer(t, raised)
	defer end()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if p.Publish(ctx, client.Message{RoutingKey: "q"}) == nil {
		confirmed++
	}
	args := []string{"publish", "q", "m", "--timeout", patience.String()}
	if raised != "" {
		args = append(args, "--ack-quorum", raised)
	}
	if h.Run(t, "", args...).Code == exit.OK {
		confirmed++
	}
	return confirmed
}

// publishWithHalted calls publishInBothWays at the leader, while the disks of n mirrors stand still.
func publishWithHalted(t *testing.T, brokers []*haltingBroker, n int, raised string, patience time.Duration) (confirmed int) {
	leader, mirrors := roles(t, brokers)
	leader.publishInBothWays(t, "all", wait.Patience) // Nothing is in flight afterwards.
	for _, h := range mirrors[:n] {
		h.disk.halted.Lock()
		defer h.disk.halted.Unlock()
	}
	return leader.publishInBothWays(t, raised, patience)
}

func TestTheSDKAndPublishWaitForTheSelectedAckQuorum(t *testing.T) {
	brokers := startHaltingBrokers(t)
	first := brokers[0]
	first.Run(t, "", "queue", "declare", "q", "--ack-quorum", "all").Want(t, exit.OK)
	for _, c := range []struct {
		selected, raised string
		spare            int // the mirrors that a confirm doesn't need
	}{{"leader", "", 2}, {"leader", "majority", 1}, {"majority", "", 1}, {"all", "", 0}} {
		first.selectQuorum(t, c.selected)
		// A busy machine may replace the leader by a broker whose disk stands still. The next attempt then follows.
		wait.For(t, fmt.Sprintf("confirms for %+v", c), func() bool { return publishWithHalted(t, brokers, c.spare, c.raised, 5*time.Second) == 2 })
		if c.spare < 2 && publishWithHalted(t, brokers, c.spare+1, c.raised, 100*time.Millisecond) > 0 {
			t.Errorf("BROKEN PROMISE: %+v is confirmed with too few disks", c)
		}
	}
	wait.For(t, "the refusal of a lower quorum", func() bool { // The command asks the HTTP API only briefly.
		r := first.Run(t, "", "publish", "q", "m", "--ack-quorum", "leader")
		return r.Code == exit.Refused && strings.Contains(r.Stderr, "has the ack quorum all")
	})

	brokers[2].stop()
	const want = "the ack quorum all waits for b3"
	p, end := first.newProducer(t, "")
	defer end()
	ctx, cancel := context.WithCancel(t.Context())
	var publishing sync.WaitGroup
	defer publishing.Wait()
	defer cancel()
	stderr := clitest.NewWatched()
	publishing.Go(func() {
		clitest.Execute(ctx, []string{"mirrormq", "publish", "q", "m", "--url", first.URL}, strings.NewReader(""), io.Discard, stderr)
	})
	wait.For(t, "the SDK's error to name the broker", func() bool {
		brief, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
		defer cancel()
		missing, is := errors.AsType[*client.QuorumError](p.Publish(brief, client.Message{RoutingKey: "q"}))
		return is && strings.Contains(missing.Reason, want)
	})
	stderr.WaitFor(t, want)
	wait.For(t, "queue show to name the broker", func() bool {
		return strings.Contains(clitest.Run(t, "", "queue", "show", "q", "--api", first.api).Stdout, want)
	})
}

func TestAnAckQuorumForAQueueInMemoryGetsAWarning(t *testing.T) {
	url, _ := clitest.StartBroker(t)
	c := clitest.Shell{URL: url}
	const want = "--ack-quorum has no effect"
	for _, line := range []string{"queue declare q --transient --ack-quorum all", "publish q m --ack-quorum all"} {
		wait.For(t, "the warning of "+line, func() bool { // The command asks the HTTP API only briefly.
			return strings.Contains(c.Run(t, "", strings.Fields(line)...).Want(t, exit.OK).Stderr, want)
		})
	}
}
