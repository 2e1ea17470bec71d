package testcluster

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/stomptest"
)

// The level is held, and the brokers are upgraded, rolled back and upgraded again, under a load in every protocol.
func TestAnUpgradeIsRolledBack(t *testing.T) {
	if *released == "" {
		t.Skip("skipped: needs a release (make suite NAME=rollback)")
	}
	old, today := BuildRelease(t, *released), systemtest.Binary(t)
	config := Config{Binary: old, MQTT: true, Stream: true, STOMP: true}
	t.Run("cluster", func(t *testing.T) {
		config.Dir, config.Brokers, config.Alone = directory(t), 3, false
		config.Args = []string{"--groups", "2", "--copies", "3", "--cluster-secret", "the secret of an upgraded cluster"}
		r := startConfig(t, config)
		r.until("the level has risen", func() bool { return r.formatLevel(r.cluster.Brokers[0]) == topology.LowestLevel })
		r.expectOutput(today, "is held at", "upgrade", "hold")
		r.rollBack(old, today)
	})
	t.Run("alone", func(t *testing.T) {
		config.Dir, config.Brokers, config.Alone, config.Args = directory(t), 1, true, []string{"--groups", "2"}
		r := startConfig(t, config)
		r.expectOutput(old, "", "rabbitmqctl", "set_global_parameter", parameters.HeldFormatLevel, fmt.Sprint(topology.LowestLevel))
		r.rollBack(old, today)
	})
}

// rollBack takes brokers of the old release, whose level is held, to today's, back, and to today's for good.
func (r *run) rollBack(old, today string) {
	all := r.cluster.Brokers
	var err error
	r.load, err = r.cluster.StartLoad(r.ctx, LoadConfig{Queue: "faults", Arguments: quorum("majority"), Rate: 20, Window: 100, Size: 1024, Seed: r.seed})
	r.must(err)
	r.t.Cleanup(r.load.Close)
	protocols, sent := r.startProtocols(), 0
	use := func() {
		r.t.Helper()
		protocols.playRounds()
		for _, b := range all {
			sent++
			c := r.dialSTOMP(b)
			c.Do("SEND destination:/queue/stomp persistent:true", fmt.Sprint(sent))
			c.Socket.Close()
		}
	}
	runAll := func(binary string, end Fault) {
		r.t.Helper()
		for _, b := range all {
			r.restartWith(b, binary, end)
		}
		use()
		r.expectLevel(all[0], topology.LowestLevel)
		r.cluster.noteHandBacks(r.ctx) // The next restarts make the brokers forget them.
	}
	use()
	runAll(today, Stopped)
	r.expectOutput(today, "mirrormq upgrade finish", "status")
	r.moveQueue(all[0], sectionsQueue)
	runAll(today, Stopped) // The old release must also read today's checkpoints.
	runAll(old, Killed)

	runAll(today, Killed)              // The hold has outlasted the rollback.
	r.cluster.Ledger.LeadersHandOver() // Each broker's switch to encryption makes its groups change their leaders.
	r.expectOutput(today, "", "upgrade", "finish")
	for _, b := range all {
		r.until("the level has risen at "+b.Name, func() bool { return r.formatLevel(b) == topology.FormatLevel })
		r.until(b.Name+" encrypts", func() bool { return len(all) == 1 || strings.Contains(b.Tail(1<<20), "between brokers is encrypted") })
	}
	use()
	c := r.dialSTOMP(all[0])
	c.Send("SUBSCRIBE id:0 destination:/queue/stomp")
	for n := range sent {
		c.Expect("MESSAGE", fmt.Sprint(n+1))
	}
	protocols.finish()
	r.judge()
}

// The old release sets a group's time by the wall clock. So the group's time must not fall behind meanwhile, and the
// time that today's release has stored must not count afterwards.
func TestAMessageKeepsItsDelayWhenAnUpgradeIsRolledBack(t *testing.T) {
	if *released == "" {
		t.Skip("skipped: needs a release (make suite NAME=rollback)")
	}
	const downtime = 6 * time.Second
	old, today := BuildRelease(t, *released), systemtest.Binary(t)
	r := startConfig(t, Config{Binary: old, Dir: directory(t), Brokers: 1, Alone: true, Args: []string{"--groups", "1"}})
	b := r.cluster.Brokers[0]
	r.keepMessage(b)
	r.expectOutput(today, "is held at", "upgrade", "hold")
	r.must(Stopped.Strike(r.ctx, r.cluster, b))
	r.wait(downtime)
	r.startWith(today, b)
	due := time.Now().Add(time.Hour)
	r.must(r.withChannel(b, func(ch *amqp091.Channel) error {
		return r.publishConfirmed(ch, "kept", amqp091.Table{"x-opt-delivery-time": due.UnixMilli()})
	}))
	restart := func(binary string) {
		t.Helper()
		r.must(Stopped.Strike(r.ctx, r.cluster, b))
		r.startWith(binary, b)
		var q struct {
			Due int64 `json:"next_delayed_at"`
		}
		r.await(func() error { return b.get(r.ctx, "/api/queues/%2F/kept", &q) })
		if early := due.Sub(time.UnixMilli(q.Due)); early > downtime/2 {
			t.Errorf(systemtest.BrokenPromise+"the message is due %v early, want its time", early)
		}
	}
	restart(old)
	// Today's release would warn of this file, if it read it.
	r.must(os.WriteFile(filepath.Join(b.Data, "time"), []byte("outdated"), 0o600))
	restart(today)
	if strings.Contains(b.Tail(1<<20), "can't read the stored time") {
		t.Error("the second upgrade has read the time that the first one had stored, want it to forget that")
	}
}

// expectOutput runs a command against the first broker. It must succeed, and print the text.
func (r *run) expectOutput(binary, want string, args ...string) {
	r.t.Helper()
	b := r.cluster.Brokers[0]
	command := exec.CommandContext(r.ctx, binary, args...)
	command.Env = append(os.Environ(), "MIRRORMQ_API=http://"+b.user+":"+b.password+"@"+b.HTTP)
	if out, err := command.CombinedOutput(); err != nil || !strings.Contains(string(out), want) {
		r.fail(fmt.Errorf("%q printed %s (error: %v), want %q", args, out, err, want))
	}
}

func (r *run) dialSTOMP(b *Broker) *stomptest.Client {
	r.t.Helper()
	return stomptest.Dial(r.t, b.STOMP).Login("login:"+b.user, "passcode:"+b.password)
}
